// Sends requests to one of several nodes, notices silent ones, and retries.
//
// A request is repeated only while the caller has got nothing of its answer. A write is repeated
// under its first idempotency key.

import { PsdbError, cutOff, keyHeaders, lines, send } from "./http.js";
import { parse, stringify } from "./json.js";

/** @import { ConnectOptions } from "./index.js" */

/**
 * @typedef {object} Request
 * @property {string} method
 * @property {string} path
 * @property {Record<string, unknown>} [query]
 * @property {object} [body]
 * @property {boolean} [isQuick] whether a node that works answers it at once
 * @property {Record<string, string>} [headers]
 * @property {AbortSignal} [signal]
 * @property {boolean} [reads] whether it changes nothing
 * @property {string} [key] without it, a write is not repeated
 * @property {boolean} [streams] whether the answer has several lines
 */

const FIRST_PAUSE_MILLIS = 50;
const MAX_PAUSE_MILLIS = 2000;
/** A node may answer this much later than its timeout. */
const LATENESS_MILLIS = 2000;
/** The longest timeout that a node takes. */
const MAX_TIMEOUT_MILLIS = 86_400_000;
/** How long the first attempt of a quick request waits, besides the time to send it. */
const QUICK_MILLIS = 2000;
const SLOWEST_BYTES_PER_MILLI = 100;
/** The codes of a node that may refuse a retry without looking at its key. */
const UNSEEN = ["UNAUTHENTICATED", "PERMISSION_DENIED", "UNAVAILABLE", "DEADLINE_EXCEEDED"];

export class Connection {
  #next = 0;
  /** The places of the nodes whose certificates were refused at the last attempt. */
  #untrusted = new Set();

  /**
   * @param {readonly string[]} urls
   * @param {ConnectOptions} options
   */
  constructor(urls, options) {
    this.urls = urls;
    this.options = options;
    this.timeoutMillis = Math.min(Math.ceil(options.timeoutMillis ?? 30_000), MAX_TIMEOUT_MILLIS);
  }

  /**
   * Returns the object of an answer.
   * @param {Request} request
   */
  async call(request) {
    for await (const answer of this.stream(request)) return this.warned(answer);
  }

  /**
   * Yields the objects of an answer, with retries before the first.
   * @param {Request} request
   */
  async *stream(request) {
    const { reads, key, signal, streams } = request;
    const query = { timeout: `${this.timeoutMillis}ms`, ...request.query };
    const text = request.body && stringify(request.body);
    const silence = this.timeoutMillis + LATENESS_MILLIS;
    const sentAt = Date.now();
    let mayBeApplied = false;
    let hasYielded = false;

    // A node may be frozen. So an early attempt that can be repeated leaves time for another node.
    let patience = reads || key ? silence / 3 : silence;
    if (request.isQuick) patience = QUICK_MILLIS + (text?.length ?? 0) / SLOWEST_BYTES_PER_MILLI;

    for (let failures = 0; ; failures++) {
      const begunAt = Date.now();
      const age = mayBeApplied ? begunAt - sentAt : undefined;
      const headers = { ...request.headers, ...(key && keyHeaders(key, age)) };
      try {
        const times = { first: Math.min(patience, silence), later: silence };
        for await (const answer of this.attempt({ ...request, query, headers }, text, times)) {
          hasYielded = true;
          yield answer;
          if (!streams || answer.ok) return;
        }
        cutOff();
      } catch (error) {
        if (!(error instanceof PsdbError)) throw error;
        mayBeApplied ||= error.outcome === "unknown";
        const isSafe = !hasYielded && (reads || key || !mayBeApplied);
        if (!error.retryable || !isSafe || Date.now() - sentAt >= this.timeoutMillis) {
          // Only a node that has looked at the key knows about the earlier attempts.
          const isOpen = mayBeApplied && (error.retryable || UNSEEN.includes(error.code));
          if (reads || isOpen) error.outcome = reads ? "not_applied" : "unknown";
          throw error;
        }
        if (Date.now() - begunAt > patience / 2) patience *= request.isQuick ? 2 : 3;
        await pause(failures, signal);
      }
    }
  }

  /**
   * Yields the objects of one attempt, and gives up on a node that is silent.
   * @param {Request} request
   * @param {string | undefined} body
   * @param {{ first: number, later: number }} silenceMillis before the first bytes, and after them
   */
  async *attempt({ method, path, query = {}, headers, signal, streams }, body, silenceMillis) {
    const given = this.options.token;
    const token = (typeof given === "function" ? given() : given)?.replace(/\s/g, "");
    const pairs = Object.entries(query).filter(([, value]) => value !== undefined);
    const search = pairs.map(([name, value]) => `${name}=${encodeURIComponent(String(value))}`);
    const place = this.#next;
    const url = `${this.urls[place]}/${path}${path.includes("?") ? "&" : "?"}${search.join("&")}`;

    const silent = new AbortController();
    const request = {
      method,
      body,
      signal: signal ? AbortSignal.any([signal, silent.signal]) : silent.signal,
      headers: new Headers({
        Accept: streams ? "application/x-ndjson" : "application/json",
        ...(body && { "Content-Type": "application/json" }),
        ...(token && { Authorization: `Bearer ${token}` }),
        ...headers,
      }),
    };

    // The time that the caller spends with a line does not count.
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    let timer;
    const listen = (millis = silenceMillis.later) => {
      clearTimeout(timer);
      timer = setTimeout(() => silent.abort(), millis);
    };
    try {
      listen(silenceMillis.first);
      const response = await send(url, request);
      this.#untrusted.delete(place);
      for await (const line of lines(response, () => listen())) {
        clearTimeout(timer);
        signal?.throwIfAborted();
        const answer = read(line);
        if (streams && answer.ok === false) throw new PsdbError(answer.error);
        yield answer;
        listen();
      }
    } catch (error) {
      signal?.throwIfAborted();
      if (error instanceof PsdbError && error.retryable) this.#passOver(place, error);
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  /**
   * Turns to the next node. The error is final if no node has a certificate that is trusted.
   * @param {number} place
   * @param {PsdbError} error
   */
  #passOver(place, error) {
    this.#next = (place + 1) % this.urls.length;
    if (error.code === "UNAUTHENTICATED") this.#untrusted.add(place);
    else this.#untrusted.delete(place);
    if (this.#untrusted.size < this.urls.length) return;
    error.retryable = false;
    this.#untrusted.clear();
  }

  /**
   * Reports what an answer has skipped or noted, and returns it.
   * @param {any} answer
   */
  warned(answer) {
    const warn = this.options.onWarning ?? ((text) => console.warn(`psdb: ${text}`));
    // A document has an `_id`, and may have any other field.
    const { skipped, note } = "_id" in answer ? {} : answer;
    if (skipped?.count) {
      const { count, first_id, first_error } = skipped;
      warn(`documents were skipped: ${count}; the first is '${first_id}': ${first_error}`);
    }
    if (note) warn(note);
    return answer;
  }
}

/** @param {string} line */
function read(line) {
  try {
    return parse(line);
  } catch {
    throw new PsdbError({ message: "The answer is not JSON. Check that the URL is that of PSDB." });
  }
}

/**
 * Waits before the next attempt, for longer after more failures.
 * @param {number} failures
 * @param {AbortSignal} [signal]
 */
export async function pause(failures, signal) {
  const millis = Math.min(FIRST_PAUSE_MILLIS * 2 ** failures, MAX_PAUSE_MILLIS);
  await new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
      resolve(undefined);
    };
    const timer = setTimeout(end, millis * (0.5 + Math.random() / 2));
    signal?.addEventListener("abort", end);
  });
  signal?.throwIfAborted();
}
