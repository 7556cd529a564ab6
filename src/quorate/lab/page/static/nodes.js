// The two ends of each lane: whose it is and how it is, and what it has executed.

import { $, button, element, put, refresh } from "./dom.js";
import { capital, isKnown, nameOf, roleOf, stateOf } from "./words.js";

const SHOWN = 2;

// `choose` is called when somebody clicks on a name, and `open`, if there is one, when somebody wants to break the node.
// They stay as they are for another run of the same cluster, and so does the focus.
export function buildNodes(run, choose, open) {
  const nodes = [run.n, ...Array(run.n).keys()];
  $("stage").style.setProperty("--rows", nodes.length);
  $("stage").classList.toggle("many", nodes.length > 6);
  const isSimulated = run.header.source === "sim";
  const cluster = [run.n, isSimulated && run.clients, Boolean(open)];
  refresh($("nodes"), cluster, () =>
    nodes.map((node) => nameplate(run, node, choose, (node < run.n || isSimulated) && open)),
  );
  refresh($("logs"), cluster, () =>
    nodes.map((node) => element("div", { className: "log", onclick: () => choose({ node }) })),
  );
}

function nameplate(run, node, choose, open) {
  const name =
    node < run.n ? `Replica ${node}` : run.header.source === "sim" && run.clients.length < 2 ? "Client" : "Clients";
  const who = button(element("b", {}, name), () => choose({ node }), { className: "who" });
  who.append(
    element("small", {}, element("span", { className: "role" }), " ", element("span", { className: "fault" })),
  );
  const row = element("div", { className: "node" }, who);
  row.dataset.node = node;
  if (open) {
    const victim = node < run.n ? node : run.clients.at(-1);
    row.append(button("Break", () => open(victim), { className: "break", ariaLabel: `Break ${nameOf(run, victim)}` }));
  }
  return row;
}

export function showNodes(run, now) {
  for (const [place, row] of [...$("nodes").children].entries()) {
    const node = Number(row.dataset.node);
    if (node >= run.n) {
      const liar = run.clients.find((client) => !run.isHonest(client, now));
      put(row.querySelector(".fault"), liar === undefined ? "" : `${nameOf(run, liar).slice(-1)} lies`);
      continue;
    }
    row.classList.toggle("primary", node === run.views.primaryAt(now));
    put(row.querySelector(".role"), roleOf(run, node, now));
    put(row.querySelector(".fault"), stateOf(run, node, now));
    showLog($("logs").children[place], run, node, now);
  }
}

function showLog(log, run, node, now) {
  const entries = isKnown(run, node, now) ? run.logOf(node, now, SHOWN) : null;
  const why = run.isHonest(node, now) ? "is not observed" : "lies";
  refresh(log, entries ?? why, () =>
    entries
      ? entries.map(({ number, label, story }) =>
          element("span", { className: `chip story-${story}` }, `${number}: ${label}`),
        )
      : [element("em", { title: `${capital(nameOf(run, node))} ${why}: nobody knows` }, "unknown")],
  );
}
