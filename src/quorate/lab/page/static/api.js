// Asks the server. Its key came with the link, and stays in this browser for the next link.
// A tour that was written as static files has no server: it brings the answers with it.

const KEY = "quorate-lab-key";
const recorded = JSON.parse(document.getElementById("recorded")?.textContent ?? "null");
let key = "";

// Returns whether the link has brought a key.
export function takeKey() {
  if (recorded) return false;
  const [, given] = location.hash.match(/[#&]key=([\w-]+)/) ?? [];
  if (given) {
    localStorage.setItem(KEY, given);
    history.replaceState(null, "", location.pathname + location.hash.replace(/&?key=[\w-]+/, ""));
  }
  key = given ?? localStorage.getItem(KEY) ?? "";
  return Boolean(given);
}

export async function ask(path, question = null) {
  const body = JSON.stringify(question);
  if (recorded) return new Response(recorded[`${path} ${body}`]);
  const answer = await fetch(path, { method: "POST", headers: { Authorization: `Bearer ${key}` }, body }).catch(() => {
    throw new Error("the lab does not answer any more. Open the newest link of `quorate lab` or `quorate up --lab`.");
  });
  if (!answer.ok) throw Object.assign(new Error(await answer.text()), { status: answer.status });
  return answer;
}

// The text of the protocol's rules. Null: it is not installed.
export async function readRules() {
  if (recorded) return recorded["/protocol.md"] ?? null;
  const answer = await fetch("protocol.md");
  return answer.ok ? answer.text() : null;
}
