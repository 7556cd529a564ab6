// The words of the findings that the tour does not teach. Each is explained where it is used.

const TERMS = [
  [/session/, "A session", "is a series of one client's requests. The client opens it with a request of its own."],
  [/timestamp/, "A timestamp", "is the number that a client gives its request. It grows with each one."],
  [/MAC/, "A MAC", "is a checksum made with a key that sender and receiver share. It proves who sent a message."],
  [/\bkeys?\b/, "A key", "is the secret with which a node proves that a message is its own."],
  [
    /\ba read\b/i,
    "A read",
    "gets no sequence number. It takes a quorum of equal answers, not f + 1, so that it misses no finished write.",
  ],
  [/recover/, "A recovery", "restarts a replica with an honest program and new keys. It forgets its old votes."],
  [/digest/, "A digest", "is a short fingerprint, a hash."],
  [/′/, "A prime (′)", "marks a proposal with the same requests as another, but a different digest."],
];

export function termsIn(text) {
  return TERMS.filter(([pattern]) => pattern.test(text)).map(([, term, meaning]) => [term, meaning]);
}
