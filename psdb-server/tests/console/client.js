// A second client of the HTTP API, which prepares data and checks what the console has stored.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { ROOT } from "./programs.js";

let databases = 0;

/** Returns the text of a successful answer. A Buffer is sent as a file, and a string as it is. */
export async function request({ origin, token, authority }, method, path, body) {
  const headers = { Accept: "application/json" };
  if (token) headers.Authorization = `Bearer ${token}`;
  if (body)
    headers["Content-Type"] = Buffer.isBuffer(body)
      ? "application/octet-stream"
      : "application/json";

  const sent = (authority ? https : http).request(`${origin}/v1/${path}`, {
    method,
    headers,
    agent: false,
    ca: authority && readFileSync(authority),
  });
  sent.end(Buffer.isBuffer(body) || typeof body === "string" ? body : JSON.stringify(body));
  const [response] = await once(sent, "response");
  const answer = await text(response);
  assert.ok(response.statusCode < 300, `${method} ${path}: ${response.statusCode} ${answer}`);
  return answer;
}

export function example(name) {
  return readFileSync(join(ROOT, "examples", name));
}

/** Creates a database with the documents of a file, by default the films. */
export async function createDatabase(
  server,
  content = example("films.ndjson"),
  name = `data${++databases}`,
  format = "ndjson",
) {
  const send = (method, path, body) => request(server, method, `databases/${name}${path}`, body);
  await send("PUT", "");
  if (content)
    assert.match(
      await send("POST", `/import?format=${format}`, Buffer.from(content)),
      /"failed":0/,
    );

  return {
    name,
    send,
    read: async (id) => JSON.parse(await send("GET", `/documents/${encodeURIComponent(id)}`)),
    count: async () => JSON.parse(await send("POST", "/count", {})).count,
  };
}

/** Returns NDJSON with the ids n00000, n00001 and so on. */
export function numbered(count) {
  return Array.from({ length: count }, (_, n) =>
    JSON.stringify({ _id: `n${String(n).padStart(5, "0")}`, n }),
  ).join("\n");
}
