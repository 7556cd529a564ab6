// Who lies, and how do the others know? Each finding is something that honest replicas or clients have seen, and when.

import { aboutClient } from "./evidence-client.js";
import { aboutReplica } from "./evidence-replica.js";
import { capital, nameOf, replicas } from "./words.js";

const KINDS = {
  PrePrepare: "proposal",
  Prepare: "vote",
  Commit: "vote",
  ViewChange: "claims",
  NewView: "beginning as the leader",
  Checkpoint: "fingerprint",
  Decided: "claim",
  Batches: "delivery",
  REQUEST: "request",
  READ: "question",
};
const REFUSED = {
  "its choice does not follow from its VIEW-CHANGEs": "it does not follow from what they had said",
  "without a quorum of VIEW-CHANGEs": "it has too few votes",
  "its VIEW-CHANGEs are not of distinct senders for its view": "it counts votes twice, or of other elections",
  "the batch has another digest": "its content does not match its fingerprint",
  "another digest was accepted": "they had accepted another one under this number",
  "a second vote for another digest": "it had said something else before",
  "not from the primary of its view": "it does not lead",
  "not at a multiple of the checkpoint interval": "nobody compares states after this number",
  "a PREPARE in the name of the primary": "a leader has no vote here",
  "not authentic": "the seal does not hold",
  "a batch is malformed": "it cannot be read",
  "without its batch": "there is nothing in it",
  "more requests than batch_requests_max": "it is far too large",
  "neither operations of a session nor the opening of one": "it makes no sense",
  "of a client that is no administrator": "it may not do that",
  "the read-only path is off": "here everything is put in order first",
};

// By liar: what it does, and the findings in the order of their times.
export function findEvidence(run, lies, ordinary) {
  const told = run.events.filter((event) => event.k === "msg");
  return run.deeds
    .filter((deed) => deed.what === "lie")
    .map((deed) => {
      const mine = told.filter((event) => event.from === deed.who && event.t >= deed.t);
      const isClient = deed.who >= run.n;
      const common = [refusals(run, deed, ordinary)];
      const found = isClient ? aboutClient(run, deed, mine, told) : aboutReplica(run, deed, mine, told);
      const all = [...common, ...found]
        .flat()
        .filter(Boolean)
        .sort((a, b) => a.t - b.t);
      const strong = all.filter((finding) => !finding.isWeak);
      const findings = strong.length ? strong : all;
      return { deed, lie: lies.get(deed.how[0]), name: capital(nameOf(run, deed.who)), findings };
    });
}

function refusals(run, deed, ordinary) {
  const found = new Map();
  for (const step of run.refusals) {
    if (step.t < deed.t || step.sender !== deed.who || ordinary.has(step.reason)) continue;
    const key = `${KINDS[step.type] ?? "message"}|${step.reason}`;
    const group = found.get(key) ?? { t: step.t, by: new Set() };
    if (step.t < group.t + 5000) group.by.add(step.by);
    found.set(key, group);
  }
  return [...found].slice(0, 2).map(([key, { t, by }]) => {
    const [what, reason] = key.split("|");
    return {
      t: t + 1,
      text: `${capital(replicas(by))} refused its ${what}: ${REFUSED[reason] ?? `it breaks a rule (“${reason}”)`}.`,
    };
  });
}
