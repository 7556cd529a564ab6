// Reads: questions that a client sends to all replicas, and that get no sequence number.

import { commonest } from "./ballot.js";
import { storyAmong } from "./stories.js";

// What most honest replicas answer to a read is blue.
export function colourReads({ flights }) {
  const reads = new Map();
  for (const answer of flights.filter(({ m }) => m === "READ-REPLY")) {
    const key = `${answer.to} ${answer.nonce}`;
    reads.set(key, [...(reads.get(key) ?? []), answer]);
  }
  for (const answers of reads.values()) {
    const known = [commonest(answers.filter(({ isHonest }) => isHonest).map(({ from, d }) => ({ from, digest: d })))];
    for (const answer of answers) answer.story = storyAmong(known, answer.d);
  }
}

// Each time that a client sends a read: when, and to whom. Copies that a lying replica replays are left out.
export function readsOf({ flights, n }) {
  const reads = new Map();
  for (const { t, from, to } of flights.filter(({ m, from }) => m === "READ" && from >= n)) {
    const key = `${from} ${t}`;
    if (!reads.has(key)) reads.set(key, { t, by: from, asked: [] });
    reads.get(key).asked.push(to);
  }
  return [...reads.values()];
}
