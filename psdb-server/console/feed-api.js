// Reads the feed of a database: its changes as they happen, and the history of a document.
//
// EventSource cannot send a credential, so the server-sent events are read with fetch.

import { ApiError, cutOff, databasePath, lines, readLine, send } from "./api.js";
import { pause } from "./loading.js";
import { queryString } from "./router.js";

/** @import { FeedBatch, FeedEvent } from "./messages.js" */

/**
 * @typedef {object} Listener
 * @property {(complete: boolean) => void} connected `complete` if it continues after a token
 * @property {(events: FeedEvent[]) => void} changed
 * @property {() => void} flooded changes are left out until the next `connected`
 * @property {() => void} interrupted
 */

/** More characters than this within FLOOD_MILLIS are a flood. */
const FLOOD_LENGTH = 1 << 20;
const FLOOD_MILLIS = 1000;
const FIRST_RETRY_MILLIS = 250;
const MAX_RETRY_MILLIS = 8000;
const HISTORY_EVENTS = 50;
const HISTORY_LENGTH = 8 << 20;

class Flood extends Error {}

/**
 * Returns a function that follows the feed until its signal is aborted, and throws an error that a
 * retry cannot help. Each connection continues after the last token, also in a later call. After a
 * flood, or with a token that is no longer valid, it starts from now.
 * @param {string} database
 * @param {string | undefined} filter
 * @param {Listener} listener
 */
export function follower(database, filter, listener) {
  let token = "";
  let failures = 0;

  /** @param {AbortSignal} signal */
  async function read(signal) {
    const path = `${databasePath(database)}/changes${queryString({ filter, after: token })}`;
    const response = await send("GET", path, { signal, headers: { Accept: "text/event-stream" } });
    let first = true;

    for await (const line of lines(response, floodLimit())) {
      if (!line.startsWith("data:")) continue;
      /** @type {FeedBatch} */
      const batch = readLine(line.slice("data:".length));
      if (first) listener.connected(Boolean(token));
      if (batch.events.length) listener.changed(batch.events);
      first = false;
      failures = 0;
      token = batch.token;
    }
    cutOff();
  }

  /** @param {AbortSignal} signal */
  return async (signal) => {
    while (!signal.aborted) {
      const error = await read(signal).catch((error) => error);
      if (signal.aborted) return;

      if (error instanceof Flood) {
        token = "";
        listener.flooded();
        await pause(FLOOD_MILLIS);
        continue;
      }

      if (token && ["FEED_GAP", "INVALID_FEED_TOKEN"].includes(error.reason)) token = "";
      else if (!isTemporary(error)) throw error;
      listener.interrupted();
      await pause(Math.min(FIRST_RETRY_MILLIS * 2 ** failures++, MAX_RETRY_MILLIS));
    }
  };
}

/**
 * Returns one page of a history, the newest event first, and the number of older events.
 * @param {string} database
 * @param {string} id
 * @param {FeedEvent | undefined} end the page has only what came before this event
 * @param {AbortSignal} signal
 */
export async function readHistory(database, id, end, signal) {
  const path = `${databasePath(database)}/history${queryString({ id, timeout: "1h" })}`;
  const response = await send("GET", path, { signal, headers: { Accept: "application/x-ndjson" } });

  /** @type {{ event: FeedEvent, length: number }[]} */
  const page = [];
  let length = 0;
  let older = 0;
  let ended = false;

  for await (const line of lines(response)) {
    const { ok, since, event } = readLine(line);
    if (ok) return { events: page.map((it) => it.event), older, since: String(since) };
    ended ||= event.change === end?.change;
    if (ended) continue;

    page.unshift({ event, length: line.length });
    length += line.length;
    while (page.length > HISTORY_EVENTS || (page.length > 1 && length > HISTORY_LENGTH)) {
      length -= page.pop()?.length ?? 0;
      older += 1;
    }
  }
  return cutOff();
}

/** @param {unknown} error */
export function isFeedOff(error) {
  return error instanceof ApiError && error.reason === "FEED_OFF";
}

/**
 * Whether to try again. If a login ends within a stream, the next request opens the login form.
 * @param {unknown} error
 */
export function isTemporary(error) {
  if (!(error instanceof ApiError)) return false;
  return error.retryable || (error.code === "UNAUTHENTICATED" && error.status === 0);
}

/** Returns a check for `lines`. It also limits a single line, which is a whole transaction. */
function floodLimit() {
  let start = 0;
  let received = 0;

  /**
   * @param {number} arrived
   * @param {number} unfinished
   */
  return (arrived, unfinished) => {
    if (performance.now() - start > FLOOD_MILLIS) {
      start = performance.now();
      received = unfinished;
    }
    received += arrived;
    if (received > FLOOD_LENGTH) throw new Flood();
  };
}
