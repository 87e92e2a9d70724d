// JSON whose integers are exact: one that a number cannot hold is a bigint.

import { randomKey } from "./http.js";

const KEPT = ["Object", "Array", "String", "Boolean", "Null", "Undefined"];
const MANY_DIGITS = /\d{16}/;
const QUOTE_ESCAPE_OR_NUMBER = /"|\\[^]|-?\d[\d.eE+-]*/g;

/**
 * @param {string} text
 * @returns {any}
 */
export function parse(text) {
  if (!MANY_DIGITS.test(text)) return JSON.parse(text);

  // A large integer passes JSON.parse as a string with a mark, which no stored text can have.
  const mark = randomKey();
  let isInString = false;
  const marked = text.replace(QUOTE_ESCAPE_OR_NUMBER, (token) => {
    if (token === '"') isInString = !isInString;
    const isLarge = !isInString && /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));
    return isLarge ? `"${mark}${token}"` : token;
  });
  return JSON.parse(marked, (_, value) =>
    typeof value === "string" && value.startsWith(mark) ? BigInt(value.slice(mark.length)) : value,
  );
}

/**
 * Throws a TypeError for a value that JSON.stringify would silently turn into another one.
 * @param {unknown} root
 */
export function stringify(root) {
  let mark = "";
  const text = JSON.stringify(root, function (key, value) {
    const given = this[key];
    // JSON.stringify would write a large float as an integer, with other digits.
    const isLarge = Number.isInteger(value) && !Number.isSafeInteger(value);
    if (typeof given === "bigint" || isLarge) {
      return (mark ||= randomKey()) + (isLarge ? value.toExponential() : given);
    }

    // A Buffer and an invalid Date have a toJSON that loses what they are.
    const isLost = ArrayBuffer.isView(given) || (given instanceof Date && value === null);
    const kind = Object.prototype.toString
      .call(isLost ? given : value)
      .slice("[object ".length, -1);
    if (kind === "Number" ? Number.isFinite(value) : KEPT.includes(kind)) return value;
    const name = kind === "Number" || kind === "Date" ? String(given) : kind;
    throw new TypeError(`JSON has no form for the ${name} in the field '${key}'`);
  });
  return mark ? text.replace(new RegExp(`"${mark}([^"]+)"`, "g"), "$1") : text;
}
