// Signs of the lies that concern a recovery: delaying it, or using what a liar left behind before it recovered.

import { duration } from "./words.js";

const LATE = 20000; // microseconds

const hasRecovered = (run, replica, now) =>
  run.deeds.some(({ isOfLiar, who, until }) => isOfLiar && who === replica && until <= now);

export function stolenKey({ run, mine }) {
  const vote = mine.find(
    ({ t, as, to, arrival, isForged }) => isForged && hasRecovered(run, as, t) && run.readAt(to, arrival) === arrival,
  );
  return (
    vote && {
      t: vote.arrival,
      text: `It sent a ${vote.m} in the name of replica ${vote.as}, which has had new keys since its recovery. Replica ${vote.to} refused it: its MAC is wrong.`,
    }
  );
}

export function oldViewChange({ run, mine }) {
  const old = mine.find(({ m, t, as }) => m === "VIEW-CHANGE" && hasRecovered(run, as, t));
  const isSentAnew = ({ m, from, v, t }) => m === "VIEW-CHANGE" && from === old.as && v === old.v && t <= old.t;
  if (!old || old.prepared.length || run.messages.some((each) => isSentAnew(each) && !each.prepared.length)) return null;
  return {
    t: old.arrival,
    text: `It showed an empty VIEW-CHANGE for view ${old.v} that replica ${old.as} had signed as a liar, before its recovery.`,
  };
}

// A recovery ends only at a later checkpoint. If no client asks, the primary has to fill the numbers up to there.
export function lateNull({ run, since, mine, alibi }) {
  for (const { t, n, v, r } of mine.filter(({ m }) => m === "PRE-PREPARE")) {
    const free = Math.max(since, run.decided.get(n - 1)?.t, run.views.begun.get(v));
    const recovery = run.deeds.find((deed) => deed.what === "recover" && deed.t <= free && !(deed.until <= t));
    if (r?.length === 0 && recovery && alibi.timeToPropose(v, free, t) > LATE)
      return {
        t,
        hasDuration: true,
        text: `Replica ${recovery.who} recovers, and needs empty proposals to reach a later checkpoint. The one for number ${n} was held back for ${duration(t - free)}.`,
      };
  }
  return null;
}
