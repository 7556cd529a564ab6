// Uses the types that openapi-typescript has generated.
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import createClient from "openapi-fetch";
import type { components, paths } from "./api.js";

type Schemas = components["schemas"];
const [baseUrl, token] = process.argv.slice(2);
const api = createClient<paths>({ baseUrl, headers: { Authorization: `Bearer ${token}` } });
const path = { "object-name": "main" };
const seen = new Set<string>();

async function watch(): Promise<never> {
  for (; ; await sleep(100)) {
    try {
      const headers = { Accept: "text/event-stream" };
      const { data } = await api.GET("/Till/{object-name}/total", { params: { path }, headers, parseAs: "stream" });
      const reader = data!.pipeThrough(new TextDecoderStream()).getReader();
      for (let rest = "", part; !(part = await reader.read()).done; ) {
        const lines = (rest + part.value).split("\n");
        rest = lines.pop()!;
        for (const line of lines.filter((line) => line.startsWith("data:")))
          seen.add((JSON.parse(line.slice(5)) as Schemas["TillTotalResponse"]).result);
      }
    } catch {} // the gateway is down
  }
}

const noon = "2030-01-31T12:00:00Z";
const order: Schemas["Order"] = { number: 7, placed: noon, lines: [{ item: "tea", price: "1.10", count: 2 }], state: "PAID" };
const place = () => api.POST("/Till/{object-name}/place", { params: { path }, body: { order, priority: "HIGH" } });
assert.deepEqual((await place()).data, { result: null });
assert.equal((await place()).error!.exception, "KeyError");
const placed = (await api.GET("/Till/{object-name}/order", { params: { path, query: { number: 7 } } })).data!.result!;
assert.equal(placed.lines[0].count + 1, 3);
// @ts-expect-error: results have the names of an enum, not its values
assert(placed.state !== "paid");
assert.deepEqual(placed, { ...order, note: null });
const query = {
  ...{ text: '"a&b" é', after: "null", limit: 3, since: noon, least: "1.10", tags: ["1", "x,y"] },
  ...{ states: ["OPEN" as const], priority: "HIGH" as const, is_exact: true },
};
assert.deepEqual((await api.GET("/Till/{object-name}/search", { params: { path, query } })).data!.result, query);
const means = { $type: "Voucher", amount: "2.50" } as const;
const tendered = (await api.POST("/Till/{object-name}/tender", { params: { path }, body: { means } })).data!.result;
assert.deepEqual(tendered.map((one) => (one.$type === "Voucher" ? one.kind : one.amount)), ["gift", "1"]);
const oddments: Schemas["OddmentsOutput"] = {
  ...{ id: "123e4567-e89b-12d3-a456-426614174000", day: "2030-01-31", opens: "12:30:00", span: "PT30S", weight: 0.5 },
  ...{ data: { base64: "/w==" }, key: ["2030-01-31", 2], sums: { a: "1.10" }, names: [[1, "one"]], parts: [] },
};
assert.deepEqual((await api.POST("/Till/{object-name}/keep", { params: { path }, body: { oddments } })).data!.result, oddments);
assert.equal((await api.GET("/Till/{object-name}/total", { params: { path } })).data!.result, "0");

void watch();
let payments = 0;
let retries = 0;

async function pay(key: string): Promise<number> {
  for (; ; retries++, await sleep(100)) {
    const request = { params: { path, header: { "idempotency-key": key } }, body: { amount: "1.10" } };
    const answer = await api.POST("/Till/{object-name}/pay", request).catch(() => undefined);
    if (answer && ![502, 503, 504].includes(answer.response.status)) return answer.data!.result;
  }
}

while (!existsSync("stop")) {
  payments++;
  assert.equal(await pay(`invoice-${payments}`), payments);
  assert.equal(await pay(`invoice-${payments}`), payments); // as if the first answer had been lost
}
while (!seen.has(((110 * payments) / 100).toFixed(2))) await sleep(100);
process.stdout.write(`${payments} ${retries}\n`, () => process.exit(0));
