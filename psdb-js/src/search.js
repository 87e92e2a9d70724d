// Writes the lambdas of a search by words or by a vector, and cuts a text by its spans. The console
// uses it too. PSDB has no request for a search: it is a query with a sort and a limit.

import { WHOLE_DOCUMENT, applied, isComputed, parameterOf, spellingOf, valueOf } from "./field.js";
import { PsdbError } from "./http.js";

/** @import { Index, Metric, Piece } from "./index.js" */

/**
 * @typedef {{ field: string, language?: string }} TextField
 *
 * @typedef {object} Search
 * @property {{ filter?: string, order: { key: string, descending: boolean } }} query
 * @property {string} document the name of the document in the expressions below
 * @property {string} score
 * @property {string} [spans]
 */

const METRICS = ["cosine", "dot", "distance"];

/**
 * Fills in the field and the language from the text indexes.
 * @param {readonly Pick<Index, "name" | "fields" | "text">[]} indexes
 * @param {string} [field] without it, that of the only text index, or the whole document
 * @param {string} [language] without it, that of the text index on the field
 * @returns {TextField}
 */
export function textField(indexes, field, language) {
  const texts = indexes.filter((index) => index.text);
  if (field === undefined && texts.length > 1) {
    const names = texts.map((index) => `'${index.name}'`).join(", ");
    throw new PsdbError({
      message: `the database has several text indexes: ${names}; name the field to search in`,
      code: "INVALID_ARGUMENT",
      reason: "INVALID_REQUEST",
      outcome: "not_applied",
      retryable: false,
      field: "field",
    });
  }

  const chosen = field ?? texts[0]?.fields[0] ?? WHOLE_DOCUMENT;
  const index = texts.find((it) => spellingOf(it.fields[0]) === spellingOf(chosen));
  return { field: chosen, language: language ?? index?.text };
}

/**
 * @param {TextField} where
 * @param {string} words an expression, such as the name of a parameter
 * @param {{ anyWord?: boolean, filter?: string }} options
 * @returns {Search}
 */
export function textSearch({ field, language }, words, { anyWord, filter }) {
  const document = documentName(field, filter);
  const text = valueOf(field, document);
  const all = `${text}, ${words}${languageArgument(language)}`;

  const matches = `search.matches(${all}${anyWord ? ", any_word=True" : ""})`;
  const condition = filter ? `${matches} and ${applied(filter, document)}` : matches;
  const score = `search.bm25(${all})`;
  return {
    query: {
      filter: `lambda ${document}: ${condition}`,
      order: { key: `lambda ${document}: ${score}`, descending: true },
    },
    document,
    score,
    spans: `search.spans(${all}) if isinstance(${text}, str) else []`,
  };
}

/**
 * Returns what follows the words in a call of the module `search`.
 * @param {string | undefined} language
 */
export function languageArgument(language) {
  return language === undefined || language === "none" ? "" : `, ${JSON.stringify(`${language}`)}`;
}

/**
 * @param {string} field
 * @param {string} vector an expression, such as the name of a parameter
 * @param {{ metric?: Metric, candidates?: number, filter?: string }} options
 * @returns {Search}
 */
export function vectorSearch(field, vector, { metric = "cosine", candidates, filter }) {
  if (!METRICS.includes(metric)) throw new TypeError(`a metric is one of ${METRICS.join(", ")}`);
  if (candidates !== undefined && !(Number.isSafeInteger(candidates) && candidates > 0)) {
    throw new TypeError("candidates is a positive integer");
  }

  const document = documentName(field);
  const call = `search.${metric}(${valueOf(field, document)}, ${vector}`;
  const key = `lambda ${document}: ${call}${candidates ? `, candidates=${candidates}` : ""})`;
  return {
    query: { filter, order: { key, descending: metric !== "distance" } },
    document,
    score: `${call})`,
  };
}

/** @type {typeof import("./index.js").highlight} */
export function highlight(text, spans) {
  /** @type {Piece[]} */
  const pieces = [];
  let codePoints = 0;
  let units = 0;

  /** @type {(end: number, isMatch: boolean) => void} */
  function take(end, isMatch) {
    const start = units;
    for (; codePoints < end && units < text.length; codePoints++) {
      units += Number(text.codePointAt(units)) > 0xffff ? 2 : 1;
    }
    if (units > start) pieces.push({ text: text.slice(start, units), isMatch });
  }

  for (const [start, end] of spans) {
    take(start, false);
    take(end, true);
  }
  if (units < text.length) pieces.push({ text: text.slice(units), isMatch: false });
  return pieces;
}

/**
 * Chooses the name with which indexes can serve the field, and if possible the filter too.
 * @param {string} field
 * @param {string} [filter]
 */
function documentName(field, filter) {
  const isFree = !isComputed(field) || field === WHOLE_DOCUMENT;
  return parameterOf(isFree ? filter : field) ?? "d";
}
