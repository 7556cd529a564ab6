// Run files give reasons and clients' notes only as text. This table maps them to the codes that the page decides by.
// A text that ends in a space is a prefix. Run files of earlier releases hold these texts, so no entry may change.
const CODES = [
  ["asks ", "request"],
  ["gets ", "result"],
  ["fails: ", "error"],
  ["not authentic", "not-authentic"],
  ["of another sender", "wrong-sender"],
  ["above the high watermark", "above-watermark"],
  ["for a view that was entered or left", "past-view"],
  ["of a replica, and none to recover", "not-a-client"],
  ["without a quorum of VIEW-CHANGEs", "bad-view-changes"],
  ["its VIEW-CHANGEs determine no choice", "bad-view-changes"],
  ["its VIEW-CHANGEs are not of distinct senders for its view", "bad-view-changes"],
  ["its choice does not follow from its VIEW-CHANGEs", "bad-view-changes"],
  ["a VIEW-CHANGE in it is not authentic", "bad-view-changes"],
  ["a VIEW-CHANGE in it is impossible: ", "bad-view-changes"],
  ["the oldest request was not executed in time", "request-timeout"],
  ["no NEW-VIEW came in time", "new-view-timeout"],
  ["the new primary's NEW-VIEW was wrong: ", "bad-new-view"],
  ["the primary proposes late", "slow-primary"],
  ["the primary told others something else", "equivocation"],
  ["the primary left the view", "primary-left"],
  ["f + 1 others left the view", "joined"],
];

// Adds the code to a copy of the line, so that a run is saved as it was loaded.
export function withCode(line) {
  const text = line.k === "say" ? line.text : line.reason;
  const entry = text && CODES.find(([known]) => (known.endsWith(" ") ? text.startsWith(known) : text === known));
  return entry ? { ...line, code: entry[1] } : line;
}
