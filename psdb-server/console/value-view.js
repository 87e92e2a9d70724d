// Shows JSON values. The work is bounded for any value: the rest appears when the user asks for it.

import { button } from "./controls.js";
import { fill, h } from "./dom.js";
import { counted, number, shorten } from "./format.js";
import { JsonNumber, isContainer, preview, print } from "./json.js";

/** @import { Json, JsonArray, JsonObject } from "./json.js" */

const CELL_LENGTH = 60;
const STRING_LENGTH = 300;
const MORE_LENGTH = 20_000;
const MORE_LINES = 300;

/**
 * Shows a value on one line. A string has quotes if it could be taken for something else.
 * @param {Json} value
 */
export function inlineValue(value) {
  if (typeof value === "string") {
    const text = shorten(value, CELL_LENGTH);
    if (!/^(|true|false|null|-?[\d.]+)$|^[\s"[{]|\s$/.test(text)) return h("bdi", {}, text);
  }
  return h("bdi", kindOf(value), preview(value, CELL_LENGTH));
}

/**
 * Shows a value as indented JSON.
 * @param {Json} value
 * @param {number} lines how many to show at first
 */
export function jsonView(value, lines) {
  return h("div", "json", node(value, { lines }));
}

/** @param {Json} value */
function kindOf(value) {
  if (value instanceof JsonNumber) return "number";
  if (typeof value === "string") return "string";
  return isContainer(value) ? "container" : "keyword";
}

/**
 * @param {Json} value
 * @param {{ lines: number }} budget
 * @returns {HTMLElement}
 */
function node(value, budget) {
  if (typeof value === "string") return string(value, "string");
  if (!isContainer(value)) return h("span", kindOf(value), print(value));
  if (value instanceof Map)
    return h("span", {}, "{", value.size > 0 && members(value, budget), "}");
  if (value.length > 8 || value.some(isContainer))
    return h("span", {}, "[", members(value, budget), "]");
  return h(
    "span",
    {},
    "[",
    value.flatMap((it, position) => [position > 0 && ", ", node(it, budget)]),
    "]",
  );
}

/**
 * @param {string} text
 * @param {string} kind
 */
function string(text, kind) {
  const element = h("bdi", { class: kind, dir: "ltr" });

  /** @param {number} length */
  function show(length) {
    function extend() {
      show(2 * length + MORE_LENGTH);
      element.querySelector("button")?.focus({ preventScroll: true });
    }
    fill(
      element,
      preview(text, length),
      text.length > length &&
        button(counted(text.length - length, "more character"), extend, "more"),
    );
  }

  show(STRING_LENGTH);
  return element;
}

/**
 * @param {JsonArray | JsonObject} container
 * @param {{ lines: number }} firstBudget
 */
function members(container, firstBudget) {
  const entries = container.entries();
  const more = button("", () => extend({ lines: MORE_LINES }), "more");
  const element = h("div", "members", more);
  let left = container instanceof Map ? container.size : container.length;

  /** @param {{ lines: number }} budget */
  function extend(budget) {
    while (budget.lines > 0) {
      const entry = entries.next().value;
      if (!entry) break;
      budget.lines -= 1;
      left -= 1;
      const [key, value] = entry;
      more.before(
        h(
          "div",
          {},
          typeof key === "string" && [string(key, "key"), ": "],
          node(value, budget),
          left > 0 && ",",
        ),
      );
    }

    if (left) fill(more, `${number(left)} more`);
    else more.remove();
  }

  extend(firstBudget);
  return element;
}
