// Signs that are refusals: what honest replicas have thrown away, and by which rule.

import { Alibi } from "./alibis.js";
import { capital, replicas } from "./words.js";

const SAME_MESSAGE = 5000; // refusals that are so close, in microseconds, are of one message
const REASONS = {
  "its choice does not follow from its VIEW-CHANGEs": "what it proposes does not follow from the VIEW-CHANGEs in it",
  "without a quorum of VIEW-CHANGEs": "it holds fewer VIEW-CHANGEs than a quorum",
  "its VIEW-CHANGEs are not of distinct senders for its view":
    "its VIEW-CHANGEs are not from distinct replicas for this view",
  "the batch has another digest": "its requests do not match its digest",
  "another digest was accepted": "another proposal was accepted for this number",
  "a second vote for another digest": "it had voted for something else before",
  "not from the primary of its view": "it is not the primary of that view",
  "not at a multiple of the checkpoint interval": "there is no checkpoint at this number",
  "a PREPARE in the name of the primary": "the primary of a view sends no PREPARE",
  "not authentic": "its MAC or signature is wrong",
  "of another sender": "it was written by another replica",
  "a batch is malformed": "it cannot be read",
  "without its batch": "its requests are missing",
  "more requests than batch_requests_max": "it is far too large",
  "above the high watermark": "its sequence number is too far ahead",
  "neither operations of a session nor the opening of one": "it neither uses a session properly nor opens one",
  "of a client that is no administrator": "only an administrator may ask for that",
  "of a recovery epoch whose recovery point is not reached": "it claims a recovery that has not been completed",
  "C lacks its low watermark, or names a checkpoint twice": "its list of checkpoints is not one that a replica can have",
  "a prepared certificate of P does not hold": "the votes in it do not prove what it claims to have prepared",
  "of a replica, and none to recover": "a replica is no client",
  "the read-only path is off": "in this cluster every request is ordered first",
};

// The paper's name of a type: PRE-PREPARE for PrePrepare.
const paperName = (type) => type.replace(/([a-z])([A-Z])/g, "$1-$2").toUpperCase();

function firstRefusal({ run, who, since }, isMeant, isOfLiar = ({ sender }) => sender === who) {
  const all = run.steps.filter(
    (step) => step.e === "refused" && step.isHonest && step.t >= since && isOfLiar(step) && isMeant(step),
  );
  if (!all.length) return null;
  const [{ t, type, reason }] = all;
  const alike = all.filter((step) => step.type === type && step.reason === reason && step.t < t + SAME_MESSAGE);
  const what = { GARBAGE: "bytes", BATCHES: "delivery of missed requests" }[paperName(type)] ?? paperName(type);
  const why = REASONS[reason] ?? `it breaks a rule (“${reason}”)`;
  return { t: alike.at(-1).t, text: `${capital(replicas(alike.map(({ by }) => by)))} refused its ${what}: ${why}.` };
}

// Some refusals happen in any network, and say nothing about the sender.
const refusalOf =
  (...types) =>
  (suspect) =>
    firstRefusal(suspect, ({ type, reason, code }) => {
      const isIncident = !suspect.ordinary.has(reason) && code !== "not-authentic";
      return isIncident && (!types.length || types.includes(paperName(type)));
    });

export const refusedAnything = refusalOf();
export const refusedProposal = refusalOf("PRE-PREPARE");
export const refusedVote = refusalOf("PREPARE", "COMMIT");
export const refusedViewChange = refusalOf("VIEW-CHANGE");
export const refusedNewView = refusalOf("NEW-VIEW");
export const refusedDelivery = refusalOf("BATCHES", "STATE-PIECES");
export const refusedRequest = refusalOf("REQUEST");
export const refusedRead = refusalOf("READ");

// After an absence of either side, keys may be out of date and the receiver may be behind.
const areInStep = ({ run, alibi }, { by, t }) => !alibi.covers(t) && !new Alibi(run, by).covers(t);

export const notAuthentic = (suspect) =>
  firstRefusal(suspect, (step) => step.code === "not-authentic" && areInStep(suspect, step));

export const refusedNumber = (suspect) =>
  firstRefusal(
    suspect,
    (step) => step.type === "PrePrepare" && step.code === "above-watermark" && areInStep(suspect, step),
  );

// Such a request is refused under its key, not under the number of the replica that has the key.
export function refusedOwnRequest(suspect) {
  const isOfLiar = ({ by }) => suspect.mine.some(({ m, to }) => m === "REQUEST" && to === by);
  return firstRefusal(suspect, ({ code }) => code === "not-a-client", isOfLiar);
}
