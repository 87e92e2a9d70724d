// The place in the console, kept in the URL's fragment: #/db/films/chart?filter=...
//
// A place only says what to read. No link causes a write.

/**
 * @typedef {Record<string, string | undefined>} Params
 * @typedef {{ element: HTMLElement, update?: () => void }} View `update` follows each navigation
 */

/** The parameters that close the panel above a view. */
export const NO_PANEL = { doc: "", new: "", history: "" };

export function route() {
  const [, path = "", search = ""] = /^#\/([^?]*)\??(.*)$/.exec(location.hash) ?? [];
  const [section, database = "", tab = ""] = path.split("/");
  /** @type {Params} */
  const params = Object.fromEntries(new URLSearchParams(search));
  return { section, database, tab, params };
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
  return `#/db/${database}${tab && `/${tab}`}${queryString(params)}`;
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
