// Numbers, sizes and users' text, as people read them.

/**
 * Characters that are invisible or reorder their neighbours. The two joiners are left out, because
 * emoji and several scripts need them.
 */
export const INVISIBLE = /((?!\u200c|\u200d)[\p{Cc}\p{Cf}\p{Cs}\u2028\u2029])/gu;

const NUMBERS = new Intl.NumberFormat("en-US", { maximumFractionDigits: 1 });

/**
 * Replaces invisible characters with their JSON escapes.
 * @param {string} text
 */
export function visible(text) {
  return text.replace(INVISIBLE, (character) => {
    if (character < " ") return JSON.stringify(character).slice(1, -1);
    return character.replace(
      /[^]/g,
      (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`,
    );
  });
}

/**
 * Cuts a text between two characters.
 * @param {string} text
 * @param {number} length
 */
export function shorten(text, length) {
  return text.length <= length ? text : `${text.slice(0, length).replace(/[\ud800-\udbff]$/, "")}…`;
}

/** @param {number} value */
export function number(value) {
  return NUMBERS.format(value);
}

/**
 * @param {number} count
 * @param {string} singular
 */
export function counted(count, singular, plural = `${singular}s`) {
  return `${number(count)} ${count === 1 ? singular : plural}`;
}

/** @param {number} bytes */
export function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(bytes || 1) / 10), units.length - 1);
  return `${number(bytes / 1024 ** power)} ${units[power]}`;
}

/** @param {number} micros */
export function duration(micros) {
  if (micros < 1000) return `${Math.round(micros)} µs`;
  return micros < 1e6 ? `${number(micros / 1000)} ms` : `${number(micros / 1e6)} s`;
}

/**
 * @param {string | number} text a time of the API, or milliseconds since 1970
 * @param {"short" | "medium"} timeStyle medium has seconds
 */
export function time(text, timeStyle = "short") {
  return new Date(text).toLocaleString(undefined, { dateStyle: "medium", timeStyle });
}

/**
 * Begins a message of the server with a capital letter.
 * @param {string} text
 */
export function sentence(text) {
  return text.replace(/^[a-z](?=[a-z]*[ :])/, (letter) => letter.toUpperCase());
}
