// Buttons, fields, forms and tables.

import { fill, h, uniqueId } from "./dom.js";
import { icon } from "./icons.js";
import { errorNotice, lateNotice } from "./notices.js";

/** @import { Child, Part } from "./dom.js" */
/** @import { IconName } from "./icons.js" */

/**
 * @param {Child} content
 * @param {() => unknown} onclick
 * @param {string} [label] a fuller name for screen readers
 */
export function button(content, onclick, kind = "", label) {
  return h(
    "button",
    { type: "button", class: `button ${kind}`, "aria-label": label, onclick },
    content,
  );
}

/**
 * @param {IconName} name
 * @param {string} label
 * @param {() => unknown} onclick
 */
export function iconButton(name, label, onclick) {
  const element = button(icon(name), onclick, "quiet square", label);
  element.title = label;
  return element;
}

/** @param {string} text */
export function submitButton(text, kind = "primary") {
  return h("button", { type: "submit", class: `button ${kind}` }, text);
}

/**
 * @param {string} text
 * @param {HTMLElement} control
 * @param {string} [hint]
 */
export function labelled(text, control, hint) {
  control.id = uniqueId();
  const hintId = `${control.id}-hint`;
  if (hint) control.setAttribute("aria-describedby", hintId);
  return h(
    "div",
    "field",
    h("label", { for: control.id }, text),
    control,
    hint && h("small", { id: hintId }, hint),
  );
}

/** A field for a name or a path, which the browser must not correct. */
export function nameInput(required = true) {
  return h("input", { required, autocapitalize: "off", autocomplete: "off", spellcheck: "false" });
}

/** @param {string} text */
export function checkbox(text) {
  const input = h("input", { type: "checkbox" });
  return { input, element: h("label", "checkbox", input, text) };
}

/**
 * A field that only shows a text, and selects it when it gets the focus.
 * @param {string} text
 * @param {number} rows
 */
export function textToCopy(text, rows) {
  const field = h("textarea", { class: "to-copy", rows, readonly: true, spellcheck: "false" });
  field.value = text;
  field.addEventListener("focus", () => field.select());
  return field;
}

/** @param {Record<string, string>} options the text of each value */
export function select(options) {
  return h(
    "select",
    {},
    Object.entries(options).map(([value, text]) => h("option", { value }, text)),
  );
}

/**
 * Creates a form that runs one `action` at a time, and shows its error.
 * @param {() => Promise<unknown>} action
 * @param {Part[]} content
 * @param {Part[]} buttons
 */
export function form(action, content, buttons) {
  const problem = h("div");
  const element = h("form", "stack", content, problem, h("div", "actions", buttons));

  element.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (element.hasAttribute("aria-busy")) return;
    element.setAttribute("aria-busy", "true");
    fill(problem);
    await action().catch((error) => {
      if (element.isConnected) fill(problem, errorNotice(error));
      else lateNotice(errorNotice(error));
    });
    element.removeAttribute("aria-busy");
  });
  return element;
}

/**
 * @param {string} label
 * @param {Child[]} headings
 * @param {Child[][]} rows
 * @param {number[]} numeric the columns that are aligned to the right
 */
export function table(label, headings, rows, numeric = []) {
  /**
   * @param {"th" | "td"} tag
   * @param {Child[]} cells
   */
  const row = (tag, cells) =>
    h(
      "tr",
      {},
      cells.map((cell, column) => h(tag, { class: numeric.includes(column) && "numeric" }, cell)),
    );

  return h(
    "div",
    { class: "card scroll", tabindex: 0 },
    h(
      "table",
      { "aria-label": label },
      h("thead", {}, row("th", headings)),
      h(
        "tbody",
        {},
        rows.map((cells) => row("td", cells)),
      ),
    ),
  );
}

/**
 * A small bar that illustrates the number beside it.
 * @param {number} share from 0 to 1
 */
export function meter(share) {
  return h("span", { class: "meter", "--share": share || 0 });
}

/** @param {string} text */
export function badge(text, kind = "") {
  return h("span", `badge ${kind}`, text);
}
