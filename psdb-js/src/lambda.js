// Lambdas whose values are parameters.

/** @import { Lambda } from "./index.js" */

/** An object from outside, such as parsed JSON, can never pass for one of these. */
const made = new WeakSet();

/** @type {typeof import("./index.js").lambda} */
export function lambda(code, ...values) {
  if (!Array.isArray(code?.raw)) throw new TypeError("write it as a template: lambda`d: d.year`");
  if (values.some((it) => it === undefined || typeof it === "function")) {
    throw new TypeError("a value of this lambda is undefined or a function");
  }
  if (values.some((_, at) => /^(["'])\1$/.test(code.raw[at].slice(-1) + code.raw[at + 1][0]))) {
    throw new TypeError("write no quotes around a ${value} in a lambda");
  }
  // The tag keeps it from being stored as an object.
  const result = { code: code.raw, values, [Symbol.toStringTag]: "lambda" };
  made.add(result);
  return result;
}

/**
 * @param {any} value
 * @returns {value is Lambda}
 */
export function isLambda(value) {
  return made.has(value);
}

/**
 * Returns the value if it is a lambda or missing. A text in its place would run as code.
 * @param {Lambda | undefined} value
 */
export function checked(value) {
  if (value === undefined || isLambda(value)) return value;
  throw new TypeError("this needs a lambda, such as lambda`d: d.year < ${year}`");
}

/**
 * Returns the fields of a request with texts in place of its lambdas, and with their `parameters`.
 * Equal code gets equal names, so a node compiles it once.
 * @param {object} fields
 */
export function bind(fields) {
  /** @type {[string, unknown][]} */
  const parameters = [];

  /** @param {Lambda} it */
  function text({ code, values }) {
    const all = code[0] + values.map((it, at) => `(${name(it)})${code[at + 1]}`).join("");
    // Python allows a line break only between brackets.
    return `lambda ${all.includes("\n") ? `${all.trim().replace(":", ": (")}\n)` : all}`;
  }

  /**
   * @param {unknown} value
   * @returns {string}
   */
  function name(value) {
    if (isLambda(value)) return text(value);
    const own = `_value${parameters.length}`;
    parameters.push([own, value]);
    return value instanceof Date ? `datetime.fromisoformat(${own})` : own;
  }

  /** @type {(value: any, key?: string) => any} */
  function visit(value, key) {
    if (key === "document" || key === "patch" || typeof value !== "object" || !value) return value;
    if (isLambda(value)) return text(value);
    if (Array.isArray(value)) return value.map((it) => visit(it));
    return Object.fromEntries(Object.entries(value).map(([key, it]) => [key, visit(it, key)]));
  }

  const bound = visit(fields);
  return parameters.length ? { ...bound, parameters: Object.fromEntries(parameters) } : bound;
}
