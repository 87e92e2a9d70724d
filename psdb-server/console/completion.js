// What can follow at the caret in a lambda: fields, their values, functions and methods.
//
// The names are those of docs/query-language.md.

import { access, literal, tokens } from "./lambda.js";

/** @import { Field } from "./messages.js" */

/**
 * @typedef {{ label: string, detail: string, insert: string, from: number, to: number }} Completion
 *   `insert` replaces the text between `from` and `to`
 */

const MAX_COMPLETIONS = 50;
const MAX_LENGTH = 4000;

const GLOBALS = `len( min( max( sum( any( all( abs( round( sorted( reversed( isinstance( enumerate(
  zip( map( filter( range( str( int( float( bool( list( dict( set( tuple( type( datetime date
  timedelta( timezone math re search now True False None`;

const MODULES = new Map(
  Object.entries({
    re: "search( match( fullmatch( findall( sub( I M S",
    search: "matches( bm25( relevance( spans( words( cosine( dot( distance(",
    datetime: "fromisoformat( strptime( fromtimestamp( utcfromtimestamp( now( utcnow( min max",
    date: "fromisoformat( fromtimestamp( today( min max",
    timezone: "utc",
    math: `floor( ceil( trunc( fabs( copysign( fmod( fsum( gcd( lcm( isnan( isinf( isfinite(
      isclose( sqrt( hypot( dist( radians( degrees( pow( exp( log( log2( log10( log1p( sin( cos(
      tan( asin( acos( atan( atan2( tanh( pi tau e inf nan`,
  }),
);

const METHODS = new Map(
  Object.entries({
    string: `lower( upper( startswith( endswith( title( capitalize( casefold( strip( lstrip( rstrip(
      split( rsplit( splitlines( join( replace( find( rfind( index( count( isdigit( isalpha(
      isalnum( isspace( isupper( islower( zfill( removeprefix( removesuffix( partition( format(`,
    array: "index( count(",
    object: "get( keys( values( items(",
    time: `year month day hour minute second weekday( isoweekday( isocalendar( isoformat( strftime(
      date( timestamp( astimezone( days seconds total_seconds(`,
  }),
);

const NAME = String.raw`[\p{L}_][\p{L}\p{N}_]*`;
const STRING = String.raw`"(?:\\.|[^"\\])*"|'[^'\\]*'`;
const STEP = String.raw`\.get\((${STRING})\)|\[(${STRING})\]|\.(${NAME})`;
/** A name with the fields after it, at the end of a text. */
const CHAIN = new RegExp(String.raw`(?<![\p{L}\p{N}_.])(${NAME})((?:${STEP})*)$`, "u");

/**
 * @param {string} text
 * @param {number} caret
 * @param {Field[]} described
 * @returns {Completion[]}
 */
export function complete(text, caret, described) {
  if (caret > MAX_LENGTH || /^\s*lambda\b[^:]*$/.test(text.slice(0, caret))) return [];
  const variable = /^\s*lambda\s+(\w+)/.exec(text)?.[1] ?? "d";
  const fields = described.filter(({ path }) => !path.includes("[]"));

  const word = wordAt(text, caret);
  if (!word) return [];
  const { typed, from, to, quoted } = word;

  // What stands before the word: an operator, and before that perhaps a field.
  const before = text.slice(0, from);
  const operator = /(\.get\(|\[|\.|\s*[=!]=\s*)$/.exec(before)?.[0] ?? "";
  const [, root, steps = ""] = CHAIN.exec(before.slice(0, from - operator.length)) ?? [];
  const owner = root === variable ? access(pathOf(steps)) : undefined;
  const field = fields.find(({ path }) => access(path) === owner);
  const children = fields.filter(({ path }) => access(path.slice(0, -1)) === owner);

  /** @param {string} detail */
  const names = (detail, list = "") =>
    (list.match(/\S+/g) ?? []).map((insert) => ({
      label: insert.replace("(", "()"),
      detail,
      insert,
      from,
      to,
    }));

  /**
   * @param {string} open
   * @param {string} close
   */
  const keys = (open, close) =>
    children.map(({ path, types }) => {
      const label = path[path.length - 1];
      const closed = operator !== "." && text[to] === close;
      const insert =
        open + literal(label) + (operator === ".get(" && text[to] === "," ? "" : close);
      return {
        label,
        detail: types.join(", "),
        insert,
        from: from - operator.length,
        to: closed ? to + 1 : to,
      };
    });

  function candidates() {
    if (owner && operator === "[") return keys("[", "]");
    if (owner && operator === ".get(") return keys(".get(", ")");
    if (field && operator.includes("=") && (quoted || !typed)) {
      return field.examples
        .map(literal)
        .map((insert) => ({ label: insert, detail: "example", insert, from, to }));
    }
    if (quoted) return [];

    if (operator === ".") {
      if (!owner && root && MODULES.has(root)) return names(root, MODULES.get(root));
      const types = owner && !steps ? ["object"] : (field?.types ?? [...METHODS.keys()]);
      return [
        ...keys("[", "]"),
        ...types.flatMap((type) => names(`of ${type}`, METHODS.get(type))),
      ];
    }

    const paths = fields.map(({ path, types }) => ({
      label: path.join("."),
      detail: types.join(", "),
      insert: access(path, variable),
      from,
      to,
    }));
    return [...paths, ...names("built in", GLOBALS)];
  }

  /** @param {Completion} it */
  const position = (it) => it.label.toLowerCase().indexOf(typed.toLowerCase());
  const found = candidates().filter((it) => position(it) >= 0);
  return found
    .sort((a, b) => Math.sign(position(a)) - Math.sign(position(b)))
    .slice(0, MAX_COMPLETIONS);
}

/**
 * Returns the unfinished name or string at the caret, which may be empty.
 * @param {string} text
 * @param {number} caret
 */
function wordAt(text, caret) {
  const token = tokens(text).findLast(({ start }) => start < caret);
  if (token?.kind === "number" || token?.kind === "keyword") return undefined;

  if (token?.kind === "string") {
    const end = token.start + token.text.length;
    const closed = token.text.length > 1 && token.text.endsWith(token.text[0]);
    if (closed && caret === end) return undefined;
    // A quote further away may open the next string, and the text up to it must stay.
    const to = closed && /^[\p{L}\p{N}_]*["']$/u.test(text.slice(caret, end)) ? end : caret;
    return { typed: text.slice(token.start + 1, caret), from: token.start, to, quoted: true };
  }

  const typed = /[\p{L}\p{N}_]*$/u.exec(text.slice(0, caret))?.[0] ?? "";
  const rest = typed && (/^[\p{L}\p{N}_]*/u.exec(text.slice(caret))?.[0] ?? "");
  return { typed, from: caret - typed.length, to: caret + rest.length, quoted: false };
}

/**
 * @param {string} steps such as .made["country"]
 * @returns {string[]}
 */
function pathOf(steps) {
  return Array.from(steps.matchAll(new RegExp(STEP, "gu")), ([, argument, subscript, name]) => {
    const quoted = argument ?? subscript;
    try {
      return name ?? JSON.parse(quoted);
    } catch {
      return quoted.slice(1, -1);
    }
  });
}
