// The card that explains what somebody has clicked on.

import { $, element, put, refresh } from "./dom.js";

let describe = null;

// `about` gives the content, and is asked again whenever the run moves on.
export function explain(about) {
  describe = about;
  updateCard();
}

export function closeCard() {
  explain(null);
}

export function updateCard() {
  const card = $("card");
  card.hidden = !describe;
  if (!describe) return;
  // It floats between the buttons beside the caption and those of the footer.
  card.style.setProperty("--top", `max(4.5rem, ${$("story").getBoundingClientRect().bottom}px)`);
  const { title, why, rule, facts = [] } = describe();
  put(card.querySelector("h2"), title);
  put(card.querySelector("p"), why);
  refresh(card.querySelector("dl"), facts, () =>
    facts.flatMap(([name, value]) => [element("dt", {}, name), element("dd", {}, String(value))]),
  );
  put(card.querySelector("a"), `The exact rule: ${rule}`);
  Object.assign(card.querySelector("a"), { hidden: !rule, href: `protocol.html#${rule}` });
}
