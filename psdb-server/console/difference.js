// Finds the fields in which two versions of a document differ.

import { print } from "./json.js";

/** @import { Json } from "./json.js" */

/**
 * Compares objects field by field, and other values as a whole. An absent value is `undefined`.
 * @param {Json | undefined} before
 * @param {Json | undefined} after
 * @param {string[]} path
 * @returns {{ path: string[], before?: Json, after?: Json }[]}
 */
export function differences(before, after, path = []) {
  if (before instanceof Map && after instanceof Map) {
    return [...new Set([...before.keys(), ...after.keys()])].flatMap((name) =>
      differences(before.get(name), after.get(name), [...path, name]),
    );
  }
  const equal = before !== undefined && after !== undefined && print(before) === print(after);
  return equal ? [] : [{ path, before, after }];
}
