// The buttons below the figure, and the keys.

import { closeCard, explain } from "./card.js";
import { $, element } from "./dom.js";
import { KEYS, NO_SURPRISE } from "./explanations.js";
import { dismiss } from "./notice.js";

// `linkOf` gives the link to what is shown.
export function listen(display, linkOf) {
  const { player } = display;
  const clicks = {
    play: () => (player.isPlaying ? player.pause() : player.play()),
    back: () => player.back(),
    forward: () => player.forward(),
    unusual: () => player.nextUnusual() || explain(() => NO_SURPRISE),
    close: closeCard,
    dismiss,
    share: () => share(linkOf()),
    save: () => save(display.lines),
  };
  for (const [id, act] of Object.entries(clicks)) $(id).addEventListener("click", act);
  $("time").addEventListener("input", ({ target }) =>
    player.seek(player.begin + (target.value / 1000) * (player.end - player.begin)),
  );
  $("speed").addEventListener("change", ({ target }) => {
    player.speed = Number(target.value);
  });
  addEventListener("keydown", (event) => onKey(event, display));
}

// The keys work wherever the focus is, except in the dialog, where people type. Enter presses what has the focus.
function onKey(event, display) {
  const { key } = event;
  if ($("choice").open || event.ctrlKey || event.metaKey || event.altKey) return;
  const always = { Escape: () => ($("card").hidden ? dismiss() : closeCard()), "?": () => explain(() => KEYS) };
  const playing = display.run && {
    " ": () => $("play").click(),
    ArrowRight: () => display.player.forward(),
    ArrowLeft: () => display.player.back(),
    ".": () => $("unusual").click(),
    ...(/^\d$/.test(key) && Number(key) < display.run.n ? { [key]: () => display.choose({ node: Number(key) }) } : {}),
  };
  const act = always[key] ?? playing?.[key];
  if (!act) return;
  event.preventDefault();
  act();
}

async function share(link) {
  await navigator.clipboard.writeText(link);
  $("share").textContent = "Copied";
  setTimeout(() => {
    $("share").textContent = "Copy link";
  }, 1500);
}

function save(lines) {
  const text = lines.map((line) => `${JSON.stringify(line)}\n`).join("");
  const link = element("a", { href: URL.createObjectURL(new Blob([text])), download: "run.jsonl" });
  link.click();
  URL.revokeObjectURL(link.href);
}
