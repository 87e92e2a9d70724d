// The JSON editor, the deletion of selected rows, and the preview of a file that is cut.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { stopAll, withPage } from "./browser.js";
import { createDatabase, numbered } from "./client.js";
import { startConsole } from "./programs.js";

const server = {};
before(async () => Object.assign(server, await startConsole()));
after(stopAll);

test("the editor colours its text, marks an error while typing, and keeps undo", () =>
  withPage(async ({ page, open, field, sees, press }) => {
    await open(server, `db/${(await createDatabase(server, "")).name}?new=1`);
    const input = field("Document");
    const lines = page.locator(".json-input .copy > div");
    const agrees = async () =>
      assert.equal((await lines.allTextContents()).join("\n"), await input.inputValue());

    await input.pressSequentially('"a": "<b>",\n"b": oops');
    await sees("Expected a value at line 3, column 8");
    assert.equal(await page.locator("mark").textContent(), "oops");
    assert.equal(await lines.locator(".string").textContent(), '"<b>"');
    assert.equal(await input.getAttribute("aria-invalid"), "true");
    await agrees();
    await press("Go to the error");
    assert.equal(await input.evaluate((it) => it.value.slice(it.selectionStart)), "oops\n}");

    while ((await input.inputValue()) !== "{\n  \n}") {
      await input.press("Control+z");
      await agrees();
    }
    await page.locator("mark").waitFor({ state: "detached" });

    // Both layers break long lines at the same places.
    await input.fill(
      `{"a": "${"word, 日本語 😀 ".repeat(300)}",\n\n\t"b": [${"1.5,".repeat(300)}1]}`,
    );
    const heights = await input.evaluate((it) => {
      it.style.height = "0";
      return [it.scrollHeight, it.previousSibling.offsetHeight];
    });
    assert.equal(heights[0], heights[1]);

    await input.fill(`{"a": "${"long ".repeat(30_000)}",\n}`);
    await sees("has no colours");
    await sees("at line 2, column 1");
    assert.equal(await lines.count(), 0);
  }));

test("selected rows are deleted in the version seen, and the others are reported", () =>
  withPage(async ({ page, open, role, sees, press }) => {
    const odd = ["..", "a b+&é"].map((_id) => JSON.stringify({ _id })).join("\n");
    const database = await createDatabase(server, `${odd}\n${numbered(6)}`);
    await open(server, `db/${database.name}`);
    await role("checkbox", "Select all on this page").check();
    await role("checkbox", "Select n00005").uncheck();
    await sees("7 selected");
    await press("Delete…");

    await database.send("PATCH", "/documents/n00000", { n: -1 });
    await database.send("DELETE", "/documents/n00001");
    await database.send("DELETE", "/documents/n00002");
    await database.send("POST", "/documents", { _id: "n00002" });
    await page.route(/id=n00003/, (route) => route.fetch().then(() => route.abort()), { times: 1 });
    await press("Delete");
    await sees("Deleted 2 of 7 documents");
    for (const row of [/0 .*changed/, /1 .*gone/, /2 .*changed/, /3 .*may have/, /4 .*not tried/])
      await role("row", row).waitFor();

    await press("Try the rest again");
    await sees("Deleted 4 of 7 documents");
    await press("Done");
    await sees("1–3");
    assert.equal(await page.locator(":checked").count(), 0);
    assert.equal(await database.count(), 3);
  }));

test("the preview of a large valid file ends after a whole row", () =>
  withPage(async ({ page, open, sees, press, closed }) => {
    const lines = "a line of 😀 and é\n".repeat(200);
    const rows = (row) => Array.from({ length: 400 }, (_, n) => row(n)).join("");
    const csv = `_id,text\r\n${rows((n) => `r${n},"${lines}""said"",\n${lines}"\r\n`)}`;
    const files = {
      "quoted.csv": Buffer.from(csv),
      "little.csv": Buffer.from(`\ufeff${csv}`, "utf16le"),
      "big.csv": Buffer.from(`\ufeff${csv}`, "utf16le").swap16(),
      "inches.tsv": Buffer.from(`a\tb\n0\t5" disk\n${rows((n) => `${n}\t"${lines}"\n`)}`),
      "indented.ndjson": Buffer.from(
        rows((n) => `${JSON.stringify({ n, a: Array(300).fill({ n }) }, null, 1)}\n`),
      ),
    };

    await open(server, `db/${(await createDatabase(server, "")).name}`);
    for (const [name, buffer] of Object.entries(files)) {
      const [chooser] = await Promise.all([page.waitForEvent("filechooser"), press("Import")]);
      await chooser.setFiles({ name, mimeType: "text/plain", buffer });
      await sees(/A preview of the first \d{2,3} documents/);
      assert.doesNotMatch(await page.locator("dialog").innerText(), /closed|cannot|Line|few/, name);
      await press("Cancel");
      await closed();
    }
  }));
