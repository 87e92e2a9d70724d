// The documents that the user has ticked in the table.
//
// A tick belongs to one version on the present page. It ends when the page no longer shows that
// version, so that nothing is deleted unseen.

import { button } from "./controls.js";
import { askDeletion } from "./delete-dialog.js";
import { fill, h } from "./dom.js";
import { number, shorten } from "./format.js";
import { print } from "./json.js";

/** @import { Seen } from "./delete-dialog.js" */
/** @import { Json } from "./json.js" */

/** @typedef {{ heading: HTMLElement, cells: HTMLElement[] }} Ticks a column of the table */

/** @param {string} database */
export function selection(database) {
  const all = h("input", {
    type: "checkbox",
    "aria-label": "Select all on this page",
    "data-focus": "select all",
  });
  const count = h("strong", { role: "status" });
  const element = h(
    "div",
    { class: "row selection", hidden: true },
    count,
    button("Delete…", () => askDeletion(database, ticked()), "danger small"),
  );

  /** @type {{ seen: Seen, box: HTMLInputElement }[]} */
  let rows = [];

  function ticked() {
    return rows.filter(({ box }) => box.checked).map(({ seen }) => seen);
  }

  function show() {
    const { length } = ticked();
    all.checked = length > 0 && length === rows.length;
    all.indeterminate = length > 0 && length < rows.length;
    element.hidden = !length;
    fill(count, `${number(length)} selected`);
  }

  all.addEventListener("change", () => {
    for (const { box } of rows) box.checked = all.checked;
    show();
  });

  return {
    element,

    /**
     * Names the documents that the table shows from now on.
     * @param {Json[]} documents
     * @returns {Ticks}
     */
    offer(documents) {
      const kept = new Set(ticked().map((it) => JSON.stringify(it)));
      rows = documents
        .filter((it) => it instanceof Map)
        .map((document) => {
          const seen = {
            id: String(document.get("_id")),
            version: print(document.get("_version") ?? null),
            createdAt: String(document.get("_created_at")),
          };
          const box = h("input", {
            type: "checkbox",
            "aria-label": `Select ${shorten(seen.id, 60)}`,
            "data-focus": `select ${seen.id} row`,
            checked: kept.has(JSON.stringify(seen)),
            onchange: show,
          });
          return { seen, box };
        });
      show();
      return {
        heading: h("label", "tick", all),
        cells: rows.map(({ box }) => h("label", "tick", box)),
      };
    },
  };
}
