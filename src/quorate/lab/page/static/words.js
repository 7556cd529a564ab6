// What things are called, and how they are put into sentences.

import { letter } from "./run.js";

export const TROUBLES = {
  lie: "lies",
  kill: "is dead",
  cut: "is cut off",
  pause: "stands still",
  recover: "recovers",
};

// What a name plate says of a replica besides its role.
export function stateOf(run, node, now) {
  if (run.deedAt(node, "unobserved", now)) return "runs unobserved";
  return faultOf(run, node, now) || (run.hasLied(node, now) ? "has lied" : "");
}

// Whether the steps that a replica reports say what it has done.
export function isKnown(run, node, now) {
  return run.isHonest(node, now) && !run.deedAt(node, "unobserved", now);
}

// The faults of a replica of a live cluster end with its process. A simulated one has them again when it starts again.
export function isGone(run, node, now) {
  return run.header.source === "live" && Boolean(run.deedAt(node, "kill", now));
}

export function describeUnobserved(replica) {
  return `Replica ${replica} runs, but is not observed: only what other replicas get from it is drawn.`;
}

// All that is wrong with a node, for example "lies, is cut off". One that is dead does nothing else.
export function faultOf(run, node, now) {
  const troubles = run.troublesOf(node, now);
  return (troubles.includes("kill") ? ["kill"] : troubles).map((what) => TROUBLES[what]).join(", ");
}

export function nameOf(run, node) {
  return node < run.n ? `replica ${node}` : `client ${letter(node - run.n)}`;
}

export function capital(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

export function listed(things) {
  return things.length < 2 ? things.join("") : `${things.slice(0, -1).join(", ")} and ${things.at(-1)}`;
}

export function replicas(numbers) {
  const sorted = [...new Set(numbers)].sort((a, b) => a - b);
  return `${sorted.length > 1 ? "replicas" : "replica"} ${listed(sorted)}`;
}

export function counted(count, thing, things = `${thing}s`) {
  return `${count} ${count === 1 ? thing : things}`;
}

export function quoted(run, digest) {
  return `“${run.labelOfDigest(digest)}”`;
}

// Who was told which proposal: replica 1 “A4 B4” and replicas 2 and 3 “B4 A4”.
export function versionsOf(run, proposals) {
  const hearers = (digest) => proposals.filter((each) => each.digest === digest).map(({ to }) => to);
  const digests = [...new Set(proposals.map(({ digest }) => digest))];
  return listed(digests.map((digest) => `${replicas(hearers(digest))} ${quoted(run, digest)}`));
}

// A line breaks neither inside a formula such as 3f + 1, nor inside a label such as “3: A2”.
export function unbroken(text) {
  return text
    .replace(/ ([+−=≥]) /g, "\u00a0$1\u00a0")
    .replace(/“[^”]{1,12}”/g, (label) => label.replaceAll(" ", "\u00a0"));
}

export function duration(microseconds) {
  if (microseconds < 1000) return `${Math.round(microseconds)} µs`;
  return microseconds < 1e6 ? `${(microseconds / 1000).toFixed(1)} ms` : `${(microseconds / 1e6).toFixed(2)} s`;
}

// What a liar does, as the end of a sentence.
export function deedOf(lie, isPrimary) {
  if (lie.group === "leads" && !isPrimary) return lie.as_backup ? `it ${lie.as_backup}` : `whenever it is the primary, it ${lie.does}`;
  return `${{ leads: "as the primary, ", "takes over": "as a new primary, " }[lie.group] ?? ""}it ${lie.does}`;
}

// A replica may suspect an honest primary, so these say what it has seen, and not who is to blame.
const REASONS = {
  "the oldest request was not executed in time": "a request has waited for too long",
  "the primary told others something else": "two different proposals were reported for one number",
  "a replica that has recovered cannot enter it": "a replica that has recovered cannot enter the present view",
  "the primary proposes late": "the primary seems too slow",
  "the primary's clock is wrong": "the primary's clock seems wrong",
  "f + 1 others left the view": "f + 1 others have asked for a later view",
  "the primary left the view": "the primary has asked for a later view",
  "a replica waits alone for the next view": "another replica waits alone for the next view",
};

// Why a replica asks for a view change.
export function reasonOf({ reason, code, view }) {
  if (code === "new-view-timeout") return `view ${view - 1} could not be entered in time`;
  return code === "bad-new-view" ? "the NEW-VIEW was wrong" : (REASONS[reason] ?? reason);
}

const hasView = (run, replica, now) =>
  isKnown(run, replica, now) && !["kill", "recover"].some((what) => run.deedAt(replica, what, now));

// Why an honest replica has left its view, and what it waits for. Null: it has not.
export function waitOf(run, replica, now) {
  const own = run.views.of(replica, now),
    { view } = own;
  if (own.isEntered || !hasView(run, replica, now)) return null;
  const why = own.reason ? `: ${reasonOf(own)}` : "";
  return `Replica ${replica} wants view ${view}${why}. ${stateOfView(run, view, now)} It does not vote until it enters a view.`;
}

function stateOfView(run, view, now) {
  if (run.views.at(now) > view) return `Others have gone on to view ${run.views.at(now)}.`;
  if (run.views.at(now) === view) return `View ${view} has begun, so far without it.`;
  const calls = run.messages.filter(({ m, v, t }) => m === "VIEW-CHANGE" && v === view && t <= now);
  const earlier = run.views.moves.filter((move) => move.isReported && move.view === view && move.t <= now);
  const askers = new Set([...calls.map(({ as, from }) => as ?? from), ...earlier.map(({ by }) => by)]);
  const areAllKnown = askers.size && run.unobservedAt(now).every((replica) => askers.has(replica));
  if (askers.size < run.quorum)
    return `That takes ${run.quorum} VIEW-CHANGEs${areAllKnown ? `, and only ${replicas(askers)} sent one` : ""}.`;
  const primary = run.views.primaryOf(view);
  const isRead = ({ to, arrival, isForged, isUnreported }) =>
    to === primary && arrival !== null && !isForged && !isUnreported && (run.readAt(to, arrival) ?? Infinity) <= now;
  const got = new Set(calls.filter((call) => call.from === primary || isRead(call)).map(({ as, from }) => as ?? from));
  if (got.size >= run.quorum) return `A quorum has asked for it, and it is the turn of replica ${primary}.`;
  // The primary of a live cluster may have got more than is drawn.
  if (run.header.source === "live") return `That takes ${run.quorum} VIEW-CHANGEs.`;
  return `A quorum has asked for it, but its primary, replica ${primary}, has got only ${got.size} of the ${run.quorum} VIEW-CHANGEs that it needs.`;
}

// What a replica is at present: its role in the newest view, or the view that it is in instead.
export function roleOf(run, replica, now) {
  const view = run.views.at(now),
    own = run.views.of(replica, now);
  if (hasView(run, replica, now) && !own.isEntered) return `wants view ${own.view}`;
  if (hasView(run, replica, now) && own.view !== view) return `${own.view < view ? "still" : "alone"} in view ${own.view}`;
  return replica === run.views.primaryOf(view) ? "primary" : "backup";
}
