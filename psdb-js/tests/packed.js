// Runs the compiled example of the README with the installed package, in Node.js and in Chromium.
// It has to print what its comments say. scripts/check-release passes the folder with both.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { stopAll, withPage } from "../../psdb-server/tests/console/browser.js";
import { shell, startDevServer } from "../../psdb-server/tests/console/programs.js";

const folder = process.argv[2];
const source = readFileSync(join(folder, "example.mjs"), "utf8");
const expected = Array.from(source.matchAll(/console\.log.*\/\/ (.*)/g), (found) => found[1]);
assert.ok(expected.length);

async function withNewNode(...options) {
  const { origin } = await startDevServer(...options);
  writeFileSync(join(folder, "run.mjs"), source.replace("http://localhost:50050", origin));
}

await withNewNode();
const printed = await shell(`node '${folder}/run.mjs'`);
assert.deepEqual(printed.trim().split("\n"), expected);

const imports = JSON.stringify({ imports: { psdb: "/node_modules/psdb/src/index.js" } });
const page = `<link rel=icon href=data:,><script type=importmap>${imports}</script>`;
const site = createServer(({ url }, answer) => {
  answer.setHeader("Content-Type", url === "/" ? "text/html" : "text/javascript");
  answer.end(url === "/" ? page : readFileSync(join(folder, url)));
}).listen(0, "127.0.0.1");
await once(site, "listening");
const origin = `http://127.0.0.1:${site.address().port}`;

await withNewNode("--http-origins", origin);
await withPage(async ({ page }) => {
  const logged = [];
  page.on("console", (message) => message.type() === "log" && logged.push(message.text()));
  await page.goto(origin);
  await page.evaluate('import("/run.mjs")');
  assert.deepEqual(logged, expected);
});
await stopAll();
site.close();
console.log(`Node.js and Chromium print: ${expected.join(" | ")}`);
