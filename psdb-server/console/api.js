// Requests to the HTTP API, on top of the package in client/. The console has its own form of JSON,
// asks for a login in the middle of a request, and lets its user decide on a retry.

import {
  PsdbError,
  cutOff,
  keyHeaders,
  lines,
  randomKey,
  send as sendOnce,
} from "./client/http.js";
import { JsonNumber, parse } from "./json.js";
import { allTabs, thisTab } from "./storage.js";

/** @import { Json } from "./json.js" */
/** @import { Results } from "./messages.js" */

/**
 * @typedef {object} Options
 * @property {object | string} [body] a string is JSON already
 * @property {Record<string, string>} [headers]
 * @property {AbortSignal} [signal]
 * @property {string | null} [token] replaces the stored credential; a 401 is then only an error
 */

export { PsdbError as ApiError, cutOff, lines };

/** The fields of answers that have users' values, which stay lossless. */
const USER_VALUES = new Set(["document", "value", "result", "examples", "before", "after"]);

/** @type {(error: PsdbError) => Promise<boolean>} */
let authenticate = async () => false;

/** A write that may have been applied. */
export class UnknownOutcome extends Error {}

/** @param {typeof authenticate} handler gets each 401, and returns whether to try again */
export function onUnauthenticated(handler) {
  authenticate = handler;
}

export function credential() {
  return thisTab.get("token") ?? allTabs.get("secret");
}

/** @param {string} name */
export function databasePath(name) {
  return `v1/databases/${encodeURIComponent(name)}`;
}

/**
 * Returns the end of the URL of a document or an index. A browser would resolve `.` and `..`.
 * @param {"id" | "name"} key
 * @param {string} value
 */
export function lastSegment(key, value) {
  return value === "." || value === ".." ? `-?${key}=${value}` : encodeURIComponent(value);
}

/**
 * Returns a successful response, or throws a PsdbError.
 * @param {string} method
 * @param {string} path
 * @param {Options} options
 * @returns {Promise<Response>}
 */
export async function send(method, path, options = {}) {
  const { body, signal, token = credential() } = options;
  const headers = new Headers({ Accept: "application/json", ...options.headers });
  if (token) headers.set("Authorization", `Bearer ${token}`);
  if (body) headers.set("Content-Type", "application/json");

  const text = typeof body === "object" ? JSON.stringify(body) : body;
  try {
    return await sendOnce(path, { method, headers, signal, body: text, cache: "no-store" });
  } catch (error) {
    const needsLogin = error instanceof PsdbError && error.status === 401;
    if (needsLogin && options.token === undefined && (await authenticate(error))) {
      return send(method, path, options);
    }
    throw error;
  }
}

/**
 * Returns the answer of a request. The caller names its type.
 * @param {string} method
 * @param {string} path
 * @param {Options} [options]
 */
export async function call(method, path, options) {
  const response = await send(method, path, options);
  return message(parse(await response.text().catch(cutOff)));
}

/**
 * Returns all results of a query or a pipeline, which has to limit them.
 * @param {string} path
 * @param {object} body
 * @param {AbortSignal} signal
 * @returns {Promise<Results>}
 */
export async function collect(path, body, signal) {
  const response = await send("POST", path, {
    body,
    signal,
    headers: { Accept: "application/x-ndjson" },
  });
  const answers = [];
  for await (const line of lines(response)) answers.push(readLine(line));

  const last = answers.pop();
  if (!last?.ok) cutOff();
  return { ...last, results: answers.map((it) => it.document ?? it.value ?? it.result ?? null) };
}

/**
 * Returns the message in a line of a stream, or throws the error in it.
 * @param {string} line
 */
export function readLine(line) {
  const answer = message(parse(line));
  if (answer.error) throw new PsdbError(answer.error);
  return answer;
}

/**
 * Returns a `call` for the writes of one form. If the user repeats a write whose outcome is
 * unknown, it has the same idempotency key, and so is applied once.
 * @returns {typeof call}
 */
export function writer() {
  /** @type {{ request: string, key: string, sentAt: number } | undefined} */
  let unknown;

  return async (method, path, options = {}) => {
    const request = JSON.stringify([method, path, options.body, options.headers]);
    const attempt =
      unknown?.request === request ? unknown : { request, key: randomKey(), sentAt: Date.now() };

    const age = attempt === unknown ? Date.now() - attempt.sentAt : undefined;
    const headers = { ...options.headers, ...keyHeaders(attempt.key, age) };

    try {
      const answer = await call(method, path, { ...options, headers });
      unknown = undefined;
      return answer;
    } catch (error) {
      if (error instanceof PsdbError && error.outcome === "not_applied") throw error;
      unknown = attempt;
      throw new UnknownOutcome(error instanceof Error ? error.message : String(error));
    }
  };
}

/**
 * Converts an answer to ordinary objects and numbers, except for users' values.
 * @param {Json} value
 * @returns {any}
 */
function message(value) {
  if (value instanceof JsonNumber) return Number(value.text);
  if (Array.isArray(value)) return value.map(message);
  if (!(value instanceof Map)) return value;
  return Object.fromEntries(
    [...value].map(([key, it]) => [key, USER_VALUES.has(key) ? it : message(it)]),
  );
}
