// Reads and prints JSON without loss.
//
// JSON.parse rounds integers above 2^53, turns 1.0 into 1, and moves keys that look like integers
// to the front. So a number keeps its text here, and an object is a Map.

import { shorten, visible } from "./format.js";

/**
 * @typedef {null | boolean | string | JsonNumber | JsonArray | JsonObject} Json
 * @typedef {Json[]} JsonArray
 * @typedef {Map<string, Json>} JsonObject
 */

/** More than any stored document has, and less than the stack allows. */
const MAX_DEPTH = 500;
const NUMBER = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
const WORD = /true|false|null/y;
const SPACE = /[ \t\r\n]*/y;
const QUOTE_OR_ESCAPE = /"|\\[^]/g;

export class JsonNumber {
  /** @param {string} text */
  constructor(text) {
    this.text = text;
  }
}

export class JsonError extends Error {
  /**
   * @param {string} problem
   * @param {string} text
   * @param {number} offset
   */
  constructor(problem, text, offset) {
    const lines = text.slice(0, offset).split("\n");
    super(`${problem} at line ${lines.length}, column ${[...lines[lines.length - 1]].length + 1}.`);
    this.offset = offset;
  }
}

/**
 * Throws a JsonError for invalid text, and for a repeated key.
 * @param {string} text
 * @returns {Json}
 */
export function parse(text) {
  let offset = 0;

  /** @param {RegExp} pattern */
  function match(pattern) {
    pattern.lastIndex = offset;
    const found = pattern.exec(text)?.[0];
    if (found) offset = pattern.lastIndex;
    return found;
  }

  /** @param {string} character */
  function take(character) {
    if (text[offset] <= " ") match(SPACE);
    if (text[offset] !== character) return false;
    offset += 1;
    return true;
  }

  /**
   * Reads a string after its opening quote.
   * @returns {string}
   */
  function string() {
    const start = offset - 1;
    while (match(QUOTE_OR_ESCAPE)?.startsWith("\\"));
    try {
      return JSON.parse(text.slice(start, offset));
    } catch {
      throw new JsonError("Invalid or unclosed string", text, start);
    }
  }

  /**
   * @param {string} end
   * @param {() => void} element
   */
  function sequence(end, element) {
    if (take(end)) return;
    do element();
    while (take(","));
    if (!take(end)) throw new JsonError(`Expected a comma or ${end}`, text, offset);
  }

  /**
   * @param {number} depth
   * @returns {Json}
   */
  function value(depth) {
    if (depth > MAX_DEPTH) throw new JsonError("Too deeply nested", text, offset);
    if (take('"')) return string();

    if (take("[")) {
      /** @type {JsonArray} */
      const array = [];
      sequence("]", () => array.push(value(depth + 1)));
      return array;
    }

    if (take("{")) {
      /** @type {JsonObject} */
      const object = new Map();
      sequence("}", () => {
        if (!take('"')) throw new JsonError("Expected a key in double quotes", text, offset);
        const start = offset - 1;
        const key = string();
        if (object.has(key)) throw new JsonError("Repeated key", text, start);
        if (!take(":")) throw new JsonError("Expected a colon", text, offset);
        object.set(key, value(depth + 1));
      });
      return object;
    }

    const digits = match(NUMBER);
    if (digits) return new JsonNumber(digits);
    const word = match(WORD);
    if (word) return JSON.parse(word);
    throw new JsonError("Expected a value", text, offset);
  }

  const result = value(0);
  match(SPACE);
  if (offset < text.length) throw new JsonError("Expected the end", text, offset);
  return result;
}

/**
 * Prints indented JSON, with escapes for invisible characters.
 * @param {Json} value
 * @param {number} levels how many levels are indented; a deeper container is on one line
 * @returns {string}
 */
export function print(value, levels = Infinity, indent = "") {
  if (value instanceof JsonNumber) return value.text;
  if (!isContainer(value)) return visible(JSON.stringify(value));

  if (levels === 0) {
    if (Array.isArray(value)) return `[${value.map((it) => print(it, 0)).join(", ")}]`;
    return `{${[...value].map(([key, it]) => `${print(key)}: ${print(it, 0)}`).join(", ")}}`;
  }

  const inner = `${indent}  `;
  if (value instanceof Map) {
    const fields = [...value].map(
      ([key, it]) => `${inner}${print(key)}: ${print(it, levels - 1, inner)}`,
    );
    return value.size ? `{\n${fields.join(",\n")}\n${indent}}` : "{}";
  }

  const elements = value.map((it) => print(it, levels - 1, inner));
  if (!value.some(isContainer)) return `[${elements.join(", ")}]`;
  return `[\n${inner}${elements.join(`,\n${inner}`)}\n${indent}]`;
}

/**
 * As `print`, but indents only as many levels as fit into about `lines` lines.
 * @param {Json} value
 * @param {number} lines
 */
export function printWithin(value, lines) {
  let level = [value];
  for (let levels = 0, left = lines; level.length; levels++) {
    const indented = level
      .filter(isContainer)
      .filter((it) => it instanceof Map || it.some(isContainer));
    level = indented.flatMap((it) => [...it.values()]);
    left -= level.length + indented.length;
    if (left < 0) return print(value, levels);
  }
  return print(value);
}

/**
 * Prints the beginning of a value on one line. The cost depends only on `length`.
 * @param {Json} value
 * @param {number} length
 * @returns {string}
 */
export function preview(value, length) {
  if (typeof value === "string") return print(shorten(value, Math.max(length, 0)));
  if (!isContainer(value)) return print(value);

  let text = "";
  for (const [key, element] of value.entries()) {
    if (text) text += ", ";
    if (text.length >= length) {
      text += "…";
      break;
    }
    if (typeof key === "string") text += `${preview(key, length - text.length)}: `;
    text += preview(element, length - text.length - 2);
  }
  return value instanceof Map ? `{${text}}` : `[${text}]`;
}

/**
 * @param {Json} value
 * @returns {value is JsonArray | JsonObject}
 */
export function isContainer(value) {
  return value instanceof Map || Array.isArray(value);
}
