// What people do with data in the console. Each kind of server runs all of these tests.

import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { withPage } from "./browser.js";
import { createDatabase, example, numbered } from "./client.js";

export const HTML = "<img src=x onerror=alert(1)><script>alert(2)</script>";
export const HOSTILE = String.raw`{"_id": "<b>/?#% x", "${HTML}": "${HTML}", "2": 9223372036854775808, "1": 1.0,
  "__proto__": {"a": -9223372036854775807}, "c\u0000\"\u202e": "\u001b[31m\r\n\u2066", "big": "${"long text ".repeat(100_000)}"}`;

export function everydayTests(server) {
  test("databases show their sizes and fields, and are cleared and deleted only by name", () =>
    withPage(async ({ open, role, sees, follow, press, enter }) => {
      const films = await createDatabase(server);
      await open(server);
      await role("link", new RegExp(`^${films.name} 32 documents.*director.*KiB`)).click();
      await follow("Fields");
      await role("row", /^minutes integer 93.8%/).waitFor();
      await role("row", /^made.country string 100%/).waitFor();

      await follow("Manage");
      await press("Clear…");
      await enter("Type the name of the database", "other");
      await sees("to confirm");
      assert.equal(await films.count(), 32);
      await enter("Type the name of the database", films.name);
      await sees("No documents yet");

      await follow("Manage");
      await press("Delete…");
      await enter("Type the name of the database", films.name);
      await sees(`Deleted ${films.name}`);
      await assert.rejects(films.count(), /404/);
    }));

  test("results come page by page, as a table or JSON, and a download has all pages", () =>
    withPage(async ({ page, open, role, field, sees, follow, press, enter, download, closed }) => {
      const { name } = await createDatabase(
        server,
        `${numbered(119)}\n{"_id": "z", "n": 119, "f": "=1+1"}`,
      );
      const posts = [];
      page.on("request", (it) => it.method() === "POST" && posts.push(it.postDataJSON()));
      await open(server, `db/${name}`);
      await sees("1–50");
      await press("Next page");
      await sees("n00099");
      await page.keyboard.press("]");
      await sees("101–120");
      assert.ok(await role("button", "Next page").isDisabled());
      await press("Previous page");
      await follow("JSON");
      await sees('"n": 50,');
      assert.deepEqual(
        posts.map((it) => it.page_size),
        [50, 50, 50, 50],
      );

      await follow("Table");
      await follow("n");
      await follow("n ↑");
      await enter("Filter", "d.n >= 20");
      await page.reload();
      await press("Count all");
      await sees("100 matches");

      await press("Download");
      assert.match(await download(), /'=1\+1/);
      await closed();
      await press("Download");
      await field("Format").selectOption("json");
      assert.deepEqual(
        JSON.parse(await download()).map((it) => it.n),
        Array.from({ length: 100 }, (_, n) => 119 - n),
      );
    }));

  test("a lambda has completion, errors at their column, and can skip errors", () =>
    withPage(async ({ page, open, role, field, sees, press, enter }) => {
      await open(server, `db/${(await createDatabase(server)).name}`);
      await sees("Alien");
      await page.keyboard.type("/d.mi");
      await role("option", "minutes integer").waitFor();
      await page.keyboard.press("Tab");
      await page.keyboard.type(">150\n");
      assert.equal(await field("Filter").inputValue(), 'd["minutes"]>150');
      await sees("1–6");
      await enter("Filter", 'd["minutes"] != 90');
      await sees('write d.get("minutes")');
      await role("link", "Skip errors").click();
      await sees("Skipped 2 documents");

      for (const lambda of ['"😀😀" == year', 'lambda x: "😀" < x.title and year']) {
        await enter("Filter", lambda);
        await sees("Unknown name 'year'");
        assert.equal(await page.locator("mark").innerText(), "year");
        assert.equal(
          await field("Filter").evaluate((it) => it.selectionStart),
          lambda.indexOf("year"),
        );
      }

      await field("Filter").fill("");
      await press("Sort and select");
      await enter("Sort by", "d[");
      await field("Sort by").and(page.locator("[aria-invalid]")).waitFor();
      await field("Sort by").fill("");
      await enter("Select", 'd.get("minutes")');
      await role("cell", "null").nth(1).waitFor();
    }));

  test("groups are a chart whose bars lead to their documents", () =>
    withPage(async ({ page, open, role, field, sees, follow, enter, download }) => {
      await open(server, `db/${(await createDatabase(server)).name}/chart`);
      await follow("genres");
      const width = async (name) => (await role("link", name).locator(".bar").boundingBox()).width;
      assert.ok(Math.abs((await width("thriller 7")) / (await width("drama 17")) - 7 / 17) < 0.01);
      assert.deepEqual(JSON.parse(await download())[0], { group: "drama", count: 17 });
      await follow("drama 17");
      await sees("1–17");

      await page.goBack();
      await field("Measure").selectOption("max");
      await enter("Of", "minutes");
      await field("Of").and(page.locator("[aria-invalid]")).waitFor();
      await enter("Of", "d.minutes");
      await role("link", "drama 207").waitFor();
    }));

  test("a plan is a picture, and its button creates the advised index", () =>
    withPage(async ({ page, open, role, sees, follow, press, enter }) => {
      await open(server, `db/${(await createDatabase(server)).name}/plan`);
      await enter("Filter", 'd.director == "Akira Kurosawa"');
      await press("Run and measure");
      await sees("32 read, 4 results", role("figure", "Plan"));
      await press("Create the index");
      await sees("director", page.locator('[data-step="index"]'));

      await follow("Indexes");
      await press("Drop director");
      await press("Drop");
      await sees("No indexes yet");
      await press("New index");
      await enter("Fields", 'year, "a,b"');
      await role("row", /^year,"a,b"/).waitFor();
    }));

  test("an edit shows a conflict with a change or a deletion, and keeps its text", () =>
    withPage(async ({ open, role, field, sees, press }) => {
      const films = await createDatabase(server);
      const mine = '{"_id": "alien", "title": "Mine"}';
      await open(server, `db/${films.name}?doc=alien`);
      await press("Edit");
      await field("Your version").fill(mine);
      await films.send("PATCH", "/documents/alien", { title: "Theirs" });
      await press("Save");
      await sees('"Theirs"', role("region", "Their version"));
      assert.equal((await films.read("alien")).title, "Theirs");
      await press("Replace theirs");
      await sees("Version 3");
      assert.equal((await films.read("alien")).title, "Mine");

      await press("Edit");
      await films.send("DELETE", "/documents/alien");
      await press("Save");
      await sees("was deleted while");
      await press("Insert again");
      await sees("Version 1");
      assert.equal((await films.read("alien")).title, "Mine");
    }));

  test("a dropped file has a preview of its types, progress, and its failures", () =>
    withPage(async ({ page, open, role, sees, press, drop }) => {
      await open(server);
      await drop("flights.csv.gz", gzipSync(example("flights.csv")));
      await press("Create");
      await role("row", "delay integer 240").waitFor();
      await sees("No documents yet");

      // The import may be faster than a look at the page.
      const shown = await page.evaluateHandle(() => {
        const texts = [];
        new MutationObserver(() =>
          texts.push(document.querySelector("progress + p")?.textContent),
        ).observe(document.body, { childList: true, subtree: true });
        return texts;
      });
      await press("Import");
      await sees("Imported 250 documents");
      assert.match((await shown.jsonValue()).join(), /KiB of .* sent/);
      await press("Done");
      await sees("f001");

      await drop("more.csv", "_id,delay\nnew,1\nf001,2\n");
      await sees("2 documents can be imported");
      await press("Import");
      await sees("1 inserted, 1 failed");
      await sees("Line 3:");
    }));

  test("HTML, control characters, 2^63 and 1 MB stay text in every view, and survive an edit", () =>
    withPage(async ({ page, open, role, field, showsAsText, follow, press }) => {
      const hostile = await createDatabase(server, HOSTILE);
      const stored = async () =>
        (await hostile.send("GET", `/documents/${encodeURIComponent("<b>/?#% x")}`)).split(
          '"_version"',
        )[0];
      const before = await stored();

      await open(server, `db/${hostile.name}`);
      await showsAsText(HTML, "9223372036854775808", /^1\.0$/, String.raw`\u001b[31m\r\n\u2066`);
      await follow("Fields");
      await showsAsText("__proto__.a", "-9223372036854775807");
      await follow(HTML);
      await showsAsText("1 group", HTML);
      await follow(`${HTML} 1`);
      await field("Filter").fill("d.c");
      await role("option", /u202e/).click();
      await page.keyboard.press("Enter");
      await follow("JSON");
      await showsAsText("999,700 more characters");

      await follow("<b>/?#% x");
      await press("Edit");
      await page.keyboard.insertText('"new": true, ');
      await page.keyboard.press("Control+Enter");
      await showsAsText("Version 2");
      assert.ok(
        (await stored()) === before.replace('x", ', 'x", "new": true, '),
        "only the new field differs",
      );
    }));
}
