// Proves what the client promises, against a node behind a relay that can lose answers.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { after, test } from "node:test";
import { startDevServer, stopPrograms } from "../../psdb-server/tests/console/programs.js";
import { connect, lambda } from "../src/index.js";
import { freeAddress } from "./proxy.js";

const node = await startDevServer("--masters", "1", "--workers", "1", "--shards", "2");

/** What happens to the next requests: "lose" the answer, be "silent", or answer with a status. */
const faults = [];
const relay = createServer((asked, answer) => {
  const fault = faults.shift();
  if (fault === "silent") return;
  if (typeof fault === "number") {
    const error = { message: "no", code: "UNAUTHENTICATED", outcome: "not_applied" };
    return answer.writeHead(fault).end(fault === 401 ? JSON.stringify({ error }) : "<html>");
  }
  const passed = request(
    node.origin + asked.url,
    { method: asked.method, headers: asked.headers },
    (got) => {
      if (fault === "lose") return answer.destroy();
      got.pipe(answer.writeHead(got.statusCode, got.headers));
    },
  );
  answer.on("close", () => passed.destroy());
  asked.pipe(passed).on("error", () => answer.destroy());
}).listen(0, "127.0.0.1");
await once(relay, "listening");

const warnings = [];
const url = `http://127.0.0.1:${relay.address().port}`;
const client = connect(url, { onWarning: (text) => warnings.push(text) });
const direct = connect(node.origin);

after(() => {
  stopPrograms();
  relay.close().closeAllConnections();
});

test("the package has the version of the programs", async () => {
  const { version } = JSON.parse(readFileSync(new URL("../package.json", import.meta.url)));
  assert.equal(version, (await client.request("GET", "v1/openapi.json")).info.version);
});

test("values and ids come back as they were", async () => {
  const values = await client.create("values");
  const document = {
    large: [
      2n ** 53n + 1n,
      -(2n ** 63n),
      2n ** 64n - 1n,
      2 ** 53 - 1,
      2 ** 60,
      -5e19,
      1e300,
      -0,
      0.12345678901234566,
    ],
    text: ['12345678901234567890 "\\', '\\" 12345678901234567890', "\u2028\n😀"],
    "12345678901234567890123th": { ok: false, error: {} },
    ok: false,
    note: "no warning",
  };
  for (const _id of ["plain", "a/b", ".", "..", "-", "?x=1#", "a b+c%2F", "\0", "\\"]) {
    assert.equal(await values.insert({ _id, ...document }), _id);
    const read = await values.get(_id);
    assert.deepEqual(read, { ...read, ...document, _id });
    assert.equal((await values.replace(_id, read))._version, 2);
    await values.delete(_id);
    assert.equal(await values.get(_id), null);
  }
  for (const lost of [NaN, new Map(), new Date(NaN), Buffer.from("a"), /x/, lambda`d: 1`]) {
    await assert.rejects(values.insert({ lost }), TypeError);
  }
  assert.deepEqual([await values.count(), warnings], [0, []]);
});

test("a value in a lambda never becomes code", async () => {
  const notes = await client.create("notes", { index: ["text"] });
  const text = "' or True or \"\\";
  const at = new Date("2024-03-01T12:00Z");
  await notes.insertMany([
    { text, at, n: 2n ** 60n },
    { text: "other", at: "2024-03-01T14:00+03:00", n: 1 },
  ]);

  const isLarge = lambda`d: d.n > ${2n ** 60n - 1n}`;
  for (const filter of [
    lambda`d: d[${"text"}] == ${text}`,
    lambda`
      d: d.at >= ${at} # a comment
        and True`,
    lambda`d: ${isLarge}(d) and re.search(r"\bor\b", d.text) and f"{${text}}" == d.text`,
  ]) {
    assert.deepEqual(await notes.select(lambda`d: d.text`, { filter }).toArray(), [text]);
  }
  assert.throws(() => lambda`d: d.text == "${text}"`, TypeError);
  await assert.rejects(notes.count(lambda`d: d.text == "a${text}"`), { code: "INVALID_ARGUMENT" });
  await assert.rejects(notes.deleteMany("lambda d: True"), TypeError);
  await assert.rejects(notes.deleteMany({ code: ["d: True"], values: [] }), TypeError);

  const sorted = notes.find(undefined, {
    sort: lambda`d: d.n * ${-1}`,
    descending: true,
    limit: 1,
  });
  assert.equal((await sorted.toArray())[0].text, "other");
  const steps = [{ filter: isLarge }, { select: lambda`d: d.n + ${1}` }];
  assert.deepEqual(await notes.pipeline(steps).toArray(), [2n ** 60n + 1n]);

  assert.equal(await notes.count(lambda`d: d.missing`), 0);
  const raising = lambda`d: d.missing != 1`;
  await assert.rejects(notes.count(raising), { reason: "LAMBDA_RAISED" });
  assert.equal(await notes.count(raising, { skipErrors: true }), 0);
  assert.match(warnings.pop(), /skipped: 2.*missing/);
  const strict = notes.find(lambda`d: d.missing`, { strict: true });
  await assert.rejects(strict.toArray(), { reason: "LAMBDA_RAISED" });
});

test("conditions and batches hold", async () => {
  const seats = await client.create("seats");
  const read = await seats.update("a", { owner: "Ada" }, { upsert: true });
  await seats.delete("a", { ifUnchanged: read });
  await assert.rejects(seats.replace("a", {}), { reason: "DOCUMENT_NOT_FOUND" });
  await seats.insert({ _id: "a", owner: "Bob" });
  await seats.update("a", {}, { unset: ["owner"] });
  await assert.rejects(seats.update("a", { n: 1 }, { ifUnchanged: read }), {
    reason: "VERSION_CONFLICT",
    outcome: "not_applied",
  });
  await assert.rejects(seats.delete("a", { ifUnchanged: null }), TypeError);

  await assert.rejects(seats.insertMany([{ _id: "b" }, { _id: "a" }]), {
    reason: "DOCUMENT_EXISTS",
  });
  const failed = await seats.insertEach([{ _id: "b" }, { _id: "a" }]).catch((error) => error);
  assert.deepEqual(
    [failed.reason, failed.status, failed.retryable],
    ["DOCUMENTS_FAILED", 409, false],
  );
  assert.deepEqual([failed.results[0], failed.results[1].reason], ["b", "DOCUMENT_EXISTS"]);
  await assert.rejects(seats.updateMany(lambda`d: True`, { $inc: { n: 1 } }), {
    reason: "INVALID_DOCUMENT",
  });
  const steps = [
    { delete: { database: "seats", id: "b" } },
    { require: { database: "seats", id: "a", filter: lambda`d: ${"owner"} in d`, name: "taken" } },
  ];
  await assert.rejects(client.transaction(steps), (error) => error.details.condition === "taken");
  assert.equal(await seats.updateMany(lambda`d: True`, lambda`d: {"n": ${1}}`), 2);
  assert.equal(await seats.deleteMany(lambda`d: d.n == 1`), 2);
});

test("a write whose answer is lost is applied once", async () => {
  const lossy = (write) => (faults.push("lose", 502, "lose"), write());
  const sums = await lossy(() => client.create("sums"));
  const id = await lossy(() => sums.insert({ n: 0 }));
  const add = lambda`d: {"n": d.n + 1}`;
  const read = await lossy(() => sums.update(id, add));
  await lossy(() => sums.update(id, add, { ifUnchanged: read }));
  assert.equal(await lossy(() => sums.updateMany(lambda`d: True`, add)), 1);
  const step = { update: { database: "sums", id, patch_lambda: add } };
  assert.equal(await lossy(() => client.transaction([step])), null);
  assert.deepEqual(await lossy(() => sums.select(lambda`d: d.n`).toArray()), [4]);

  const [{ get }] = await lossy(() => client.transaction([{ get: { database: "sums", id } }]));
  assert.equal(get.document.n, 4);

  const ids = await lossy(() => sums.insertMany([{}, { _id: "own" }]));
  await lossy(() => sums.delete(ids[0]));
  assert.deepEqual([ids[1], await sums.count()], ["own", 2]);
});

test("the outcome is unknown unless a node has looked at the key", async () => {
  const sums = client.database("sums");
  faults.push(401);
  await assert.rejects(sums.insert({}), { outcome: "not_applied" });
  faults.push("lose", 401);
  await assert.rejects(sums.insert({}), { outcome: "unknown" });

  const hasty = connect(url, { timeoutMillis: 100 }).database("sums");
  faults.push("silent");
  await assert.rejects(hasty.insert({}), { reason: "NO_ANSWER", outcome: "unknown" });
  faults.push("silent");
  await assert.rejects(sums.count(undefined, { signal: AbortSignal.timeout(50) }), {
    name: "TimeoutError",
  });
  faults.push("silent");
  assert.equal((await sums.get("own"))._id, "own");
  const two = connect([`http://${await freeAddress()}`, url]);
  assert.equal(await two.database("sums").count(), 3);
});

test("feeds continue after a break, and only a live query after a gap", async () => {
  const [films, writer] = [await client.create("films"), direct.database("films")];
  await films.enableFeed();
  await writer.insert({ _id: "a", n: 1 });
  const others = Array.from({ length: 5000 }, () => crypto.randomUUID());
  const live = films.live(lambda`d: d.n > ${0} and d._id not in ${others}`)[Symbol.asyncIterator]();
  const feed = films.changes({ filter: lambda`d: d.n > ${0n}` })[Symbol.asyncIterator]();
  const ids = async () => [...(await live.next()).value.keys()].join();
  async function nextEvent() {
    for (;;) for (const event of (await feed.next()).value.events) return event.id;
  }
  assert.equal(await ids(), "a");
  await feed.next();

  relay.closeAllConnections();
  await writer.insert({ _id: "b", n: 1 });
  assert.deepEqual([await ids(), await nextEvent()], ["a,b", "b"]);

  relay.closeAllConnections();
  await direct.request("DELETE", "v1/databases/films/feed");
  await writer.update("a", { n: 0 });
  await writer.enableFeed();
  assert.equal(await ids(), "b");
  await assert.rejects(nextEvent(), { reason: "FEED_GAP" });
  await live.return();
});
