// Values of an encrypted database stay out of what a browser saves.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { stopAll, withPage } from "./browser.js";
import { createDatabase } from "./client.js";
import { shell, startConsole } from "./programs.js";

after(stopAll);

test("no address and no storage has a query, an id or a draft", () =>
  withPage(async ({ page, open, role, field, sees, press, follow, enter }) => {
    await shell("echo 'a long passphrase' > key");
    const server = await startConsole("--data-dir", "data", "--encryption-key-file", "key");
    const documents = '{"_id": "private-id", "a": "private-value"}\n{"_id": "other"}';
    const { name } = await createDatabase(server, documents);
    const addresses = [];
    page.on("framenavigated", (frame) => addresses.push(frame.url()));

    await open(server, `db/${name}`);
    await sees("other");
    await enter("Filter", 'd.get("a") == "private-value"');
    await page.getByText("other", { exact: true }).waitFor({ state: "detached" });
    await follow("Fields");
    await page.goBack();
    assert.equal(await field("Filter").inputValue(), 'd.get("a") == "private-value"');

    await follow("private-id");
    await press("Edit");
    await role("textbox").fill('{"a": "private-draft"}');
    const stored = await page.evaluate(() => {
      dispatchEvent(new Event("pagehide"));
      return JSON.stringify([sessionStorage, localStorage, history.state]);
    });
    assert.doesNotMatch(`${stored} ${addresses}`, /private/);
  }));
