// Feeds and live queries that continue after a broken connection.

import { pause } from "./connection.js";
import { PsdbError, cutOff } from "./http.js";
import { stringify } from "./json.js";
import { bind, checked } from "./lambda.js";

/** @import { Connection } from "./connection.js" */
/** @import { FeedOptions } from "./index.js" */

/** A node sends an empty batch every 15 s. */
const SILENCE_MILLIS = 40_000;
/** Proxies limit the length of a URL. */
const MAX_URL_LENGTH = 4000;

/**
 * Yields the batches of a feed. A live query begins again if its token is no longer valid.
 * @param {Connection} connection
 * @param {string} path
 * @param {FeedOptions & { live?: boolean }} options
 */
export async function* follow(connection, path, options) {
  const { after, since, snapshot, strict, skipErrors, live, signal } = options;
  const always = {
    ...bind({ filter: checked(options.filter) }),
    strict,
    skip_errors: skipErrors,
    live,
  };
  const inUrl = { parameters: always.parameters && stringify(always.parameters) };
  const isLong = encodeURIComponent(stringify(always)).length > MAX_URL_LENGTH;
  const begunAt = Date.now();
  let hasBegun = false;
  let token = "";

  for (let failures = 0; ; failures++) {
    const start = token ? { after: token } : { after, since: since?.toISOString(), snapshot };
    const fields = { ...always, ...start };
    const request = isLong ? { method: "POST" } : { method: "GET", query: { ...fields, ...inUrl } };
    const batches = connection.attempt(
      { ...request, path, signal, streams: true },
      isLong ? stringify(fields) : undefined,
      { first: failures ? SILENCE_MILLIS : SILENCE_MILLIS / 4, later: SILENCE_MILLIS },
    );
    try {
      for await (const { batch } of batches) {
        const isNews = batch.events.length || batch.begins_snapshot || batch.token !== token;
        [token, failures, hasBegun] = [batch.token, 0, true];
        connection.warned(batch);
        if (isNews) yield batch;
      }
      cutOff();
    } catch (error) {
      if (!(error instanceof PsdbError)) throw error;
      const isLate = !hasBegun && Date.now() - begunAt >= connection.timeoutMillis;
      if (live && token && error.reason === "FEED_GAP") token = "";
      else if (!error.retryable || isLate) throw Object.assign(error, { outcome: "not_applied" });
      await pause(failures, signal);
    }
  }
}

/**
 * Yields the documents of a live query whenever they are complete and have changed.
 * @param {AsyncIterable<any>} batches
 */
export async function* documentsOf(batches) {
  let documents = new Map();
  for await (const { events, token, begins_snapshot } of batches) {
    if (begins_snapshot) documents = new Map();
    for (const { kind, id, after } of events) {
      if (kind === "clear") documents.clear();
      else if (kind === "leave") documents.delete(id);
      else if (after) documents.set(id, after);
    }
    if (token && events.length) yield documents;
  }
}
