// Proves that the API, the console and the client work behind nginx, also while nodes are killed.

import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { copyFileSync, mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { createServer } from "node:https";
import { join } from "node:path";
import { after, test } from "node:test";
import { getCACertificates, setDefaultCACertificates } from "node:tls";
import { stopAll, withPage } from "../../psdb-server/tests/console/browser.js";
import { request } from "../../psdb-server/tests/console/client.js";
import {
  PASSWORD,
  ROOT,
  run,
  scratch,
  start,
  startDevServer,
  startSecuredCluster,
} from "../../psdb-server/tests/console/programs.js";
import { connect } from "../src/index.js";
import { freeAddress, startNginx, stopProxies } from "./proxy.js";

after(stopAll);
after(stopProxies);

const node = await startDevServer("--masters", "1", "--workers", "1", "--shards", "2");
const origin = await startNginx([node.address]);

for (const [name, prefix] of [
  ["root", ""],
  ["prefixed", "/psdb"],
]) {
  const base = `${origin}${prefix}/v1/databases/${name}`;

  test(`${name}: any id has a location that leads to its document`, async () => {
    assert.equal((await fetch(base, { method: "PUT" })).status, 201);
    for (const _id of ["a/b c?", "..", "ü%2F"]) {
      const headers = { "Content-Type": "application/json" };
      const body = JSON.stringify({ _id });
      const made = await fetch(`${base}/documents`, { method: "POST", headers, body });
      const location = new URL(made.headers.get("Location"), made.url);
      assert.ok(location.href.startsWith(base), location.href);
      assert.equal((await (await fetch(location)).json())._id, _id);
      assert.equal((await fetch(location, { method: "DELETE" })).status, 200);
    }
  });

  test(`${name}: an import goes on when it has progress to report`, async () => {
    const database = connect(origin + prefix).database(name);
    const line = `${JSON.stringify({ text: "x".repeat(2000) })}\n`;
    let sent = 0;
    // The node reports progress after a second, so the body lasts for longer than that.
    async function* body() {
      for (const end = Date.now() + 2500; Date.now() < end; sent += 100) {
        yield Buffer.from(line.repeat(100));
        await database.count();
      }
    }
    const headers = { "Content-Type": "application/x-ndjson" };
    const request = { method: "POST", headers, body: body(), duplex: "half" };
    const lines = (await (await fetch(`${base}/import?progress=true`, request)).text())
      .trim()
      .split("\n");
    assert.match(lines[0], /progress/);
    assert.equal(JSON.parse(lines.at(-1)).summary.inserted, sent);
  });

  test(`${name}: the console shows documents, and fetches its files once`, async () => {
    await withPage(async ({ page }) => {
      await page.goto(`${origin}${prefix}/#/db/${name}`);
      await page.getByText("1–50").waitFor();
      await page.reload();
      await page.getByText("1–50").waitFor();
      const files = await page.evaluate(() =>
        performance.getEntriesByType("resource").filter((it) => /\.(js|css)$/.test(it.name)),
      );
      assert.ok(files.length > 40);
      assert.ok(files.every((it) => !it.transferSize));
    });
  });
}

test("with nginx's own Host, the console names the option that it needs", async () => {
  const plain = await startNginx([node.address], (site) => site.replace(/.* Host .*/, ""));
  await withPage(async ({ page }) => {
    await page.goto(`${plain}/#/db/root`);
    await page.getByText("--http-origins").first().waitFor();
  });
});

test("as it stands, the proxy has TLS on both sides and serves only users", async (t) => {
  const { workers, authority } = await startSecuredCluster();
  const addresses = workers.map((it) => it.address);
  const proxy = {
    origin: await startNginx(addresses, undefined, join(scratch, "secured/w1")),
    authority,
  };
  await assert.rejects(request(proxy, "GET", "databases"), /401/);
  const login = await request(proxy, "POST", "login", { user: "admin", password: PASSWORD });
  const session = await request({ ...proxy, token: JSON.parse(login).token }, "GET", "session");
  assert.equal(JSON.parse(session).user, "admin");

  const untrusting = connect(proxy.origin).database("films");
  const refusal = { message: /NODE_EXTRA_CA_CERTS/, outcome: "not_applied", retryable: false };
  await assert.rejects(untrusting.insert({}), refusal);

  // The certificate of the first node lacks its address, so the second one answers.
  const pem = (name) => readFileSync(join(scratch, `secured/w1/${name}.pem`), "utf8");
  const misnamed = createServer({ cert: pem("cert"), key: pem("key") }).listen(0, "127.0.0.2");
  await once(misnamed, "listening");
  const trusted = getCACertificates();
  t.after(() => (misnamed.close(), setDefaultCACertificates(trusted)));
  setDefaultCACertificates([pem("ca")]);
  const nodes = [`https://127.0.0.2:${misnamed.address().port}`, proxy.origin];
  const client = connect(nodes, { token: JSON.parse(login).token });
  await assert.rejects(client.database("missing").get("a"), { reason: "DATABASE_NOT_FOUND" });
  await assert.rejects(connect([nodes[0], nodes[0]]).database("films").insert({}), refusal);
});

test("a node on loopback without users refuses the proxy's callers from other machines", async () => {
  // nginx takes the address of its caller from this header.
  const remote = "set_real_ip_from 127.0.0.1; real_ip_header X-Caller;";
  const proxy = await startNginx([node.address], (site) => remote + site);
  const headers = { "X-Caller": "192.0.2.1", "X-Forwarded-For": "127.0.0.1" };
  assert.equal((await fetch(`${proxy}/v1/databases`, { headers })).status, 401);
  assert.equal((await fetch(`${proxy}/v1/databases`)).status, 200);
});

test("while no node answers, only server-sent events get the status 200", async () => {
  const url = `${await startNginx([await freeAddress()])}/psdb/v1/databases/a/changes`;
  const events = await fetch(url, { headers: { Accept: "text/event-stream" } });
  assert.deepEqual([events.status, events.headers.get("Content-Type")], [200, "text/event-stream"]);
  assert.equal((await fetch(url)).status, 502);
  assert.equal((await fetch(url, { method: "POST" })).status, 502);
});

/** Loads an example. The package is installed beside it. */
async function example(name) {
  mkdirSync(join(scratch, "node_modules"));
  symlinkSync(join(ROOT, "psdb-js"), join(scratch, "node_modules/psdb"));
  copyFileSync(join(ROOT, `psdb-js/examples/${name}.ts`), join(scratch, "example.mts"));
  return import(join(scratch, "example.mts"));
}

/** Starts three masters and three workers. Returns each with a function that restarts it. */
async function startCluster() {
  const nodes = {};
  for (const name of ["m1", "m2", "m3", "w1", "w2", "w3"]) {
    nodes[name] = { address: await freeAddress(), peers: await freeAddress() };
  }
  const masters = ["m1", "m2", "m3"];
  const roles = {
    m: [
      "master",
      "--shards",
      "4",
      "--peers",
      masters.map((it) => `${it}=${nodes[it].peers}`).join(),
    ],
    w: ["worker", "--masters", masters.map((it) => nodes[it].peers).join()],
  };
  for (const [name, node] of Object.entries(nodes)) {
    const own = ["--node-id", name, "--data-dir", name, "--listen", node.address];
    node.start = () => {
      node.process = start("psdb-server", ...roles[name[0]], ...own, "--peer-listen", node.peers);
      return node.process.printed(/clients /);
    };
  }
  await Promise.all(Object.values(nodes).map((node) => node.start()));
  const all = masters.map((it) => nodes[it].address).join();
  return { nodes, healthy: () => run("psdb", "--masters", all, "status", "--wait", "1m") };
}

test("each count is stored once and seen live while three nodes are killed", async (t) => {
  const { nodes, healthy } = await startCluster();
  await healthy();
  const proxy = await startNginx([nodes.w1.address, nodes.w2.address, nodes.w3.address]);
  const [stop, counted] = [new AbortController(), new EventEmitter()];
  const { count } = await example("counter");
  const counting = count(`${proxy}/psdb`, stop.signal, () => counted.emit("count"));
  async function progress() {
    for (let n = 0; n < 40; n++) await Promise.race([once(counted, "count"), counting]);
  }

  // One of them has the live query, and each leads a shard at some time.
  for (const node of [nodes.w1, nodes.w2, nodes.w3]) {
    await progress();
    node.process.child.kill("SIGKILL");
    await progress();
    await node.start();
    await healthy();
  }
  stop.abort();

  const { acknowledged, stored, live } = await counting;
  t.diagnostic(`${acknowledged.length} counts`);
  assert.deepEqual(
    stored.map((it) => it.n),
    [0, ...acknowledged],
  );
  assert.equal(acknowledged.at(-1), new Set(acknowledged).size);
  assert.deepEqual(live, stored);
});
