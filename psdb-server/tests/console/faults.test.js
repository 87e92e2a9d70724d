// The console of a dev cluster: faults, and how the cluster heals.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { stopAll, withPage } from "./browser.js";
import { startConsole } from "./programs.js";

let server;
before(async () => (server = await startConsole("dev", "--shards", "4")));
after(stopAll);

test("a killed worker loses its leaders and comes back, and polls leave the focus alone", () =>
  withPage(async ({ page, open, role, sees, press }) => {
    await open(server, "cluster");
    await sees("Healthy");
    const name = await role("region")
      .filter({ has: page.getByTitle("Shard 0, leader") })
      .getAttribute("aria-label");
    await press(`Kill ${name}`);
    await sees("killed", role("region", name));
    await sees(name, role("region", "Problems"));
    await role("region").filter({ hasNotText: name }).getByTitle("Shard 0, leader").waitFor();

    await page.keyboard.press("Enter");
    await sees("alive", role("region", name));
    await sees("Healthy");
  }));

test("restart and heal work without a majority of the masters", () =>
  withPage(async ({ page, open, role, sees, press }) => {
    await open(server, "cluster");
    await press("Kill master-1");
    await press("Cut off master-2");
    await sees(/^cut off$/, role("region", "master-2"));
    await sees("does not report its status");
    await page.reload();
    await press("Restart master-1");
    await press("Heal the network");
    await sees("Healthy");
  }));

test("a hidden tab does not poll", () =>
  withPage(async ({ page, open, sees }) => {
    await page.clock.install();
    await open(server, "cluster");
    await sees("3 masters");

    // A headless browser never hides a tab.
    const setHidden = (value) =>
      page.evaluate((value) => {
        Object.defineProperty(document, "hidden", { value, configurable: true });
        document.dispatchEvent(new Event("visibilitychange"));
      }, value);
    await setHidden(true);
    const requests = await page.evaluateHandle(() => {
      const paths = [];
      const original = fetch;
      window.fetch = (path, options) => paths.push(path) && original(path, options);
      return paths;
    });

    await page.clock.runFor(20_000);
    assert.deepEqual(await requests.jsonValue(), []);
    await setHidden(false);
    assert.ok((await requests.jsonValue()).includes("v1/cluster/faults"));
  }));
