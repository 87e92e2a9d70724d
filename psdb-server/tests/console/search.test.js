// The search by words: its results with and without an index, its excerpts, and search indexes.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { stopAll, withPage } from "./browser.js";
import { createDatabase } from "./client.js";
import { startConsole } from "./programs.js";

const server = {};
before(async () => Object.assign(server, await startConsole()));
after(stopAll);

const NOTES = [
  { _id: "a", title: "Garden", body: "Foxes run in the garden at night", year: 1980 },
  { _id: "b", title: "Fox", body: "😀 fox, 😀😀 fox", year: 1990 },
  { _id: "fox", title: "Dogs", cast: [{ name: "A dog and a fox" }], year: 2000 },
];

const create = (documents) =>
  createDatabase(server, documents.map((it) => JSON.stringify(it)).join("\n"));

/** Returns the excerpts by the ids in the list, with their highlights in brackets. */
async function hits(page) {
  await page.locator("[aria-busy]").waitFor({ state: "detached" });
  const entries = await page.locator(".hits li").evaluateAll((all) =>
    all.map((item) => {
      const copy = item.cloneNode(true);
      copy.querySelectorAll("mark").forEach((it) => it.replaceWith(`[${it.textContent}]`));
      const excerpts = Array.from(copy.querySelectorAll("p"), (it) => it.textContent);
      return [copy.querySelector("a").textContent, excerpts];
    }),
  );
  return Object.fromEntries(entries);
}

test("without an index the whole document is searched, with the keyboard alone", () =>
  withPage(async ({ page, open, role, field, follow, sees, closed }) => {
    await open(server, `db/${(await create(NOTES)).name}`);
    await follow("Search");
    await sees("Search by words");
    await page.keyboard.type("/fox\n");
    await sees("2 documents. Without a text index", page.getByRole("status"));
    assert.deepEqual(Object.entries(await hits(page)), [
      ["b", ["title [Fox]", "body 😀 [fox], 😀😀 [fox]"]],
      ["fox", ["cast[0].name A dog and a [fox]"]],
    ]);

    await role("button", "Search").focus();
    await page.keyboard.type("jj\n");
    await sees("Version 1", page.getByRole("dialog", { name: "fox" }));
    await page.keyboard.press("Escape");
    await closed();

    await field("Words").fill("1980 dogs");
    await field("Words").press("Enter");
    await sees("No document matches");
    await field("Any word").check();
    await field("Words").press("Enter");
    await page.reload();
    await role("list", "Results").waitFor();
    assert.deepEqual(await hits(page), { a: ["year [1980]"], fox: ["title [Dogs]"] });

    await field("In").selectOption("body");
    await field("Words").press("Enter");
    await sees("No document matches");
    await page.getByText("Lambdas").click();
    await follow("Open as a query");
    await follow("Plan");
    await sees("index create body text=none", role("figure", "Plan"));
  }));

test("a text index sets the field and the language, and the lambdas are an ordinary query", () =>
  withPage(async ({ page, open, role, field, follow, sees, press, enter }) => {
    const notes = await create(NOTES);
    await notes.send("POST", "/indexes", { index: { fields: ["body"] }, text: "english" });
    await notes.send("POST", "/indexes", { index: { fields: ["title"] }, text: "none" });
    await open(server, `db/${notes.name}/search`);
    await enter("Words", "fox");
    assert.deepEqual(Object.entries(await hits(page)), [
      ["b", ["😀 [fox], 😀😀 [fox]"]],
      ["a", ["[Foxes] run in the garden at night"]],
    ]);
    await sees(/^2 documents$/, page.getByRole("status"));

    await enter("Language", "klingon");
    await sees("klingon", role("alert"));
    await enter("Language", "none");
    assert.deepEqual(Object.keys(await hits(page)), ["b"]);
    await field("Language").fill("");
    await field("In").selectOption("cast");
    await press("Search");
    assert.deepEqual(await hits(page), { fox: ["[0].name A dog and a [fox]"] });

    await field("In").selectOption("body (index)");
    await enter("Filter", "d.year < 1985 or d.year > 1995");
    assert.deepEqual(Object.keys(await hits(page)), ["a"]);
    await page.getByText("Lambdas").click();
    await sees('lambda d: search.bm25(d.get("body"), "fox", "english")');
    await follow("Open as a query");
    await sees("1–1");
    await role("cell", "Garden").waitFor();
  }));

test("a long text has a short excerpt, and words, names and texts stay text", () =>
  withPage(async ({ page, open, field, enter, showsAsText, sees }) => {
    const name = '<b>"a.b\\\u202e';
    const notes = await create([
      {
        _id: "long",
        text: `${"😀 before ".repeat(20_000)}a needle\nhere ${"after ".repeat(20_000)}`,
      },
      { _id: "<img src=x>", [name]: "<script>alert(1)</script> \u202e<b>needle</b>" },
      ...Array.from({ length: 30 }, (_, n) => ({ n, text: "filler" })),
    ]);
    await open(server, `db/${notes.name}/search`);
    await enter("Words", 'needle ") \\ \u202e');
    await showsAsText("<img src=x>", "<script>alert(1)</script>");
    const [excerpt] = (await hits(page)).long;
    assert.match(excerpt, /^text … (😀 )?(before 😀 )+before a \[needle\] here( after)+ …$/u);
    assert.ok([...excerpt].length < 260);

    await field("In").selectOption(JSON.stringify(name));
    await enter("Words", "need*");
    assert.deepEqual(await hits(page), {
      "<img src=x>": ["<script>alert(1)</script> \\u202e<b>[needle]</b>"],
    });

    await field("In").selectOption("text");
    await enter("Words", "filler");
    await sees("The best 20 documents");
    assert.equal(Object.keys(await hits(page)).length, 20);
  }));

test("a document that is too large for excerpts is listed, and the others keep theirs", () =>
  withPage(async ({ page, open, enter }) => {
    const notes = await create([
      { _id: "large", text: "fox", list: Array(300_000).fill("") },
      { _id: "vector", text: "fox", list: Array(100_000).fill(0.5) },
    ]);
    await open(server, `db/${notes.name}/search`);
    await enter("Words", "fox");
    assert.deepEqual(await hits(page), { large: [], vector: ["text [fox]"] });
  }));

test("search indexes are created in the dialog, and listed with their kinds", () =>
  withPage(async ({ page, open, role, field, follow, press, enter, closed }) => {
    await open(server, `db/${(await create(NOTES)).name}/indexes`);
    const kinds = [
      ["lambda n: [n.title, n.get('body')]", "text", "Language", "en", "text, english"],
      ["title", "text", "Language", "", "text, no stemming"],
      ["v", "vector", "Dimensions", "384", "vector, 384 dimensions"],
      ["v", "signs", "Dimensions", "8", "signs, 8 dimensions"],
      ["year", "values", "Name", "", "values"],
    ];
    for (const [fields, kind, label, value, shown] of kinds) {
      await press("New index");
      await field("Fields").fill(fields);
      // A search index is not unique, also if the box was ticked before.
      await field("No two documents may have the same value").check();
      await field("Kind").selectOption(kind);
      await enter(label, value);
      await closed();
      await role("cell", shown).waitFor();
    }

    await follow("Search");
    await enter("Words", "dog");
    assert.deepEqual(await hits(page), { fox: ["[0] [Dogs]"] });
  }));
