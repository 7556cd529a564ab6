// What went wrong, or was refused. It stays until somebody dismisses it.

import { $ } from "./dom.js";
import { capital } from "./words.js";

export function notify(text) {
  $("notice").hidden = false;
  $("notice-text").textContent = capital(/[.?]$/.test(text) ? text : `${text}.`);
}

export function dismiss() {
  if ($("notice").contains(document.activeElement)) $("play").focus();
  $("notice").hidden = true;
}
