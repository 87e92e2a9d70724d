// The pipeline of a chart, and the filter that finds the documents of one of its groups.
//
// A key arrives as JSON, in which a tuple is a list, a time a text and a duration a number. None of
// these equals its origin in a lambda. So the server also writes each computed key in Python.

import { literal, operand, source } from "./lambda.js";

/** @import { JsonObject } from "./json.js" */

/**
 * @typedef {{ group: string, filter: string, of: string, each: boolean, measure: string,
 *   order: string }} Chart
 */

/** The field of a result that has its key in Python. */
export const KEY_SOURCE = "(key)";

const MAX_KEY_LENGTH = 4000;
const ELEMENT = "(element)";
const NAME = String.raw`(?:"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*')`;
/** A field, as users and `lenientAccess` write it. */
const STORED_VALUE = new RegExp(
  String.raw`^\(*d(?:\.get\(${NAME}\)|\.\w+|\[${NAME}\]| or \{\}\))+\)?$`,
);

/**
 * Returns the steps whose results are the groups.
 * @param {Chart} chart
 * @param {number} limit
 * @param {boolean} forLinks adds what `groupFilter` needs
 */
export function chartSteps({ group, filter, of, each, measure, order }, limit, forLinks) {
  let list = source(group);
  let key = each ? `lambda d: d["${ELEMENT}"]` : source(group);
  const aggregates = [{ name: measure, [measure]: measure === "count" ? {} : source(of) }];

  // A stored value is JSON already, and a group that only counts it can use an index.
  if (forLinks && !STORED_VALUE.test(operand(group))) {
    const written = `f"{k!r}"[:${MAX_KEY_LENGTH + 1}]`;
    if (each) {
      // As in `unnest`, null has no elements, and another value that is no list raises.
      const elements = "[] if v is None else v if isinstance(v, tuple) else [] + v";
      const pairs = `[[k, ${written}] for k in (${elements})]`;
      list = `lambda d: (lambda v: ${pairs})(${operand(group)})`;
      key = `lambda d: d["${ELEMENT}"][0]`;
    }
    const value = each ? `d["${ELEMENT}"][1]` : `(lambda k: ${written})(${operand(group)})`;
    aggregates.push({ name: KEY_SOURCE, min: `lambda d: ${value}` });
  }

  return [
    source(filter) && { filter: source(filter) },
    each && { unnest: { list, name: ELEMENT } },
    { group: { keys: [{ name: "group", value: key }], aggregates } },
    order !== "key" && {
      sort: { keys: [{ key: `lambda g: g["${measure}"]`, descending: order === "largest" }] },
    },
    { limit },
  ].filter(Boolean);
}

/**
 * Returns nothing if the key is too long for a link.
 * @param {Chart} chart
 * @param {JsonObject} result
 */
export function groupFilter({ group, filter, each }, result) {
  const written = result.get(KEY_SOURCE);
  const key = typeof written === "string" ? written : literal(result.get("group") ?? null);
  if (key.length > MAX_KEY_LENGTH) return undefined;

  // `in` also searches texts and objects, which have no elements in the chart.
  const value = operand(group);
  const isEqual = key === "None" ? isNull(value) : `${value} == ${key}`;
  const condition = each ? `isinstance(${value}, (list, tuple)) and ${key} in ${value}` : isEqual;
  return source(filter) ? `${operand(filter)} and ${condition}` : condition;
}

/**
 * The condition that a key is null or unknown. An index serves the first form.
 * @param {string} value
 */
function isNull(value) {
  return STORED_VALUE.test(value) && !/\[|\.(?!get\()/.test(value)
    ? `${value} == None`
    : `([${value}] or [None]) == [None]`;
}
