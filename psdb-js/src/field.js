// The field of a search, written as in an index: a path such as addr."zip.code", or a lambda.

const LAMBDA = /^\s*lambda\s+([\p{L}\p{N}_]+)\s*:([^]*)$/u;
const NAME_IN_PATH = /("(?:\\.|[^"\\])*"|(?!")[^.]*)(\.|$)/y;
const TOKEN = /#.*|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|[\p{L}\p{N}_]+|\S/gu;

export const WHOLE_DOCUMENT = "lambda d: d";

/**
 * Whether PSDB takes this field for a lambda. It has to use its document, so `lambda max: nm` is a
 * name.
 * @param {string} field
 */
export function isComputed(field) {
  const [, parameter, body] = LAMBDA.exec(field) ?? [];
  return Boolean(body?.split(/[^\p{L}\p{N}_]+/u).includes(parameter));
}

/**
 * Returns the name that a lambda has for its document, unless that would hide the module `search`.
 * @param {string} [text]
 */
export function parameterOf(text = "") {
  const name = LAMBDA.exec(text)?.[1];
  return name === "search" ? undefined : name;
}

/**
 * Returns the value of a lambda as an operand. The planner does not look into a call, so the body
 * stands there itself if the names allow it.
 * @param {string} text
 * @param {string} document the name of the document in the result
 */
export function applied(text, document) {
  /** @param {string} code a comment in it would take the closing bracket with it */
  const enclosed = (code) => (/^\w+$/.test(code) ? code : `(${code}${/#/.test(code) ? "\n" : ""})`);

  const [, parameter, body] = LAMBDA.exec(text) ?? [];
  return parameter === document ? enclosed(body.trim()) : `${enclosed(text)}(${document})`;
}

/**
 * Returns the expression that reads a field. It is None if the field or a parent is missing.
 * @param {string} field
 * @param {string} document
 */
export function valueOf(field, document) {
  if (field === WHOLE_DOCUMENT) return document;
  if (isComputed(field)) return applied(field, document);
  // A string of JSON is one of Python too.
  const [first, ...rest] = namesOf(field).map((name) => `.get(${JSON.stringify(name)})`);
  return rest.reduce((parent, step) => `(${parent} or {})${step}`, document + first);
}

/**
 * Writes a path from its names.
 * @param {string[]} names
 */
export function pathOf(names) {
  /** @param {string} name */
  const isPlain = (name) => /^(?!\s*lambda\s)[^".,\p{Cc}]+$/u.test(name);
  return names.map((name) => (isPlain(name) ? name : JSON.stringify(name))).join(".");
}

/**
 * Returns a text that is equal for the usual spellings of one field, since PSDB lists the lambda of
 * an index in a spelling of its own. It ignores spaces, round brackets, the kind of quotes, the name
 * of the document, and the way to read a field.
 * @param {string} field
 */
export function spellingOf(field) {
  const document = (isComputed(field) && parameterOf(field)) || "d";
  const tokens = valueOf(field, document).match(TOKEN) ?? [];
  return tokens
    .filter((token) => !/^[#()]/.test(token))
    .map((token, at, all) => {
      if (/^["']/.test(token)) return `«${token.slice(1, -1).replace(/\\(["'\\])/g, "$1")}»`;
      if (all[at - 1] === ".") return `«${token}»`;
      return token === document ? "$" : token;
    })
    .join(" ")
    .replace(/ or \{ \}| \. «get»(?= «)| \.(?= «)| \[( «[^»]*») \]/g, "$1");
}

/** @param {string} path */
function namesOf(path) {
  const names = [];
  for (let start = 0, more = true; more; start = NAME_IN_PATH.lastIndex) {
    NAME_IN_PATH.lastIndex = start;
    const [, name, dot] = NAME_IN_PATH.exec(path) ?? [];
    try {
      names.push(name.startsWith('"') ? JSON.parse(name) : name);
    } catch {
      throw new TypeError(`'${path}' is not a path: a name in quotes is written as in JSON`);
    }
    more = Boolean(dot);
  }
  return names;
}
