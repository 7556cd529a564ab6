// The figure as a table, for those who cannot see it: who has heard whom about the present sequence number.

import { element, refresh } from "./dom.js";
import { faultOf, roleOf } from "./words.js";

const COLUMNS = ["Replica", "State", "Prepare", "Commit", "Executed last"];

export function showTable(table, run, now) {
  const round = run.roundAt(now);
  const rows = Array.from({ length: run.n }, (_, node) => {
    const state = [`Replica ${node}`, faultOf(run, node, now) || roleOf(run, node, now)];
    if (!run.isHonest(node, now)) return [...state, "unknown", "unknown", "unknown"];
    if (run.deedAt(node, "recover", now)) return [...state, "does not vote", "does not vote", "catches up"];
    const log = run.logOf(node, now).map(({ label }) => label);
    return [
      ...state,
      heard(round, "prepare", node, now),
      heard(round, "commit", node, now),
      log.join(", ") || "nothing yet",
    ];
  });
  const title = round
    ? `View ${round.view}, sequence number ${round.number}: who has heard whom`
    : "No request has a sequence number yet";
  refresh(table, [title, rows], () => [
    element("caption", {}, title),
    element("thead", {}, row(COLUMNS, "th")),
    element("tbody", {}, ...rows.map((cells) => row(cells, "td"))),
  ]);
}

function heard(round, kind, node, now) {
  const ballot = round?.ballots.find((each) => each.kind === kind && each.by === node);
  if (!ballot) return "";
  const { votes, count } = ballot.at(now);
  return `${count} of ${ballot.needed}${count < votes.length ? `, and ${votes.length - count} for another proposal` : ""}`;
}

function row(cells, name) {
  return element("tr", {}, ...cells.map((text) => element(name, {}, text)));
}
