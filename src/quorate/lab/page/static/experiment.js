// An experiment, as the server runs it and as a link carries it:
//   4-1-2/lie,0,96000,equivocate/kill,1,120000
// Four replicas, chance 1, two clients; replica 0 lies from 96 ms on, and replica 1 dies at 120 ms.
// A fourth word after the sizes names other settings, for example 4-1-2-signed.

export const FIRST = { replicas: 4, seed: 1, clients: 2, variant: "", deeds: [] };

export function encode({ replicas, seed, clients, variant, deeds }) {
  const words = deeds.map(({ what, who, at, how, until }) =>
    [what, who, at, how ?? "", until ?? ""].join(",").replace(/,+$/, ""),
  );
  return [[replicas, seed, clients, ...(variant ? [variant] : [])].join("-"), ...words].join("/");
}

export function decode(text) {
  const [sizes, ...words] = text.split("/").filter(Boolean);
  if (!sizes) return { ...FIRST };
  const [replicas, seed, clients] = sizes.split("-").map(Number);
  const deeds = words.map((word) => {
    const [what, who, at, how, until] = word.split(",");
    const deed = { what, who: Number(who), at: Number(at) };
    if (how) deed.how = decodeURIComponent(how);
    if (until) deed.until = Number(until);
    return deed;
  });
  const numbers = [replicas, seed, clients, ...deeds.flatMap(({ who, at, until = 0 }) => [who, at, until])];
  if (!numbers.every(Number.isSafeInteger)) throw new Error("this link is not whole. Copy it again.");
  return { replicas, seed, clients, variant: sizes.split("-")[3] ?? "", deeds };
}
