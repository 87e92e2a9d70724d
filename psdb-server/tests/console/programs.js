// Starts real programs on loopback, on ports that the system chooses, and ends them again.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

export const ROOT = fileURLToPath(new URL("../../..", import.meta.url));
export const PASSWORD = "correct horse battery";
export const DEADLINE_MILLIS = 60_000;
export const scratch = mkdtempSync(join(tmpdir(), "psdb-console-"));

const PROGRAMS = process.env.PSDB_PROGRAMS ?? join(ROOT, "target/debug");
const ANY_PORT = "127.0.0.1:0";

/** The developer's own settings, such as PSDB_MASTERS or a proxy, must not reach a test. */
const OPTIONS = {
  cwd: scratch,
  env: { PATH: process.env.PATH, HOME: scratch, TMPDIR: scratch, PSDB_PASSWORD: PASSWORD },
};
const children = [];

/** Returns the output of a command of the system's shell. */
export async function shell(command) {
  return (await promisify(execFile)("bash", ["-c", command], OPTIONS)).stdout;
}

export async function run(program, ...args) {
  return (await promisify(execFile)(join(PROGRAMS, program), args, OPTIONS)).stdout;
}

/** Starts a program. `printed` waits for a pattern in its output. */
export function start(program, ...args) {
  const child = spawn(join(PROGRAMS, program), args, OPTIONS);
  children.push(child);
  let output = "";
  let log = "";
  child.stdout.on("data", (data) => (output += data));
  child.stderr.on("data", (data) => (log = (log + data).slice(-4000)));
  const ended = once(child, "close").then(() => false);

  async function printed(pattern) {
    const signal = AbortSignal.timeout(DEADLINE_MILLIS);
    while (!pattern.test(output)) {
      const more = await Promise.race([
        once(child.stdout, "data", { signal }).catch(() => false),
        ended,
      ]);
      if (!more) throw new Error(`${program} did not print ${pattern}:\n${output}\n${log}`);
    }
    return pattern.exec(output);
  }
  return { child, printed };
}

export async function startConsole(...args) {
  const [link, origin, token] = await start("psdb", ...args, "console", "--port", "0").printed(
    /(http:\S+)\/#secret=(\w+)\s/,
  );
  return { link: link.trim(), origin, token };
}

export async function startDevServer(...args) {
  const [, address] = await start("psdb-server", "dev", "--listen", ANY_PORT, ...args).printed(
    /clients ([\d.:]+)\D/,
  );
  return { address, origin: `http://${address}` };
}

/** Starts a master and three workers, with TLS and the user admin. */
export async function startSecuredCluster() {
  await run("psdb-server", "init", "secured", "--masters", "m1=127.0.0.1");

  async function node(role, name, ...args) {
    const config = join(scratch, "secured", name, "psdb.toml");
    writeFileSync(config, readFileSync(config, "utf8").replace(/^peers = .*$/m, ""));
    const { child, printed } = start(
      "psdb-server",
      role,
      "--config",
      config,
      "--listen",
      ANY_PORT,
      "--peer-listen",
      ANY_PORT,
      ...args,
    );
    const [, address, peers] = await printed(/clients ([\d.:]+).*peers ([\d.:]+)\D/);
    return { child, address, peers };
  }

  const master = await node("master", "m1", "--shards", "4");
  const workers = await Promise.all(
    ["w1", "w2", "w3"].map((name) =>
      node("worker", name, "--masters", master.peers, "--slow-query", "1ms"),
    ),
  );
  return {
    origin: `https://${workers[0].address}`,
    workers,
    authority: join(scratch, "secured/client/ca.pem"),
  };
}

export function stopPrograms() {
  children.forEach((child) => child.kill("SIGKILL"));
}

process.on("SIGTERM", () => process.exit(1));
process.on("exit", () => {
  stopPrograms();
  rmSync(scratch, { recursive: true, force: true, maxRetries: 5 });
});
