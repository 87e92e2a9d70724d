// The source text of lambdas: its tokens, and safe ways to write values and fields into it.

import { INVISIBLE } from "./format.js";
import { JsonNumber } from "./json.js";

/** @import { Json } from "./json.js" */

/** The user may leave this out. */
export const PREFIX = "lambda d: ";

const TOKENS = new RegExp(
  [
    /(?<string>"(?:\\[^]?|[^"\\])*"?|'(?:\\[^]?|[^'\\])*'?)/,
    /(?<number>\d[\w.]*)/,
    /(?<keyword>(?:lambda|and|or|not|in|is|if|else|for|True|False|None)\b)/,
    /(?<plain>\w+|[^\w"']+)/,
  ]
    .map((part) => part.source)
    .join("|"),
  "g",
);

/** @param {string} text */
export function hasPrefix(text) {
  return /^\s*lambda\b/.test(text);
}

/** Returns the lambda for what the user has typed, or nothing for an empty text. */
export function source(text = "") {
  if (!text.trim()) return undefined;
  return hasPrefix(text) ? text : PREFIX + text;
}

/**
 * Returns a typed lambda as an expression over `d` that can be an operand.
 * @param {string} text
 */
export function operand(text) {
  const body = text.replace(/^\s*lambda\s+d\s*:/, "").trim();
  // A comment would take the closing bracket with it.
  const hasComment = tokens(body).some((it) => it.kind === "plain" && it.text.includes("#"));
  const enclosed = hasComment ? `(${body}\n)` : `(${body})`;
  if (hasPrefix(body)) return `${enclosed}(d)`;
  return /^[\w.[\]"']+$/.test(body) ? body : enclosed;
}

/**
 * Splits any text, also an unfinished lambda.
 * @param {string} text
 */
export function tokens(text) {
  return Array.from(text.matchAll(TOKENS), (match) => ({
    kind: Object.entries(match.groups ?? {}).find(([, found]) => found)?.[0] ?? "plain",
    text: match[0],
    start: match.index,
  }));
}

/**
 * Writes a value in Python.
 * @param {Json} value
 * @returns {string}
 */
export function literal(value) {
  if (value === null) return "None";
  if (typeof value === "boolean") return value ? "True" : "False";
  if (value instanceof JsonNumber) return value.text;
  if (Array.isArray(value)) return `[${value.map(literal).join(", ")}]`;
  if (value instanceof Map)
    return `{${[...value].map(([key, it]) => `${literal(key)}: ${literal(it)}`).join(", ")}}`;

  // Python does not join surrogates as JSON does.
  return JSON.stringify(value).replace(INVISIBLE, (character) => {
    const digits = Number(character.codePointAt(0)).toString(16);
    return digits.length > 4 ? `\\U${digits.padStart(8, "0")}` : `\\u${digits.padStart(4, "0")}`;
  });
}

/**
 * Writes the access to a field, such as d["made"]["country"].
 * @param {string[]} path
 */
export function access(path, variable = "d") {
  return variable + path.map((name) => `[${literal(name)}]`).join("");
}

/**
 * As `access`, but a path through a missing or null parent is null.
 * @param {string[]} path
 */
export function lenientAccess([first, ...rest]) {
  if (!rest.length) return access([first]);
  return rest.reduce(
    (parent, name) => `(${parent} or {}).get(${literal(name)})`,
    `d.get(${literal(first)})`,
  );
}
