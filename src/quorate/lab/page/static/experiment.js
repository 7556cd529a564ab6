// An experiment, as the server runs it and as a link carries it:
//   4-1-2/lie,0,96000,equivocate/kill,1,120000
// Four replicas, chance 1, two clients; replica 0 lies from 96 ms on, and replica 1 dies at 120 ms.
// A fourth word after the sizes names other settings, for example 4-1-2-signed.

const SIZES = /^\d{1,12}-\d{1,12}-\d{1,12}(-\w+)?$/,
  DEED = /^\w+,\d{1,12},\d{1,12}(,[\w-]*(,\d{0,12})?)?$/;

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
  const wrong = SIZES.test(sizes) ? words.find((word) => !DEED.test(word)) : sizes;
  if (wrong)
    throw new SyntaxError(`“${wrong}” should look like ${wrong === sizes ? "4-1-2" : "lie,0,96000,equivocate"}`);
  const [replicas, seed, clients] = sizes.split("-").map(Number);
  const deeds = words.map((word) => {
    const [what, who, at, how, until] = word.split(",");
    const deed = { what, who: Number(who), at: Number(at) };
    if (how) deed.how = how;
    if (until) deed.until = Number(until);
    return deed;
  });
  return { replicas, seed, clients, variant: sizes.split("-")[3] ?? "", deeds };
}
