// A text field for JSON, with colours, line numbers, and a mark at the first error.
//
// The textarea is transparent. It lies above a copy of its text, so undo, selection and screen
// readers work as in any textarea. No token of JSON has a line break, so only changed lines are
// coloured again. A long text has no copy, and the same textarea shows it.

import { button } from "./controls.js";
import { fill, h, uniqueId } from "./dom.js";
import { JsonError, parse } from "./json.js";

const MAX_COLOURED_LENGTH = 100_000;
const MAX_COLOURED_LINES = 3000;
const CHECK_MILLIS = 250;
/** The check of megabytes blocks the page for a moment, so it waits for a longer pause. */
const PLAIN_CHECK_MILLIS = 1000;
const TOKEN = /("(?:\\.?|[^"\\])*"?)(\s*:)?|(-?\d[\d.eE+-]*)|true|false|null/gs;

/**
 * @param {string} label
 * @param {string} text
 * @param {string} [hint]
 */
export function jsonInput(label, text, hint) {
  const id = uniqueId();
  const input = h("textarea", {
    id,
    spellcheck: "false",
    autocapitalize: "off",
    autocomplete: "off",
    autocorrect: "off",
    "aria-describedby": `${id}-status ${id}-hint`,
  });
  const copy = h("div", { class: "copy", "aria-hidden": "true" });
  const frame = h("div", "json-input", h("div", "layers", copy, input));
  const status = h("span", { id: `${id}-status`, role: "status" });
  const jump = button("Go to the error", showError, "small");
  const plainNote = h("span", {}, "A text of this size has no colours and no line numbers.");

  /** @type {string[]} the lines of the copy */
  let lines = [];
  /** @type {JsonError | undefined} */
  let error;
  let timer = 0;

  function paint() {
    const { value } = input;
    const all = value.length > MAX_COLOURED_LENGTH ? [] : value.split("\n");
    const next = all.length > MAX_COLOURED_LINES ? [] : all;
    frame.classList.toggle("plain", !next.length);
    plainNote.hidden = next.length > 0;

    const common = Math.min(lines.length, next.length);
    let head = 0;
    while (head < common && lines[head] === next[head]) head += 1;
    let tail = 0;
    while (head + tail < common && lines.at(-1 - tail) === next.at(-1 - tail)) tail += 1;

    [...copy.children].slice(head, lines.length - tail).forEach((it) => it.remove());
    const changed = new DocumentFragment();
    changed.append(...next.slice(head, next.length - tail).map((it) => lineView(it)));
    copy.insertBefore(changed, copy.children[head] ?? null);
    lines = next;
  }

  // The browser has tried that before the copy had its new height.
  function revealCaret() {
    const row = input.value.slice(0, input.selectionEnd).split("\n").length - 1;
    copy.children[row].scrollIntoView({ block: "nearest" });
  }

  function check() {
    clearTimeout(timer);
    error = errorIn(input.value);
    if (status.textContent !== (error?.message ?? "")) fill(status, error?.message);
    input.setAttribute("aria-invalid", String(Boolean(error)));
    jump.hidden = !error;

    const marked = copy.querySelector(".faulty");
    marked?.replaceWith(lineView(marked.textContent ?? ""));
    if (!error || !lines.length) return;
    const before = input.value.slice(0, error.offset).split("\n");
    const row = before.length - 1;
    copy.children[row].replaceWith(lineView(lines[row], before[row].length));
  }

  /** Puts the caret at the error, if there is one. */
  function showError() {
    check();
    if (!error) return;
    // A textarea scrolls to its caret only when it gets the focus.
    input.blur();
    input.setSelectionRange(error.offset, error.offset);
    input.focus();
    copy.querySelector("mark")?.scrollIntoView({ block: "center" });
  }

  input.addEventListener("input", () => {
    const count = lines.length;
    paint();
    if (lines.length && lines.length !== count) revealCaret();
    clearTimeout(timer);
    timer = setTimeout(check, lines.length ? CHECK_MILLIS : PLAIN_CHECK_MILLIS);
  });
  input.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" || event.isComposing || event.ctrlKey || event.metaKey) return;
    const before = input.value.slice(0, input.selectionStart);
    const indent = /^ */.exec(before.slice(before.lastIndexOf("\n") + 1))?.[0];
    // Only this command keeps the history for undo.
    if (indent && document.execCommand("insertText", false, `\n${indent}`)) event.preventDefault();
  });

  input.value = text;
  paint();
  check();

  return {
    element: h(
      "div",
      "field",
      h("label", { for: id }, label),
      frame,
      h(
        "div",
        "row json-status",
        status,
        jump,
        h("small", { id: `${id}-hint` }, hint, " ", plainNote),
      ),
    ),
    input,
    showError,
  };
}

/** @param {string} text */
function errorIn(text) {
  try {
    parse(text);
    return undefined;
  } catch (error) {
    if (error instanceof JsonError) return error;
    throw error;
  }
}

/**
 * @param {string} line
 * @param {number} [column] of the error, in UTF-16 units
 */
function lineView(line, column) {
  if (column === undefined) return h("div", {}, coloured(line));

  const [, marked, after] = /^("[^"]*"?|\w+|.?)(.*)$/su.exec(line.slice(column)) ?? [];
  return h(
    "div",
    "faulty",
    coloured(line.slice(0, column)),
    h("mark", {}, marked && new Text(marked)),
    coloured(after),
  );
}

/**
 * The copy must be as wide as the text in the field, so it has no escapes.
 * @param {string} text
 */
function coloured(text) {
  const parts = new DocumentFragment();
  let end = 0;
  for (const { 0: all, 1: string, 2: colon, 3: digits, index } of text.matchAll(TOKEN)) {
    const token = string ?? all;
    const kind = colon ? "key" : string ? "string" : digits ? "number" : "keyword";
    parts.append(text.slice(end, index), h("span", kind, new Text(token)));
    end = index + token.length;
  }
  if (end < text.length) parts.append(text.slice(end));
  return parts;
}
