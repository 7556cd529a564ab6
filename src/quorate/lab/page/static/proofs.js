// The panel of a running cluster: which lies could be proved to an outsider? The replicas have kept that evidence.

import { $, element, refresh } from "./dom.js";
import { capital, replicas } from "./words.js";

export function showProofs(proofs, liars) {
  const unproved = liars.filter((liar) => !proofs.some(({ who }) => who === liar));
  $("proofs").hidden = !proofs.length && !unproved.length;
  refresh($("proofs"), [proofs, unproved], () => [
    element("h2", {}, "What could be proved to an outsider?"),
    ...proofs.map(({ who, key, signed }) =>
      element("p", {}, `The key of replica ${who} (${key.slice(0, 16)}…) signed ${signed}.`),
    ),
    ...(proofs.length ? [element("p", { className: "known" }, "“quorate evidence export” saves the proof.")] : []),
    ...(unproved.length ? [element("p", {}, describeUnproved(unproved))] : []),
  ]);
}

function describeUnproved(liars) {
  return `${capital(replicas(liars))} lied, and left no proof so far. Only contradictions in signed view changes or changes of members are kept. A MAC proves nothing, as its receiver could have made it.`;
}
