// One attempt of a request: its error, the lines of its answer, and its idempotency key.

/** @import { Failure } from "./index.js" */

/** @typedef {import("./index.js").PsdbError} Declared */

/** The codes with which Node.js refuses the certificate of a server. */
const BAD_CERTIFICATE = /CERT|UNABLE_TO_VERIFY_LEAF_SIGNATURE|INVALID_PURPOSE|INVALID_CA/;

/** @implements {Declared} */
export class PsdbError extends Error {
  /**
   * @param {Failure} failure
   * @param {number} status
   * @param {{ inserted?: { id: string }, error: Failure }[]} [results] of many insertions
   */
  constructor(failure, status = 0, results = undefined) {
    super(failure.message);
    this.name = "PsdbError";
    this.reason = failure.reason ?? "NO_ANSWER";
    this.code = failure.code ?? "UNAVAILABLE";
    this.outcome = failure.outcome ?? "unknown";
    this.retryable = failure.retryable ?? false;
    this.field = failure.field;
    this.column = failure.column;
    this.status = status;
    this.details = failure;
    /** @type {Declared["results"]} */
    this.results = results?.map((it) => it.inserted?.id ?? new PsdbError(it.error));
  }
}

/**
 * Returns a successful response, or throws a PsdbError.
 * @param {string} url
 * @param {RequestInit} request
 */
export async function send(url, request) {
  const response = await fetch(url, request).catch((error) => {
    const cause = error.cause ?? error;
    if (BAD_CERTIFICATE.test(cause.code)) {
      const message =
        `The certificate of PSDB is not trusted: ${cause.message}. Name the cluster's ca.pem in ` +
        "NODE_EXTRA_CA_CERTS, and use an address that the certificate has.";
      // Another node may have a good one.
      const code = "UNAUTHENTICATED";
      throw new PsdbError({ message, code, outcome: "not_applied", retryable: true, cause });
    }
    const message = "PSDB does not answer. Check that it is running.";
    throw new PsdbError({ message, retryable: true, cause });
  });
  if (response.ok) return response;

  // The error of a proxy is not JSON.
  const { status } = response;
  const answer = await response.json().catch(() => null);
  if (answer?.error?.message) throw new PsdbError(answer.error, status, answer.results);
  const retryable = status >= 500 || status === 408 || status === 429;
  throw new PsdbError({ message: `The server answered with status ${status}.`, retryable }, status);
}

/** @returns {never} */
export function cutOff() {
  throw new PsdbError({ message: "The answer was cut off.", retryable: true });
}

/**
 * Returns the whole lines of an answer as they arrive, without empty ones. If the caller stops
 * early, the request ends.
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
 * The headers that let a write be applied once.
 * @param {string} key
 * @param {number} [ageMillis] how long ago it was first sent, if this is a retry
 * @returns {Record<string, string>}
 */
export function keyHeaders(key, ageMillis) {
  if (ageMillis === undefined) return { "Idempotency-Key": key };
  const seconds = Math.max(1, Math.ceil(ageMillis / 1000));
  return { "Idempotency-Key": key, "Idempotency-Age": String(seconds) };
}

/** As crypto.randomUUID, which a page without TLS does not have. */
export function randomKey() {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  bytes[6] = (bytes[6] & 0x0f) | 0x40;
  bytes[8] = (bytes[8] & 0x3f) | 0x80;
  const digits = Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
  return digits.replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}
