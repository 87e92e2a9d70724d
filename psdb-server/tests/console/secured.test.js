// The console of a node in a cluster of real processes, with TLS and users.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { stopAll, withPage } from "./browser.js";
import { createDatabase, request } from "./client.js";
import { everydayTests } from "./everyday.js";
import { PASSWORD, startConsole, startSecuredCluster } from "./programs.js";

const server = {};
before(async () => {
  Object.assign(server, await startSecuredCluster());
  server.token = JSON.parse(
    await request(server, "POST", "login", { user: "admin", password: PASSWORD }),
  ).token;
});
after(stopAll);

everydayTests(server);

test("a reader logs in, and sees no other database and no control that writes", () =>
  withPage(async ({ page, role, sees, follow, press, logIn }) => {
    const { name } = await createDatabase(server);
    await createDatabase(server, "", "private");
    await request(server, "PUT", "users/reader", { password: PASSWORD, rights: [`read:${name}`] });

    await page.goto(`${server.origin}/#/db/${name}?doc=alien`);
    await logIn("reader", "a wrong password");
    await role("alert").waitFor();
    await logIn("reader");
    await sees("Version 1");

    const views = {
      "?doc=alien": "Version 1",
      "/indexes": "No indexes yet",
      "/manage?new=1": "1–32",
      "/plan?filter=d.year==1": "Ask an administrator",
    };
    const forbidden = page
      .locator("a, button")
      .filter({ hasText: /^(New|Import|Insert|Edit|Delete|Clear|Create|Manage|Cluster|private)/ });
    for (const [place, text] of Object.entries(views)) {
      await page.goto(`${server.origin}/#/db/${name}${place}`);
      await sees(text);
      assert.deepEqual(await forbidden.allTextContents(), []);
    }

    await follow("Databases");
    await sees("1 database ·");
    assert.deepEqual(await forbidden.allTextContents(), []);
    await page.goto(`${server.origin}/#/cluster`);
    await sees("You may not see this");
    await press("Log out");
    await sees("Log in to PSDB");
  }));

test("a reader follows and sees history without undo, and continues after a new login", () =>
  withPage(async ({ page, role, sees, follow, press, enter, logIn }) => {
    const { name, send } = await createDatabase(server, "");
    await request(server, "PUT", `users/${name}`, { password: PASSWORD, rights: ["read"] });
    const { token } = JSON.parse(
      await request(server, "POST", `users/${name}/tokens`, {
        name: "short",
        lifetime_seconds: 600,
      }),
    );
    await page.goto(`${server.origin}/#/db/${name}?live=1`);
    await press("Use a token");
    await enter("Token", token);
    await sees("Ask an administrator to switch it on");
    await send("PUT", "/feed", {});
    await press("Try again");
    await sees("Following");

    await request(server, "DELETE", `users/${name}/tokens/short`);
    await sees("Connecting again");
    await sees("Your login has ended");
    await send("POST", "/documents", { _id: "meanwhile" });
    await logIn(name);
    await follow("Inserted meanwhile");
    await sees("Version 1");
    assert.equal(await role("button", "Undo…").count(), 0);

    await press("Close");
    await press("Log out");
    await sees("Log in to PSDB");
    assert.doesNotMatch(await page.locator("body").textContent(), /meanwhile|Following/);
  }));

test("an edit survives the end of its login", () =>
  withPage(async ({ page, field, sees, press, enter, logIn }) => {
    const films = await createDatabase(server);
    const { token } = JSON.parse(
      await request(server, "POST", "users/admin/tokens", { name: "short", lifetime_seconds: 600 }),
    );
    await page.goto(`${server.origin}/#/db/${films.name}?doc=alien`);
    await press("Use a token");
    await enter("Token", token);
    await press("Edit");
    await field("Your version").fill('{"_id": "alien", "title": "Kept"}');

    // The login ends while the write is on its way.
    await page.route(
      "**/documents/alien",
      (route) => request(server, "DELETE", "users/admin/tokens/short").then(() => route.continue()),
      { times: 1 },
    );
    await Promise.all([page.waitForResponse("**/documents/alien"), press("Save")]);
    await sees("Your login has ended");
    await logIn("admin");
    await sees("Version 2");
    assert.equal((await films.read("alien")).title, "Kept");
  }));

test("the cluster shows leaders, load, slow queries, and a lost worker with advice", () =>
  withPage(async ({ page, open, role, sees }) => {
    const films = await createDatabase(server);
    const local = await startConsole(
      "--masters",
      server.workers[0].address,
      "--ca",
      server.authority,
      "--user",
      "admin",
    );

    for (const source of [local, server]) {
      await open(source, "cluster");
      await sees("leader", role("region", "m1"));
      await role("img", /^Shard \d, leader/)
        .nth(3)
        .waitFor();
      assert.equal(await role("img", /^Shard/).count(), 12);
      assert.equal(await role("button", /^Kill/).count(), 0);

      await sees("0 /s", role("region", "Reads"));
      await films.read("alien");
      await films.send("POST", "/query", {
        filter: "lambda d: sum(n for n in range(3000)) == d.year",
      });
      await sees(/≤ [\d.]+ .?s/, role("region", "Reads"));
      await sees("range(3000)", role("table", "Slow queries"));
    }

    server.workers[2].child.kill("SIGKILL");
    await sees(/suspect|dead/, role("region", "w3"));
    const problem = role("region", "Problems")
      .locator(page.locator(".notice", { hasText: "w3" }))
      .first();
    assert.match(await problem.locator("p").innerText(), /\w+ \w+/);
  }));

for (const reloads of [false, true]) {
  test(`the next user of a tab finds nothing of the last${reloads ? ", after a reload" : ""}`, () =>
    withPage(async ({ page, field, sees, press, logIn }) => {
      const { name } = await createDatabase(server);
      await request(server, "PUT", `users/${name}`, { password: PASSWORD, rights: ["read"] });
      await page.goto(`${server.origin}/#/db/${name}?doc=alien`);
      await logIn("admin");
      await press("Edit");
      await field("Your version").fill('{"_id": "alien", "title": "Private"}');

      await page.evaluate(() => {
        sessionStorage.removeItem("psdb.token");
        document.querySelector("dialog form").requestSubmit();
      });
      await sees("Your login has ended");
      if (reloads) await page.reload();
      await logIn(name);
      await sees("Version 1");
      assert.equal(await page.locator(".toasts").textContent(), "");
      assert.doesNotMatch(await page.evaluate(() => JSON.stringify(sessionStorage)), /Private/);

      await press("Close");
      await press("Log out");
      await sees("Log in to PSDB");
      assert.equal(page.url(), `${server.origin}/#/`);
    }));
}
