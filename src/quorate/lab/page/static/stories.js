// Colours. Among the things that are said on one subject, equal ones have the same colour, and different ones do not.

const GREY = 9; // for all that come after the colours have run out. Grey ones need not be equal

// The number of a digest's colour. `known` has the digests of this subject so far, and gets the new one.
export function storyAmong(known, digest) {
  if (!known.includes(digest)) known.push(digest);
  return Math.min(GREY, known.indexOf(digest));
}
