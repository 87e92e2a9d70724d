// Requests to the HTTP API: credentials, errors, streams and idempotency keys.

import { JsonNumber, parse } from "./json.js";
import { allTabs, thisTab } from "./storage.js";

/** @import { Json } from "./json.js" */
/** @import { Failure, Results } from "./messages.js" */

/**
 * @typedef {object} Options
 * @property {object | string} [body] a string is JSON already
 * @property {Record<string, string>} [headers]
 * @property {AbortSignal} [signal]
 * @property {string | null} [token] replaces the stored credential; a 401 is then only an error
 */

/** The fields of answers that have users' values, which stay lossless. */
const USER_VALUES = new Set(["document", "value", "result", "examples", "before", "after"]);

/** @type {(error: ApiError) => Promise<boolean>} */
let authenticate = async () => false;

export class ApiError extends Error {
  /**
   * @param {Failure} failure
   * @param {number} status 0 without one
   */
  constructor(failure, status = 0) {
    super(failure.message);
    this.status = status;
    this.code = failure.code;
    this.retryable = failure.retryable;
    this.reason = failure.reason;
    this.outcome = failure.outcome;
    this.field = failure.field;
    this.column = failure.column;
  }
}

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
 * Returns a successful response, or throws an ApiError.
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
  const response = await fetch(path, {
    method,
    headers,
    signal,
    body: text,
    cache: "no-store",
  }).catch(() => {
    throw new ApiError({ message: "PSDB does not answer. Check that it is running." });
  });
  if (response.ok) return response;

  // The error of a proxy is not JSON.
  const answer = await response.json().catch(() => null);
  const failure = answer?.error?.message
    ? answer.error
    : { message: `The server answered with status ${response.status}.` };
  const error = new ApiError(failure, response.status);
  if (error.status === 401 && options.token === undefined && (await authenticate(error))) {
    return send(method, path, options);
  }
  throw error;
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
 * Returns the lines of an answer as they arrive, without empty ones. If the caller stops early, the
 * request ends.
 * @param {Response} response
 * @param {(arrived: number, unfinished: number) => void} [check] gets the lengths of each new piece
 *   and of the line that it continues, and may throw
 */
export async function* lines(response, check) {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader() ?? cutOff();
  let unfinished = "";
  try {
    for (;;) {
      const { done, value } = await reader.read().catch(cutOff);
      if (done) return;
      check?.(value.length, unfinished.length);
      const pieces = value.split("\n");
      pieces[0] = unfinished + pieces[0];
      unfinished = pieces.pop() ?? "";
      yield* pieces.filter(Boolean);
    }
  } finally {
    reader.cancel().catch(() => {});
  }
}

/**
 * Returns the message in a line of a stream, or throws the error in it.
 * @param {string} line
 */
export function readLine(line) {
  const answer = message(parse(line));
  if (answer.error) throw new ApiError(answer.error);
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
      unknown?.request === request ? unknown : { request, key: uuid(), sentAt: Date.now() };

    /** @type {Record<string, string>} */
    const headers = { ...options.headers, "Idempotency-Key": attempt.key };
    if (attempt === unknown) {
      headers["Idempotency-Age"] = String(
        Math.max(1, Math.ceil((Date.now() - attempt.sentAt) / 1000)),
      );
    }

    try {
      const answer = await call(method, path, { ...options, headers });
      unknown = undefined;
      return answer;
    } catch (error) {
      if (error instanceof ApiError && error.outcome === "not_applied") throw error;
      unknown = attempt;
      throw new UnknownOutcome(error instanceof Error ? error.message : String(error));
    }
  };
}

/** @returns {never} */
export function cutOff() {
  throw new ApiError({ message: "The answer was cut off." });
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

/** As crypto.randomUUID, which a page without TLS does not have. */
function uuid() {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  bytes[6] = (bytes[6] & 0x0f) | 0x40;
  bytes[8] = (bytes[8] & 0x3f) | 0x80;
  const digits = Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
  return digits.replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}
