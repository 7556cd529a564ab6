// The figure as a table, for those who cannot see it: who has heard whom about the present number.

const COLUMNS = ["Replica", "State", "Prepare", "Commit", "Has done last"];
const STATES = { lie: "lies", kill: "is dead", cut: "is cut off", pause: "stands still" };

export function showTable(table, run, now) {
  const slot = run.rounds.filter((round) => round.times.propose <= now).pop();
  const rows = Array.from({ length: run.n }, (_, node) => [
    `Replica ${node}`,
    STATES[run.troubleOf(node, now)?.what] ?? (run.leaderAt(now) === node ? "leads" : "follows"),
    slot ? heard(run, slot, "prepare", node, now) : "",
    slot ? heard(run, slot, "commit", node, now) : "",
    run
      .logOf(node, now)
      .map((entry) => entry.label)
      .join(", ") || "nothing yet",
  ]);
  const key = JSON.stringify(rows);
  if (table.dataset.key === key) return;
  table.dataset.key = key;
  table.caption.textContent = slot ? `Number ${slot.number}: who has heard whom` : "Nothing has a number yet";
  table.tHead.replaceChildren(row(COLUMNS, "th"));
  table.tBodies[0].replaceChildren(...rows.map((cells) => row(cells, "td")));
}

function heard(run, slot, kind, node, now) {
  const votes = (slot.votes.get(`${kind} ${node}`) ?? []).filter((vote) => vote.t <= now);
  const most = Math.max(0, ...[0, 1, 2].map((story) => votes.filter((vote) => vote.story === story).length));
  return `${most} of ${run.quorum}${most < votes.length ? `, and ${votes.length - most} for another story` : ""}`;
}

function row(cells, name) {
  const element = document.createElement("tr");
  element.append(...cells.map((text) => Object.assign(document.createElement(name), { textContent: text })));
  return element;
}
