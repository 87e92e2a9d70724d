// The feed in the browser: its settings, live lists, history, undo, and an EventSource.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { stopAll, withPage } from "./browser.js";
import { createDatabase, numbered, request } from "./client.js";
import { HOSTILE, HTML } from "./everyday.js";
import { startDevServer } from "./programs.js";
import { startRelay } from "./relay.js";

let server;
before(async () => (server = await startDevServer("--shards", "4")));
after(stopAll);

async function createWithFeed(content = "") {
  const database = await createDatabase(server, content);
  await database.send("PUT", "/feed", {});
  return {
    ...database,
    insert: (document) => database.send("POST", "/documents", document),
    update: (id, patch) => database.send("POST", "/update", { id, patch }),
  };
}

test("a feed that is off is explained, and is switched on and off with its retention", () =>
  withPage(async ({ open, role, field, sees, follow, press, enter }) => {
    const { name, send } = await createDatabase(server, "");
    const feed = async () => JSON.parse(await send("GET", "/feed")).feed;
    await open(server, `db/${name}?history=a`);
    await sees("The feed of this database is off");
    await press("Close");
    await role("switch", "Live").click();
    await press("Switch on…");
    await field("Unit of age").selectOption("hours");
    await enter("Age", "0");
    await role("alert").waitFor();
    await enter("Age", "1.5");
    await sees("Following");
    await send("POST", "/documents", { _id: "a" });

    await follow("Manage");
    await sees("It has 1 change (");
    await press("Retention…");
    await enter("Size", "0.25");
    await sees("keeps 90 minutes or 256 MiB");
    const { max_age_millis, max_bytes } = await feed();
    assert.deepEqual([max_age_millis, max_bytes], [5_400_000, 2 ** 28]);
    await press("Switch off…");
    await press("Switch off");
    await role("button", "Switch on…").waitFor();
    assert.ok(!(await feed()));

    await send("PUT", "/feed", {});
    await follow("Documents");
    await sees("Following");
    await send("DELETE", "/feed");
    await sees("The feed of this database is off");
  }));

test("a live list follows its query, and keeps the scrolling, the focus and an editor", () =>
  withPage(async ({ page, open, role, field, sees, press, enter }) => {
    const { name, insert, update } = await createWithFeed(numbered(40));
    const rows = page.locator(".document-link");
    await open(server, `db/${name}?sort=d.n&live=1`);
    await enter("Filter", "d.n >");
    await page.locator("[aria-invalid]").waitFor();
    await enter("Filter", "d.n > 0");
    await sees("Following");
    await sees("1–39");
    await role("link", "n00039").focus();
    await page.locator(".results").evaluate((it) => it.scrollTo(0, 200));

    await insert({ _id: "other", n: -1 });
    await update("n00001", { n: 0 });
    await sees("1–38");
    await insert({ _id: "new", n: 2.5 });
    await sees("1–39");
    await sees("Inserted new");
    assert.deepEqual((await rows.allTextContents()).slice(0, 3), ["n00002", "new", "n00003"]);
    assert.doesNotMatch(await role("region", "Latest changes").textContent(), /other/);
    assert.equal(await page.locator(".results").evaluate((it) => it.scrollTop), 200);

    await page.keyboard.press("Enter");
    await press("Edit");
    await page.keyboard.type('"mi');
    await update("n00039", { n: 12345 });
    await sees("12345");
    await page.keyboard.type('ne": 1, ');
    assert.match(await field("Your version").inputValue(), /"mine": 1, "_id": "n00039",\s+"n": 39/);
  }));

test("a live list resumes by token, survives a gap, and ends when nothing shows it", (context) =>
  withPage(async ({ page, open, role, sees, follow }) => {
    const relay = await startRelay(context, server);
    const { name, send, insert } = await createWithFeed();
    const setHidden = (value) =>
      page.evaluate((value) => {
        Object.defineProperty(document, "hidden", { value, configurable: true });
        document.dispatchEvent(new Event("visibilitychange"));
      }, value);
    await open(relay, `db/${name}?live=1`);
    await sees("Following");

    await relay.interrupt(async () => {
      await sees("Connecting again");
      await insert({ _id: "cut" });
    });
    await sees("Inserted cut");

    await setHidden(true);
    await relay.feedsEnded();
    await insert({ _id: "hidden" });
    await setHidden(false);
    await sees("Inserted hidden");
    await sees("1–2");

    await relay.interrupt(async () => {
      await send("DELETE", "/feed");
      await insert({ _id: "gap" });
      await send("PUT", "/feed", {});
    });
    await sees("Changes appear here");
    await sees("1–3");

    await role("switch", "Live").click();
    await relay.feedsEnded();
    await role("switch", "Live").click();
    await sees("Following");
    await follow("Indexes");
    await relay.feedsEnded();
  }));

test("a flood causes few queries and a short list, which ends up current", (context) =>
  withPage(async ({ open, role, sees }) => {
    const relay = await startRelay(context, server);
    const { name, send, insert, update } = await createWithFeed();
    const start = performance.now();
    await open(relay, `db/${name}?live=1&sort=d.n&desc=1`);
    await sees("Following");

    await send("POST", "/import?format=ndjson", Buffer.from(numbered(500)));
    await Promise.all(Array.from({ length: 60 }, (_, n) => insert({ _id: `m${n}`, n: 500 + n })));
    await role("link", "m59").waitFor();
    await role("link", /^Inserted/)
      .nth(4)
      .waitFor();
    assert.equal(await role("region", "Latest changes").getByRole("link").count(), 5);

    await insert({ _id: "large", n: 0, text: "x".repeat(1_100_000) });
    await sees("Too much has changed");
    await update("m0", { n: 12345 });
    await sees("12345");
    await sees("1–50");
    assert.ok(relay.requests("/query").length <= 2 + (performance.now() - start) / 300);
  }));

test("the history of a deleted document shows what changed, and undo shows its plan first", () =>
  withPage(async ({ open, role, sees, follow, press, enter }) => {
    const { name, send, insert, count, read } = await createWithFeed();
    await insert({ _id: "a", same: 1, made: { year: 1979, by: "x" }, gone: null });
    await send("PUT", "/documents/a", { same: 1, made: { year: 1986, by: "x" }, tags: [1] });
    await send("DELETE", "/documents/a");
    await open(server, `db/${name}`);
    await press("History");
    await enter("Id", "a");
    await sees("Version 2");
    assert.deepEqual(await role("article").locator(".badge").allTextContents(), [
      "Deleted",
      "Updated",
      "Inserted",
    ]);
    const texts = (selector) => role("article").nth(1).locator(selector).allTextContents();
    assert.deepEqual(await texts("dt"), ["made.year", "gone", "tags"]);
    assert.deepEqual(await texts("del"), ["1979", "null"]);
    assert.deepEqual(await texts("ins"), ["1986", "[1]"]);

    await follow("Document");
    await sees("There is no such document");
    await follow("History");
    await role("button", "Undo…").first().click();
    await sees("The undo inserts 1 document.");
    assert.equal(await count(), 0);
    await press("Undo");
    await role("article").nth(3).waitFor();
    assert.equal((await read("a")).made.year, 1986);

    await send("POST", "/clear", {});
    await press("Refresh");
    await sees("The whole database was cleared");
    await role("button", "Undo…").first().click();
    await sees(/clear/, role("alert"));
  }));

test("undo covers a whole transaction or one document, and overwrites no later change", () =>
  withPage(async ({ open, role, sees, press }) => {
    const { name, update, count, read } = await createWithFeed();
    const steps = ["a", "b"].map((_id) => ({ insert: { database: name, document: { _id } } }));
    await request(server, "POST", "transaction", { steps });
    await open(server, `db/${name}?history=a`);
    await press("Undo…");
    await role("row", "b Delete").waitFor();

    await update("b", { later: true });
    await press("Undo");
    await sees("1 document cannot be restored");
    await role("row", /^b /).waitFor();
    assert.equal(await role("button", "Undo").count(), 0);
    assert.equal(await count(), 2);

    await role("checkbox", /^Only this document/).check();
    await sees("The undo deletes 1 document.");
    await press("Undo");
    await sees("Change undone");
    assert.equal(await count(), 1);
    assert.equal((await read("b")).later, true);
  }));

test("a long history comes page by page", () =>
  withPage(async ({ open, role, sees, press }) => {
    const { name, update } = await createWithFeed('{"_id": ".."}');
    await Promise.all(Array.from({ length: 52 }, (_, n) => update("..", { n })));
    await open(server, `db/${name}?history=..`);
    await sees("Version 53");
    assert.equal(await role("article").count(), 50);
    await press("2 older changes");
    await role("button", "Newest").waitFor();
    assert.deepEqual(await role("heading", /^Version/).allTextContents(), [
      "Version 3",
      "Version 2",
    ]);
  }));

test("a hostile document stays text in a live list, its history and a plan", () =>
  withPage(async ({ page, open, sees, showsAsText, follow, press }) => {
    const { name, insert } = await createWithFeed();
    await open(server, `db/${name}?live=1`);
    await sees("Following");
    await insert(HOSTILE);
    await showsAsText(HTML, "Inserted <b>");
    await follow("Inserted <b>/?#% x");
    await sees(HTML, page.locator("ins"));
    await sees("9223372036854775808", page.locator("ins"));
    await page.getByText("After", { exact: true }).click();
    await press("Undo…");
    await showsAsText("999,700 more characters", "The undo deletes");
  }));

test("an EventSource reconnects with Last-Event-ID, and gets each event once", (context) =>
  withPage(async ({ page, open }) => {
    const relay = await startRelay(context, server);
    const { name, send, update } = await createWithFeed('{"_id": "a", "n": 0}');
    await open(relay);
    const seen = await page.evaluateHandle((name) => {
      const seen = { events: [], ids: [] };
      const source = new EventSource(`/v1/databases/${name}/changes?live=true`);
      source.onmessage = ({ data, lastEventId }) => {
        seen.ids.push(lastEventId);
        seen.events.push(...JSON.parse(data).events.map((it) => it.kind + (it.after?.n ?? "")));
      };
      source.onerror = () => (seen.lastBeforeCut = seen.ids.at(-1));
      return seen;
    }, name);
    const arrived = (event) =>
      page.waitForFunction(([seen, event]) => seen.events.includes(event), [seen, event]);

    await arrived("ready");
    await update("a", { n: 1 });
    await arrived("change1");
    await relay.interrupt(() => update("a", { n: 2 }));
    await arrived("change2");
    await send("DELETE", "/documents/a");
    await arrived("leave");

    const { events, lastBeforeCut } = await seen.jsonValue();
    assert.deepEqual(events, ["snapshot0", "ready", "change1", "change2", "leave"]);
    assert.deepEqual(
      relay.requests("/changes").map(({ headers }) => headers["last-event-id"]),
      [undefined, lastBeforeCut],
    );
  }));
