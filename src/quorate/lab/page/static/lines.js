// Reads the lines of a run file.

import { notify } from "./notice.js";

// A liar may send any integer of 64 bits, and JavaScript would round it. This one is printed and saved with its own digits.
class LargeInteger extends Number {
  constructor(digits) {
    super(digits);
    this.digits = digits;
  }

  toString() {
    return this.digits;
  }

  toJSON() {
    return JSON.rawJSON(this.digits);
  }
}

const KEPT = 100000;
const large = new Map(); // by their digits, so that equal ones are identical

function exactly(_key, value, { source } = {}) {
  if (!source || !Number.isInteger(value) || Number.isSafeInteger(value)) return value;
  if (!large.has(source)) large.set(source, new LargeInteger(source));
  if (large.size > KEPT) large.delete(large.keys().next().value);
  return large.get(source);
}

// The lines before the first broken one. The visitor is told if that is not the whole run.
export function parseLines(text) {
  const lines = [];
  for (const line of text.split("\n").filter((each) => each.trim())) {
    try {
      lines.push(/\d{16}/.test(line) ? JSON.parse(line, exactly) : JSON.parse(line));
    } catch {
      break;
    }
  }
  if (lines.at(-1)?.k !== "end") notify(`This run is cut short or damaged after line ${lines.length}, and plays up to there`);
  return lines;
}
