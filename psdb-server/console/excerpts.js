// The parts of found documents that have the words. PSDB cuts them out, so a long text never
// reaches the browser.

import { ApiError, collect } from "./api.js";
import { valueOf } from "./client/field.js";
import { highlight, languageArgument } from "./client/search.js";
import { METADATA } from "./document-api.js";
import { h } from "./dom.js";
import { shorten } from "./format.js";
import { print } from "./json.js";
import { literal } from "./lambda.js";

/** @import { TextField } from "./client/search.js" */

/**
 * @typedef {object} Excerpt
 * @property {(string | number)[]} path from the searched value to the text
 * @property {string} text
 * @property {[number, number][]} spans within `text`
 * @property {boolean} cut_before
 * @property {boolean} cut_after
 */

/** In code points, as PSDB counts. */
const LENGTH = 240;
const LEAD = 60;
const MAX_EXCERPTS = 3;
/** A lambda may not call itself as deeply as documents can be nested. */
const MAX_DEPTH = 12;

/** Returns the strings and integers in `value`, each with its path. */
const WALK = `lambda walk, path, value:
  [(path, str(value))] if type(value) in (str, int) else [
    found
    for key, inner in (
      value.items() if isinstance(value, dict)
      else enumerate(value) if isinstance(value, (list, tuple)) else [])
    if type(inner) is not float and len(path) < ${MAX_DEPTH}
    and (path or key not in ${literal(["_id", ...METADATA])})
    for found in walk(walk, path + [key], inner)]`;

/**
 * Returns pairs of an id and its excerpts. A document that exceeds the limits of a lambda has none.
 * @param {string} path of the database
 * @param {string} select from `excerptsLambda`
 * @param {string[]} ids
 * @param {AbortSignal} signal
 * @returns {Promise<[string, Excerpt[]][]>}
 */
export async function readExcerpts(path, select, ids, signal) {
  if (!ids.length) return [];
  const query = { filter: 'lambda d: d["_id"] in ids', select, parameters: { ids } };
  try {
    const { results } = await collect(`${path}/query`, query, signal);
    return results.map((it) => JSON.parse(print(it)));
  } catch (error) {
    if (!(error instanceof ApiError && error.reason === "QUERY_LIMIT")) throw error;
    if (ids.length === 1) return [];
    // One such document stops the whole query.
    return (await Promise.all(ids.map((id) => readExcerpts(path, select, [id], signal)))).flat();
  }
}

/**
 * Returns the lambda that selects the id of a document and its excerpts.
 * @param {TextField} where
 * @param {string} words an expression
 */
export function excerptsLambda({ field, language }, words) {
  const walk = WALK.replace(/\s+/g, " ");
  return [
    'lambda d: [d["_id"], [{"path": path,',
    `"text": text[start:start + ${LENGTH}],`,
    `"spans": [[a - start, b - start] for a, b in spans[:${LENGTH}] if a < start + ${LENGTH}],`,
    `"cut_before": start > 0, "cut_after": start + ${LENGTH} < len(text)}`,
    `for path, text in (lambda walk: walk(walk, [], ${valueOf(field, "d")}))(${walk})`,
    `for spans in [search.spans(text, ${words}${languageArgument(language)})] if spans`,
    `for start in [max(0, min(spans[0][0] - ${LEAD}, len(text) - ${LENGTH}))]`,
    `][:${MAX_EXCERPTS}]]`,
  ].join(" ");
}

/** @param {Excerpt} excerpt */
export function excerptView({ path, text, spans, cut_before, cut_after }) {
  const pieces = highlight(text, spans);
  const parts = pieces.map(({ text, isMatch }, position) => {
    let shown = text.replace(/[\t\n\r]+/g, " ");
    if (isMatch) return h("mark", {}, shown);

    // A cut is usually inside a word. A script without spaces stays as it is.
    if (cut_before && position === 0) shown = shown.replace(/^\S{0,20} /, "");
    if (cut_after && position === pieces.length - 1) shown = shown.replace(/ \S{0,20}$/, "");
    return shown;
  });

  const name = path.map((it) => (typeof it === "number" ? `[${it}]` : `.${it}`)).join("");
  return h(
    "p",
    {},
    name && [h("code", {}, shorten(name.replace(/^\./, ""), 80)), " "],
    h("bdi", {}, cut_before && "… ", parts, cut_after && " …"),
  );
}
