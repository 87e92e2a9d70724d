// Shows one page of results, as a table or as JSON.

import { table } from "./controls.js";
import { METADATA } from "./document-api.js";
import { h } from "./dom.js";
import { counted, shorten } from "./format.js";
import { JsonNumber } from "./json.js";
import { literal } from "./lambda.js";
import { NO_PANEL, go, linkWith, route } from "./router.js";
import { inlineValue, jsonView } from "./value-view.js";

/** @import { Json, JsonObject } from "./json.js" */
/** @import { Ticks } from "./selection.js" */

const MAX_COLUMNS = 30;
const JSON_LINES = 30;

/** Returns the links that choose between the two forms. */
export function viewLinks() {
  const asJson = route().params.view === "json";
  return [
    h("a", { href: linkWith({ view: "" }), "aria-current": !asJson && "true" }, "Table"),
    h("a", { href: linkWith({ view: "json" }), "aria-current": asJson && "true" }, "JSON"),
  ];
}

/**
 * @param {Json[]} results
 * @param {boolean} stored whether they are documents, and not values of select
 */
export function resultsAsJson(results, stored) {
  return h(
    "div",
    "card json-list",
    results.map((it) =>
      h("article", {}, stored && it instanceof Map && documentLink(it), jsonView(it, JSON_LINES)),
    ),
  );
}

/**
 * @param {Json[]} results
 * @param {boolean} stored as above
 * @param {Ticks} [ticks]
 */
export function resultsAsTable(results, stored, ticks) {
  const objects = results.every((it) => it instanceof Map)
    ? results
    : results.map((it) => new Map([["value", it]]));
  const { columns, omitted } = chooseColumns(objects, stored);
  const numeric = columns.flatMap((name, column) =>
    objects.every((it) => (it.get(name) ?? null) === null || it.get(name) instanceof JsonNumber)
      ? [ticks ? column + 1 : column]
      : [],
  );

  const rows = objects.map((object) =>
    columns.map((name) => {
      if (stored && name === "_id") return documentLink(object);
      const value = object.get(name);
      return value !== undefined && inlineValue(value);
    }),
  );
  const headings = columns.map(stored ? sortLink : heading);
  if (ticks) {
    headings.unshift(ticks.heading);
    rows.forEach((cells, row) => cells.unshift(ticks.cells[row]));
  }

  const element = table("Results", headings, rows, numeric);
  element.classList.add("results");
  element.addEventListener("click", ({ target }) => {
    if (
      !(target instanceof Element) ||
      target.closest("a, td:has(.tick)") ||
      getSelection()?.toString()
    )
      return;
    const link = target.closest("tbody tr")?.querySelector("a");
    if (link) go(link.hash);
  });

  return h(
    "div",
    "stack",
    element,
    omitted > 0 &&
      h("small", {}, `The table leaves out ${counted(omitted, "field")}. JSON shows all.`),
  );
}

/**
 * Chooses the most frequent fields, in the order in which they appear.
 * @param {JsonObject[]} objects
 * @param {boolean} stored
 */
function chooseColumns(objects, stored) {
  /** @type {Map<string, number>} */
  const counts = new Map(stored ? [["_id", 0]] : []);
  for (const object of objects) {
    for (const name of object.keys()) counts.set(name, (counts.get(name) ?? 0) + 1);
  }
  if (stored) METADATA.forEach((name) => counts.delete(name));

  const frequent = new Map([...counts].sort((a, b) => b[1] - a[1]).slice(0, MAX_COLUMNS));
  return {
    columns: [...counts.keys()].filter((name) => frequent.has(name)),
    omitted: counts.size - frequent.size,
  };
}

/** @param {string} name */
function heading(name) {
  return h("bdi", {}, shorten(name, 40) || '""');
}

/**
 * Each click goes on: ascending, descending, not sorted.
 * @param {string} name
 */
function sortLink(name) {
  const { sort, desc } = route().params;
  const key = `d.get(${literal(name)})`;
  if (sort !== key)
    return h(
      "a",
      {
        href: linkWith({ sort: key, desc: "", ...NO_PANEL }),
        title: "Sort",
        "data-focus": key,
      },
      heading(name),
    );

  const href = linkWith({ sort: desc ? "" : key, desc: desc ? "" : "1", ...NO_PANEL });
  return h("a", { href, class: "sorted", "data-focus": key }, heading(name), desc ? " ↓" : " ↑");
}

/** @param {JsonObject} stored */
function documentLink(stored) {
  return linkToDocument(String(stored.get("_id")));
}

/** @param {string} id */
export function linkToDocument(id) {
  return h(
    "a",
    {
      class: "document-link",
      href: linkWith({ ...NO_PANEL, doc: id }),
      "data-focus": `document ${id}`,
    },
    h("bdi", {}, id.trim() ? shorten(id, 60) : `"${id}"`),
  );
}
