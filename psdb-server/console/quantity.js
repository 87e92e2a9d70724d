// A number with a unit, such as an age: its fields and its text.

import { labelled, select } from "./controls.js";
import { h } from "./dom.js";
import { counted } from "./format.js";

/** @typedef {Record<string, number>} Units the smallest first */

export const AGES = { seconds: 1000, minutes: 60_000, hours: 3_600_000, days: 86_400_000 };

/** @param {number} millis */
export function ageText(millis) {
  const [unit, factor] = unitOf(millis, AGES);
  return counted(millis / factor, unit.slice(0, -1));
}

/**
 * The fields for a number and its unit.
 * @param {string} label
 * @param {number} value
 * @param {Units} units
 */
export function quantity(label, value, units) {
  const [name, factor] = unitOf(value, units);
  const input = h("input", {
    type: "number",
    min: 0,
    step: "any",
    required: true,
    value: value / factor,
  });
  const unit = select(Object.fromEntries(Object.keys(units).map((it) => [it, it])));
  unit.value = name;
  unit.setAttribute("aria-label", `Unit of ${label.toLowerCase()}`);

  return {
    element: h("div", "quantity", labelled(label, input), unit),
    value: () => Math.round(input.valueAsNumber * units[unit.value]),
  };
}

/**
 * Returns the largest unit in which a value is whole, or else the smallest.
 * @param {number} value
 * @param {Units} units
 */
function unitOf(value, units) {
  const entries = Object.entries(units);
  return entries.findLast(([, factor]) => value % factor === 0) ?? entries[0];
}
