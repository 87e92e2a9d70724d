// The views of constraints and of users, and the console behind a proxy.

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import { after, before, test } from "node:test";
import { PLAIN_HOST, stopAll, withPage } from "./browser.js";
import { createDatabase, request } from "./client.js";
import { PASSWORD, startDevServer } from "./programs.js";

const SMALL = ["--masters", "1", "--workers", "1", "--replicas", "1", "--shards", "2"];

let server;
before(async () => (server = await startDevServer(...SMALL)));
after(stopAll);

test("constraints are added, listed and dropped, and a refusal stays in its dialog", () =>
  withPage(async ({ page, open, role, field, sees, press, enter, closed }) => {
    const films = await createDatabase(server);
    await open(server, `db/${films.name}/constraints`);
    await press("New unique index");
    await enter("Fields", "director");
    await sees("Kurosawa", role("alert"));
    await enter("Only among documents with", "d.year > 2010");
    await role("row", /^director director lambda d: d.year > 2010 ready/).waitFor();

    await press("New rule");
    await field("Name").fill("..");
    await enter("Condition", "d.year > 1950");
    await sees("casablanca", role("alert"));
    await enter("Condition", "d.year > 1900");
    await closed();
    await assert.rejects(films.send("POST", "/documents", { year: 1 }), /RULE_VIOLATED/);

    await press("Set an expiry");
    await field("Age").fill("2");
    await field("Unit of age").selectOption("hours");
    await enter("Field", "_updated_at");
    await sees("2 hours after its time");

    for (const name of ["director", "..", "the expiry"]) {
      await press(`Drop ${name}`);
      await press("Drop");
      await closed();
      await role("button", `Drop ${name}`).waitFor({ state: "detached" });
    }
    assert.equal(await page.locator("table").count(), 0);
  }));

test("the first user has to administer, and then the console asks for a login", () =>
  withPage(async ({ open, role, field, sees, press, enter, logIn }) => {
    const fresh = await startDevServer(...SMALL);
    await open(fresh, "users");
    await press("New user");
    await field("Name").fill("ada");
    await field("Password").fill(PASSWORD);
    await enter("Password again", PASSWORD);
    await sees("user require off");

    await role("combobox").selectOption("cluster");
    await enter("Password again", PASSWORD);
    await role("button", "Log in").waitFor();
    await assert.rejects(request(fresh, "GET", "databases"), /401/);
    await logIn("ada");
    await sees("1 user");
  }));

test("a user gets a password, permissions and a token, and loses them again", () =>
  withPage(async ({ page, open, role, field, sees, press, enter, closed }) => {
    const films = await createDatabase(server);
    await request(server, "POST", "require_users", { required: false });
    await open(server, "users");
    await press("New user");
    await field("Name").fill("ada");
    await field("Password").fill(PASSWORD);
    await enter("Password again", "something else");
    await sees("The two passwords differ");
    await enter("Password again", PASSWORD);
    await press("Grant…");
    await enter("Database", films.name);
    await sees(`read:${films.name}`);

    await press("Set password…");
    await field("Password").fill("another password");
    await enter("Password again", "another password");
    await sees("Password set");
    await request(server, "POST", "login", { user: "ada", password: "another password" });

    await press("New token…");
    await enter("Name", "nightly");
    const ada = { ...server, token: await field("Token").inputValue() };
    await press("Copy");
    await sees("Copied");
    await press("Done");
    const kept = await page.evaluate(() =>
      JSON.stringify([document.body.textContent, location.href, sessionStorage, localStorage]),
    );
    assert.ok(!kept.includes(ada.token));

    await withPage(async (reader) => {
      await reader.open(ada, `db/${films.name}`);
      await reader.sees("Alien");
      assert.equal(await reader.page.locator("table input, [href='#/users']").count(), 0);
      await reader.follow("Constraints");
      await reader.sees("Check rules");
      assert.equal(await reader.page.locator("main button").count(), 0);
      await reader.open(ada, "users");
      await reader.sees("You may not see this");
    });

    for (const [action, status] of [
      [`Revoke read:${films.name}`, /403/],
      ["Revoke the token nightly", /401/],
    ]) {
      await press(action);
      await press("Revoke");
      await closed();
      await assert.rejects(request(ada, "GET", `databases/${films.name}`), status);
    }
    await press("Delete…");
    await press("Delete");
    await role("heading", "No users yet").waitFor();
  }));

test("the console works under a prefix, and names the option that a proxy needs", (context) =>
  withPage(async ({ page, sees, press, drop }) => {
    const { name } = await createDatabase(server);
    let replacedHost;
    const proxy = http.createServer((asked, response) => {
      if (!asked.url.startsWith("/psdb/")) return response.writeHead(404).end();
      const path = asked.url.slice("/psdb".length);
      const headers = { ...asked.headers };
      if (replacedHost) headers.host = replacedHost;
      const options = { method: asked.method, headers, agent: false };
      const onward = http.request(server.origin + path, options, (answer) =>
        answer.pipe(response.writeHead(answer.statusCode, answer.headers)),
      );
      return asked.pipe(onward).on("error", () => response.destroy());
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    context.after(() => proxy.close().closeAllConnections());
    const origin = `http://127.0.0.1:${proxy.address().port}`;

    await page.goto(`${origin}/psdb/#/db/${name}`);
    await sees("Alien");
    await page.locator(".brand img").evaluate((it) => it.decode());

    replacedHost = server.address;
    await press("Run");
    await sees(`--http-origins ${origin}`);
    await drop("a.csv", "a\n1\n");
    await sees(`--http-origins ${origin}`, page.locator("dialog"));

    replacedHost = PLAIN_HOST;
    await page.reload();
    await sees(new RegExp(`--http-hosts.*${PLAIN_HOST}`));
  }));
