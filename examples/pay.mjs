// Pays through the HTTP gateway of the ledger: node pay.mjs http://127.0.0.1:8080 invoice-7 riga 12.50
import { setTimeout as sleep } from "node:timers/promises";

const [gateway, invoice, payee, amount] = process.argv.slice(2);

async function call(path, key, args) {
  const request = {
    method: "POST",
    headers: { "Content-Type": "application/json", "Idempotency-Key": key },
    body: JSON.stringify(args),
  };
  for (let tries = 0; tries < 120; tries++) {
    const answer = await fetch(gateway + path, request)
      .then((response) => response.json())
      .catch((error) => ({ status: 504, detail: error.message }));
    if ("result" in answer) return answer.result;
    if (![503, 504].includes(answer.status)) throw new Error(answer.detail);
    console.error(`trying again: ${answer.detail}`);
    await sleep(1000);
  }
  throw new Error("the outcome is unknown: run this again with the same invoice");
}

console.log(JSON.stringify(await call("/Book/main/pay", invoice, { payee, amount })));
