// Keys that work outside of text fields. A control names its key in `aria-keyshortcuts`.

import { openDialog } from "./dialog.js";
import { h } from "./dom.js";

const KEYS = [
  ["/", "Go to the filter, or to the words of a search"],
  ["Enter", "Run the query, or open the document"],
  ["↓", "Show or choose completions"],
  ["Tab", "Take the completion"],
  ["j k", "Next and previous document"],
  ["] [", "Next and previous page"],
  ["n", "New database, document or user"],
  ["e", "Edit the open document"],
  ["Ctrl+Enter", "Save the document"],
  ["h", "Show the history of a document"],
  ["l", "Switch the live list on or off"],
  ["Esc", "Close"],
  ["?", "Show this list"],
];

/**
 * @template {HTMLElement} Control
 * @param {string} key
 * @param {Control} control
 */
export function withKey(key, control) {
  control.setAttribute("aria-keyshortcuts", key);
  return control;
}

export function showKeys() {
  const rows = KEYS.flatMap(([keys, meaning]) => [
    h(
      "dt",
      {},
      keys.split(" ").map((key) => h("kbd", {}, key)),
    ),
    h("dd", {}, meaning),
  ]);
  openDialog("Keyboard").body.append(h("dl", "keys", rows));
}

export function listenForKeys() {
  addEventListener("keydown", (event) => {
    // AltGr, which some layouts need for brackets, arrives as Ctrl with Alt.
    if (event.metaKey || (event.ctrlKey && !event.altKey)) return;
    if (
      event.target instanceof Element &&
      event.target.matches("input:not([type=checkbox]), textarea, select")
    )
      return;
    const scope = [...document.querySelectorAll("dialog[open]")].at(-1) ?? document;

    if (event.key === "j" || event.key === "k") {
      const links = [...scope.querySelectorAll("a")].filter((link) =>
        link.matches(".document-link"),
      );
      const position = links.findIndex((link) => link === document.activeElement);
      links[position + (event.key === "j" ? 1 : -1)]?.focus();
    }

    const control = scope.querySelector(`[aria-keyshortcuts="${CSS.escape(event.key)}"]`);
    if (control instanceof HTMLElement) {
      event.preventDefault();
      control.focus();
      control.click();
    }
  });
}
