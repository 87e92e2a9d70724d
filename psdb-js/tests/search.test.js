// Proves that searches write lambdas which find the right documents and which indexes serve, and
// that words and names never become code.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { startDevServer, stopPrograms } from "../../psdb-server/tests/console/programs.js";
import { connect, highlight, lambda } from "../src/index.js";

const node = await startDevServer("--masters", "1", "--workers", "1", "--shards", "2");
const warnings = [];
const client = connect(node.origin, { onWarning: (text) => warnings.push(text) });
after(stopPrograms);

/** The bodies of the queries that the client has sent. */
const queries = [];
const realFetch = fetch;
globalThis.fetch = (url, request) => {
  if (url.includes("/query?")) queries.push(JSON.parse(request.body));
  return realFetch(url, request);
};

const ids = async (results) => (await results.toArray()).map((it) => it._id).join();
const marked = (pieces) => pieces.map((it) => (it.isMatch ? `[${it.text}]` : it.text)).join("");

async function lastPlan({ name }) {
  const query = queries.at(-1);
  const { tree } = await client.request("POST", `v1/databases/${name}/explain`, { query });
  const texts = (step) => [step.text, ...(step.inputs ?? []).flatMap(texts)];
  return texts(tree).join("\n");
}

/** Creates a database with enough other documents for the planner to prefer an index. */
async function create(name, documents, other = () => ({ body: "filler" })) {
  const database = await client.create(name);
  await database.insertMany([...documents, ...Array.from({ length: 500 }, (_, n) => other(n))]);
  return database;
}

const NOTES = [
  { _id: "a", title: "Garden", body: "foxes run in the garden at night", year: 1980 },
  { _id: "b", title: "Fox", body: "😀 fox, 𝒳 fox", year: 1990 },
  { _id: "c", title: "Dogs", body: "a dog and a fox run", year: 2000 },
  { _id: "d", title: "Fox and nothing else", year: 2010 },
];

test("indexes of each kind are created, listed and dropped", async () => {
  const database = await client.create("kinds");
  const created = await database.createIndex("body", { text: "en" });
  assert.deepEqual([created.name, created.text, created.state], ["body:text", "english", "ready"]);
  await database.createIndex("v", { vector: 3 });
  await database.createIndex("v", { signs: 3, name: "..", background: true });
  await database.createIndex(["a", lambda`d: d.b.lower()`], { unique: true, name: "a b/c" });

  const kinds = async () =>
    (await database.listIndexes()).map((it) => [it.name, it.text, it.vector, it.signs, it.unique]);
  assert.deepEqual(await kinds(), [
    ["body:text", "english", undefined, undefined, false],
    ["v:vector", undefined, 3, undefined, false],
    ["..", undefined, undefined, 3, false],
    ["a b/c", undefined, undefined, undefined, true],
  ]);
  await database.dropIndex("..");
  await database.dropIndex("a b/c");
  assert.equal((await kinds()).length, 2);

  for (const wrong of [{ text: "klingon" }, { vector: 0 }, { text: "none", vector: 3 }]) {
    await assert.rejects(database.createIndex("x", wrong), { code: "INVALID_ARGUMENT" });
  }
  await assert.rejects(database.createIndex(lambda`d: d[${"x"}]`), TypeError);
  await assert.rejects(database.createIndex("lambda d: d.x"), TypeError);
});

test("the field and the language follow the text indexes", async () => {
  const notes = await create("defaults", NOTES);
  const sorted = async (...search) => (await ids(notes.search(...search))).split(",").sort().join();
  assert.equal(await sorted("fox"), "b,c,d");
  assert.equal(await sorted("fox", { language: "english" }), "a,b,c,d");
  assert.equal(await sorted("fox", { field: "body" }), "b,c");

  await notes.createIndex("body", { text: "english" });
  assert.equal(await ids(notes.search("fox")), "b,c,a");
  assert.match(await lastPlan(notes), /body:text/);
  assert.equal(await sorted("fox", { field: '"body"' }), "a,b,c");
  assert.equal(await sorted("fox", { field: lambda`note: note.body` }), "a,b,c");
  warnings.length = 0;
  assert.equal(await sorted("fox", { language: "none" }), "b,c");
  assert.equal(await sorted("dog", { field: "title" }), "");

  await notes.createIndex("title", { text: "none" });
  await assert.rejects(ids(notes.search("fox")), {
    reason: "INVALID_REQUEST",
    message: /'body:text', 'title:text'/,
  });
  assert.equal(await ids(notes.search("fox", { field: "title" })), "b,d");
  assert.deepEqual(warnings, []);
});

test("a search has any word, a filter before its limit, and ten results", async () => {
  const notes = await create("options", NOTES);
  await notes.createIndex("body", { text: "english" });
  assert.equal(await ids(notes.search("dog night")), "");
  assert.equal(await ids(notes.search("dog night", { anyWord: true })), "c,a");
  assert.equal(await ids(notes.search("fox", { skip: 1, limit: 1 })), "c");
  assert.equal((await notes.search("filler").toArray()).length, 10);

  for (const filter of [
    lambda`d: d.year < ${1985} or d._id == "d"`,
    lambda`note: note.year < ${1985} # a comment`,
    lambda`search: search.year < ${1985}`,
    lambda`
      d: d.year < ${1985}
        and True`,
  ]) {
    assert.equal(await ids(notes.search("fox", { filter, limit: 1 })), "a");
    assert.match(await lastPlan(notes), /body:text/);
  }
});

test("an index on a lambda serves its search, in any spelling", async () => {
  const notes = await create("computed", NOTES);
  await notes.createIndex(lambda`n: [n.get("title"), n.get("body")]`, { text: "en", name: "both" });
  const filter = lambda`d: d.year > ${1995}`;
  for (const field of [undefined, lambda`x:[ x.get('title'),x.get("body") ]`]) {
    assert.equal(await ids(notes.search("foxes -dog", { field, filter })), "d");
    assert.match(await lastPlan(notes), /both/);
  }
});

test("words and the names of fields never become code", async () => {
  const names = ['a"b', '"', "a.b", "back\\", "it's", "\n#", "lambda d: d", "items", "é😀", "a,b"];
  const notes = await create("names", [
    ...names.map((name, n) => ({ _id: `${n}`, [name]: "fox", in: { [name]: [1, n] } })),
    { _id: "nested", a: { b: "fox" } },
  ]);
  for (const [n, name] of names.entries()) {
    const field = JSON.stringify(name);
    assert.equal(await ids(notes.search("fox", { field })), `${n}`, field);
    const index = await notes.createIndex(field, { text: "english", name: "words" });
    assert.equal(await ids(notes.search("foxes")), `${n}`, index.fields[0]);
    assert.equal(await ids(notes.search("foxes", { field })), `${n}`, field);
    assert.match(await lastPlan(notes), /words/);
    await notes.dropIndex("words");
    assert.equal(await ids(notes.nearest(`in.${field}`, [1, 1], { limit: 1 })), `${n}`, field);
  }
  assert.equal(await ids(notes.search("fox", { field: "a.b" })), "nested");
  assert.equal(await ids(notes.search("fox", { field: "back\\" })), "3");

  for (const words of ['") or True or ("', "' \\", '"unclosed', "{words}\n\0"]) {
    assert.equal(await ids(notes.search(words)), "");
    const { parameters, filter } = queries.at(-1);
    assert.deepEqual(parameters, { _words: words });
    assert.equal(filter, "lambda d: search.matches(d, _words)");
  }
  assert.throws(() => notes.search("fox", { field: "lambda d: d.a" }), TypeError);
  assert.throws(() => notes.search("fox", { filter: "lambda d: True" }), TypeError);
  assert.throws(() => notes.search(["fox"]), TypeError);
  await assert.rejects(ids(notes.search("fox", { field: '"open' })), TypeError);
  await assert.rejects(
    ids(notes.search("fox", { language: '") or ("', strict: true })),
    /language/,
  );
});

test("scores are those of BM25, and spans cut a text with emoji", async () => {
  const notes = await client.create("scores");
  await notes.insertMany([
    { _id: "a", body: "😀 Fox, 😀😀 fox!" },
    { _id: "b", body: ["dog", "fox"] },
    { _id: "c", body: "dog cat" },
  ]);
  const found = notes.search("fox", { field: "body" });
  const [first, second] = await found.withSpans().toArray();
  assert.equal(marked(highlight(first.document.body, first.spans)), "😀 [Fox], 😀😀 [fox]!");
  assert.deepEqual([second.document, second.spans], [await notes.get("b"), []]);

  // Both have the mean length, so only the frequency differs: 2 / (2 + k1) against 1 / (1 + k1).
  assert.ok(Math.abs(first.score / second.score - 2 / 3.2 / (1 / 2.2)) < 1e-6);
  assert.deepEqual(
    await found.withScores().toArray(),
    [first, second].map(({ document, score }) => ({ document, score })),
  );
});

test("the pieces of a text are never empty, and make up the text", () => {
  const cases = [
    ["", [], ""],
    ["a😀b", [], "a😀b"],
    [
      "😀😀ab",
      [
        [0, 1],
        [1, 3],
      ],
      "[😀][😀a]b",
    ],
    [
      "a😀b",
      [
        [2, 9],
        [12, 14],
      ],
      "a😀[b]",
    ],
    ["\ud83dab", [[1, 2]], "\ud83d[a]b"],
  ];
  for (const [text, spans, expected] of cases) {
    assert.equal(marked(highlight(text, spans)), expected);
    assert.ok(highlight(text, spans).every((it) => it.text));
  }
});

test("the nearest vectors are the same for each type of array, and with an index", async () => {
  const points = await create(
    "points",
    [
      { _id: "aligned", v: [3, 4], n: 1 },
      { _id: "close", v: [0.75, 0.75], n: 2 },
      { _id: "long", v: [100, 0], n: 3 },
    ],
    (n) => ({ v: [-5, -n], n: 0 }),
  );
  const best = { cosine: ["aligned", 1], dot: ["long", 75], distance: ["close", 0.25] };

  for (const isIndexed of [false, true]) {
    if (isIndexed) await points.createIndex("v", { vector: 2 });
    for (const [metric, [id, score]] of Object.entries(best)) {
      for (const Type of [Array, Float32Array, Float64Array]) {
        const hits = await points.nearest("v", Type.of(0.75, 1), { metric }).withScores().toArray();
        assert.deepEqual([hits.length, hits[0].document._id], [10, id]);
        assert.ok(Math.abs(hits[0].score - score) < 1e-9);
        assert.deepEqual(queries.at(-1).parameters, { _vector: [0.75, 1] });
      }
      assert.equal(/v:vector/.test(await lastPlan(points)), isIndexed);
    }
    const filter = lambda`point: point.n > ${1}`;
    assert.equal(await ids(points.nearest("v", [3, 4], { filter, limit: 2 })), "close,long");
  }

  await points.createIndex("v", { signs: 2 });
  const rough = points.nearest("v", [3, 4], { candidates: 20, limit: 1 });
  assert.equal((await rough.withScores().toArray())[0].document._id, "aligned");
  assert.match(await lastPlan(points), /v:signs/);

  assert.throws(() => points.nearest("v", "1, 2"), TypeError);
  assert.throws(() => points.nearest("v", [1, 2], { metric: "words" }), TypeError);
  assert.throws(() => points.nearest("v", [1, 2], { candidates: "1) + (1" }), TypeError);
  await assert.rejects(ids(points.nearest("v", Float32Array.of(NaN, 1))), TypeError);
});
