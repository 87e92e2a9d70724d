// Starts nginx on loopback, with the configuration that deploy/ has.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { ROOT, scratch } from "../../psdb-server/tests/console/programs.js";

const children = [];

/** Test programs that run at the same time begin with different ports. */
let nextPort = 10_000 + (process.pid % 200) * 100;

/**
 * An address at which nothing listens, and that was not returned before. Its port is below those
 * that systems choose, so no connection and no other server takes it while its node is down.
 */
export async function freeAddress() {
  const port = nextPort++;
  const server = createServer().listen(port, "127.0.0.1");
  try {
    await once(server, "listening");
  } catch (error) {
    if (error.code !== "EADDRINUSE") throw error;
    return freeAddress();
  }
  await once(server.close(), "close");
  return `127.0.0.1:${port}`;
}

/**
 * Returns the origin of a proxy for these nodes. `change` edits its configuration. `tls` is the
 * directory of a node of `init`; without it neither side has TLS.
 */
export async function startNginx(nodes, change = (site) => site, tls = undefined) {
  const address = await freeAddress();
  const secured = readFileSync(join(ROOT, "deploy/nginx/psdb.conf"), "utf8")
    .replace(/(\s+server 10\.\S+)+/, nodes.map((node) => `\nserver ${node};`).join(""))
    .replace("listen 443", `listen ${address}`);
  const site = tls
    ? secured
        .replaceAll("/etc/nginx/psdb", tls)
        .replace("fullchain.pem", "cert.pem")
        .replace("privkey.pem", "key.pem")
    : secured
        .replace(/ ssl;/, ";")
        .replace(/.*ssl_.*/g, "")
        .replaceAll("https://", "http://");
  const folder = mkdtempSync(join(scratch, "nginx-"));
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
  writeFileSync(
    join(folder, "nginx.conf"),
    `daemon off; master_process off; pid pid; user ${process.env.USER ?? "root"}; events {}
     error_log stderr notice;
     http { access_log off; ${temporary.map((it) => `${it}_temp_path ${it};`).join("")} ${change(site)} }`,
  );

  const env = { PATH: `${process.env.PATH}:/usr/sbin` };
  const child = spawn("nginx", ["-p", folder, "-e", "stderr", "-c", "nginx.conf"], { env });
  children.push(child);
  let log = "";
  await new Promise((resolve, reject) => {
    // It names its version when it listens.
    child.stderr.on(
      "data",
      (data) => /nginx\/\d/.test((log = log.slice(-4000) + data)) && resolve(),
    );
    child.on("error", reject).on("close", () => reject(new Error(log)));
  });
  return `${tls ? "https" : "http"}://${address}`;
}

export function stopProxies() {
  children.forEach((child) => child.kill("SIGKILL"));
}

process.on("exit", stopProxies);
