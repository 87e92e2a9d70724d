// A text field for a lambda, with colours, completion, and errors at their column.
//
// The textarea is transparent. It lies above a copy of its text, which has the colours and the mark
// of an error, and sets the height.

import { complete } from "./completion.js";
import { fill, h, uniqueId } from "./dom.js";
import { sentence, shorten } from "./format.js";
import { PREFIX, hasPrefix, tokens } from "./lambda.js";

/** @import { ApiError } from "./api.js" */
/** @import { Completion } from "./completion.js" */
/** @import { Description } from "./messages.js" */

const MAX_COLOURED_LENGTH = 5000;

/**
 * @param {string} label
 * @param {string} placeholder
 * @param {() => Promise<Description>} describe
 */
export function lambdaInput(label, placeholder, describe) {
  const id = uniqueId();
  const input = h("textarea", {
    id,
    rows: 1,
    placeholder,
    role: "combobox",
    spellcheck: "false",
    autocapitalize: "off",
    autocomplete: "off",
    autocorrect: "off",
    "aria-autocomplete": "list",
    "aria-expanded": "false",
    "aria-controls": `${id}-list`,
    "aria-describedby": `${id}-error`,
  });
  const prefix = h(
    "span",
    { class: "prefix", "aria-hidden": "true", onclick: () => input.focus() },
    PREFIX,
  );
  const copy = h("div", { class: "copy", "aria-hidden": "true" });
  const list = h("ul", {
    id: `${id}-list`,
    class: "completions",
    role: "listbox",
    "aria-label": "Completions",
    tabindex: -1,
    hidden: true,
  });
  const problem = h("div", { id: `${id}-error`, class: "lambda-error", role: "alert" });

  /** @type {Completion[]} */
  let completions = [];
  let chosen = -1;
  let wantsCompletions = false;

  function paint() {
    prefix.hidden = hasPrefix(input.value);
    fill(copy, coloured(`${input.value} `));
    fill(problem);
    input.removeAttribute("aria-invalid");
  }

  /** @param {Completion[]} next */
  function offer(next, position = -1) {
    completions = next;
    chosen = position;
    fill(
      list,
      next.map((it, index) =>
        h(
          "li",
          {
            id: `${id}-${index}`,
            role: "option",
            "aria-selected": String(index === chosen),
            onclick: () => accept(it),
          },
          h("code", "clip", shorten(it.label, 80) || '""'),
          h("small", {}, it.detail),
        ),
      ),
    );
    list.hidden = !next.length;
    list.children[chosen]?.scrollIntoView({ block: "nearest" });
    input.setAttribute("aria-expanded", String(next.length > 0));
    input.setAttribute("aria-activedescendant", list.children[chosen]?.id ?? "");
  }

  function dismiss() {
    wantsCompletions = false;
    offer([]);
  }

  async function suggest() {
    wantsCompletions = true;
    // Without the fields, there are still the functions.
    const description = await describe().catch(() => undefined);
    if (wantsCompletions)
      offer(complete(input.value, input.selectionStart, description?.fields ?? []));
  }

  /** @param {Completion} completion */
  function accept({ insert, from, to }) {
    input.setSelectionRange(from, to);
    // Only this command keeps the history for undo.
    if (!document.execCommand("insertText", false, insert))
      input.setRangeText(insert, from, to, "end");
    paint();
    dismiss();
  }

  /**
   * Returns whether the key was used.
   * @param {KeyboardEvent} event
   */
  function press({ key, shiftKey, ctrlKey }) {
    const count = completions.length;
    if (count && key === "ArrowDown") offer(completions, (chosen + 1) % count);
    else if (count && key === "ArrowUp") offer(completions, (chosen > 0 ? chosen : count) - 1);
    else if (count && key === "Tab" && !shiftKey) accept(completions[Math.max(chosen, 0)]);
    else if (chosen >= 0 && key === "Enter") accept(completions[chosen]);
    else if (key === "ArrowDown" && input.selectionStart === input.value.length) suggest();
    else if (count && key === "Escape") dismiss();
    else if (key === " " && ctrlKey) suggest();
    else {
      dismiss();
      if (key === "Escape") input.blur();
      if (key !== "Enter") return false;
      input.form?.requestSubmit();
    }
    return true;
  }

  input.addEventListener("keydown", (event) => {
    if (!event.isComposing && press(event)) event.preventDefault();
  });
  input.addEventListener("input", () => {
    paint();
    dismiss();
    if (/([\p{L}\p{N}_.["']|[=!]= )$/u.test(input.value.slice(0, input.selectionStart))) suggest();
  });
  input.addEventListener("blur", dismiss);
  input.addEventListener("click", dismiss);
  list.addEventListener("mousedown", (event) => event.preventDefault());
  paint();

  return {
    element: h(
      "div",
      "field grow",
      h("label", { for: id }, label),
      h("div", "lambda", prefix, h("div", "layers", copy, input), list),
      problem,
    ),
    input,

    set(text = "") {
      if (input.value !== text) input.value = text;
      paint();
    },

    /** @param {ApiError} error */
    showError({ message, column }) {
      fill(problem, sentence(message));
      input.setAttribute("aria-invalid", "true");
      if (!column) return;

      // The server counts characters of the whole lambda, and the field counts UTF-16 units.
      const characters = [...input.value, " "];
      const position = Math.max(
        0,
        Math.min(column - 1 - (prefix.hidden ? 0 : PREFIX.length), characters.length - 1),
      );
      const before = characters.slice(0, position).join("");
      const [, marked, after] =
        /^(\w+|[^])([^]*)$/u.exec(characters.slice(position).join("")) ?? [];
      fill(copy, coloured(before), h("mark", {}, new Text(marked)), coloured(after));
      input.focus();
      input.setSelectionRange(before.length, before.length);
    },
  };
}

/** The copy must be as wide as the text in the field, so it has no escapes. */
function coloured(text = "") {
  if (text.length > MAX_COLOURED_LENGTH) return [new Text(text)];
  return tokens(text).map((token) => h("span", token.kind, new Text(token.text)));
}
