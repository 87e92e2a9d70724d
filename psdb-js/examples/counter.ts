// Counts up with several writers, and follows the counts with a live query. Nodes may be killed
// meanwhile: each count is still stored once.
//
// The function ends when `stop` is aborted, and returns what the three sides have seen.

import { connect, lambda } from "psdb";

type Count = { n: number };

export async function count(url: string, stop: AbortSignal, onCount: (n: number) => void) {
  const client = connect(url, { timeoutMillis: 60_000 });
  const counters = await client.create<Count>("counters");
  const counts = await client.create<Count>("counts");
  await counts.enableFeed();

  async function follow() {
    for await (const all of counts.live(lambda`d: d.n >= ${0}`)) {
      if (all.has("end")) return [...all.values()].sort((a, b) => a.n - b.n);
    }
  }

  const acknowledged: number[] = [];
  async function write() {
    while (!stop.aborted) {
      const next = lambda`d: {"n": d.get("n", 0) + 1}`;
      const { n } = await counters.update("next", next, { upsert: true });
      await counts.insert({ n });
      onCount(acknowledged.push(n));
    }
  }

  async function writeAll() {
    await Promise.all([write(), write(), write(), write()]);
    await counts.insert({ _id: "end", n: 0 });
  }

  const [live] = await Promise.all([follow(), writeAll()]);
  const stored = await counts.find(undefined, { sort: lambda`d: d.n` }).toArray();
  return { acknowledged: acknowledged.sort((a, b) => a - b), stored, live };
}
