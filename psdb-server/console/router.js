// The place in the console, kept in the URL's fragment: #/db/films/chart?filter=...
//
// A place only says what to read. No link causes a write.
//
// Browsers save their history in plain text. So for an encrypted database the parameters stay in
// memory, and the address has a key to them: #/db/films/chart?place=...

import { session } from "./session.js";

/**
 * @typedef {Record<string, string | undefined>} Params
 * @typedef {{ element: HTMLElement, update?: () => void }} View `update` follows each navigation
 */

/** The parameters that close the panel above a view. */
export const NO_PANEL = { doc: "", new: "", history: "" };

/** Keeps the keys of an earlier page from meaning other places. */
const PAGE = Math.random().toString(36).slice(2);

/** @type {Map<string, string>} the query string in the address for each real one */
const hidden = new Map();
/** @type {Map<string, string>} the other way round */
const revealed = new Map();

export function route() {
  const [, path = "", search = ""] = /^#\/([^?]*)\??(.*)$/.exec(location.hash) ?? [];
  const [section, database = "", tab = ""] = path.split("/");
  /** @type {Params} */
  const params = Object.fromEntries(new URLSearchParams(revealed.get(`?${search}`) ?? search));
  return { section, database, tab, params };
}

/** The field `skip_errors` of the requests of this place. */
export function skipErrors() {
  return route().params.skip_errors ? true : undefined;
}

/**
 * Returns a query string without the empty parameters.
 * @param {Params} params
 */
export function queryString(params) {
  const pairs = Object.entries(params).flatMap(([name, value]) => (value ? [[name, value]] : []));
  return pairs.length ? `?${new URLSearchParams(pairs)}` : "";
}

/**
 * @param {string} database
 * @param {Params} params
 */
export function databaseLink(database, tab = "", params = {}) {
  return `#/db/${database}${tab && `/${tab}`}${inAddress(queryString(params))}`;
}

/** @param {string} query */
function inAddress(query) {
  if (!query || !session?.may_be_encrypted) return query;
  const key = hidden.get(query) ?? `?place=${PAGE}-${hidden.size}`;
  hidden.set(query, key);
  revealed.set(key, query);
  return key;
}

/**
 * Returns the link to the present view with other parameters.
 * @param {Params} changes
 */
export function linkWith(changes) {
  const { database, tab, params } = route();
  return databaseLink(database, tab, { ...params, ...changes });
}

/**
 * Shows a place before it returns.
 * @param {string} link
 */
export function go(link) {
  if (link !== location.hash) history.pushState(null, "", link);
  dispatchEvent(new Event("hashchange"));
}
