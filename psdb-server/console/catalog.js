// The list of databases, which one poll keeps current for all views.

import { call } from "./api.js";
import { poll } from "./loading.js";

/** @import { Database } from "./messages.js" */

const POLL_MILLIS = 5000;
const events = new EventTarget();

/** @type {{ databases?: Database[], error?: unknown }} */
export let catalog = {};

/** Reads the list again, after a write. */
export let refreshCatalog = () => {};

/** @param {AbortSignal} parent */
export function startCatalog(parent) {
  /** @param {typeof catalog} next */
  function publish(next) {
    catalog = next;
    events.dispatchEvent(new Event("change"));
  }

  catalog = {};
  refreshCatalog = poll(
    parent,
    POLL_MILLIS,
    (signal) => call("GET", "v1/databases?timeout=10s", { signal }),
    publish,
    (error) => publish({ ...catalog, error }),
  );
}

/**
 * Calls `show` now, and after each poll.
 * @param {AbortSignal} signal
 * @param {() => void} show
 */
export function watchCatalog(signal, show) {
  events.addEventListener("change", show, { signal });
  show();
}
