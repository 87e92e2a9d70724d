// A server without TLS and users: the examples of docs/http.md, and the console under a host name.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { format } from "node:util";
import { PLAIN_HOST, stopAll, withPage } from "./browser.js";
import { ROOT, shell, startDevServer } from "./programs.js";

const AsyncFunction = (async () => {}).constructor;

let server;
before(async () => (server = await startDevServer("--shards", "4", "--http-hosts", PLAIN_HOST)));
after(stopAll);

test("the examples of docs/http.md print what the page says", async () => {
  const manual = readFileSync(join(ROOT, "docs/http.md"), "utf8").replaceAll(
    "localhost:50050",
    server.address,
  );
  const blocks = [...manual.matchAll(/^```(console|js)\n(.*?)^```/gms)];
  assert.equal(new Set(blocks.map(([, language]) => language)).size, 2);
  for (const [, language, code] of blocks)
    await (language === "js" ? runScript(code) : runCommands(code));
});

test("the console writes from a page that is no secure context, and keeps its theme", () =>
  withPage(async ({ page, sees, press, enter }) => {
    await page.goto(server.origin.replace("127.0.0.1", PLAIN_HOST));
    assert.equal(await page.evaluate(() => isSecureContext), false);
    await press("New database");
    await enter("Name", "plain");
    await sees("No documents yet");

    const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
    const light = await background();
    await press("Switch the theme");
    await page.reload();
    assert.notEqual(await background(), light);
  }));

/** `...` matches anything. On a line of its own it also matches no line. */
async function runCommands(block) {
  for (const example of block.split(/^\$ /m).slice(1)) {
    const [, command, expected] = /^(.*?)(?<!\\)\n(.*)$/s.exec(example);
    const parts = expected
      .trim()
      .split(/^\.\.\.\n|\.\.\./m)
      .map((part) => part.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"));
    const output = (await shell(command)).replaceAll("\r\n", "\n").trim();
    assert.match(
      output,
      new RegExp(`^${parts.join(".*")}$`, "s"),
      `$ ${command}\n${output}\nThe page says:\n${expected}`,
    );
  }
}

async function runScript(code) {
  const printed = [];
  await new AsyncFunction("console", code)({ log: (...values) => printed.push(format(...values)) });
  assert.deepEqual(
    printed,
    Array.from(code.matchAll(/console\.log\(.*\); \/\/ (.*)/g), ([, expected]) => expected),
  );
}
