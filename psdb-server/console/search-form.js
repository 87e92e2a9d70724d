// The form of a search by words. The URL has the search that was last run.

import { WHOLE_DOCUMENT, pathOf } from "./client/field.js";
import { checkbox, labelled, nameInput, submitButton } from "./controls.js";
import { fill, h } from "./dom.js";
import { shorten } from "./format.js";
import { withKey } from "./keyboard.js";
import { lambdaInput } from "./lambda-input.js";
import { source } from "./lambda.js";
import { go, linkWith, route, skipErrors } from "./router.js";

/** @import { Context } from "./database-view.js" */

export function currentSearch() {
  const { words = "", field, language, any, filter } = route().params;
  return { words: words.trim(), field, language, anyWord: Boolean(any), filter: source(filter) };
}

/**
 * @param {Context} context
 * @param {() => void} run is called when the URL has another search, and on each submit
 */
export function searchForm({ describe }, run) {
  const words = withKey("/", h("input", { type: "search", autocomplete: "off" }));
  const wordsField = labelled("Words", words, 'Also: "a phrase", prefix*, -without, this or that');
  const field = h("select");
  const anyWord = checkbox("Any word");
  const filter = lambdaInput("Filter", "True", describe);
  const language = nameInput(false);
  const element = h(
    "form",
    { class: "card query", role: "search" },
    h(
      "div",
      "query-row",
      wordsField,
      labelled("In", field),
      anyWord.element,
      h("div", "row", submitButton("Search")),
    ),
    h("div", "query-row", filter.element, labelled("Language", language)),
  );
  wordsField.classList.add("grow");

  let shown = "";
  /** @type {string[]} */
  let indexed = [];
  /** @type {string[]} */
  let described = [];
  /** Whether the user has chosen the field. Otherwise it follows the indexes. */
  let isChosen = false;

  function listFields(selected = field.value) {
    const all = new Set([...indexed, WHOLE_DOCUMENT, ...described, selected || WHOLE_DOCUMENT]);
    const options = [...all].map((value) => {
      const name = value === WHOLE_DOCUMENT ? "Whole document" : shorten(value, 60);
      // `h` would escape invisible characters in the value.
      return Object.assign(h("option", {}, name, indexed.includes(value) && " (index)"), { value });
    });
    fill(field, options);
    field.value = selected || WHOLE_DOCUMENT;
  }

  field.addEventListener("change", () => (isChosen = true));
  element.addEventListener("submit", (event) => {
    event.preventDefault();
    shown = "";
    go(
      linkWith({
        words: words.value,
        field: isChosen ? field.value : "",
        language: language.value.trim(),
        any: anyWord.input.checked ? "1" : "",
        filter: filter.input.value,
        skip_errors: "",
      }),
    );
  });

  // Without the description, the indexes and the whole document remain.
  describe().then(
    ({ fields }) => {
      described = fields
        .filter(({ path }) => !path.includes("[]") && !/^_(id|\w+ed_at)$/.test(path[0]))
        .filter(({ types }) => types.includes("string") || types.includes("array"))
        .map(({ path }) => pathOf(path));
      listFields();
    },
    () => {},
  );

  return {
    element,

    update() {
      const wanted = JSON.stringify([currentSearch(), skipErrors()]);
      if (wanted === shown) return;
      shown = wanted;

      const { params } = route();
      words.value = params.words ?? "";
      language.value = params.language ?? "";
      anyWord.input.checked = Boolean(params.any);
      filter.set(params.filter);
      isChosen = Boolean(params.field);
      listFields(params.field);
      run();
    },

    /**
     * Shows what the search takes from the indexes.
     * @param {string[]} fields those with a text index
     * @param {{ field: string, language?: string }} defaults
     */
    showDefaults(fields, defaults) {
      indexed = fields;
      language.placeholder = defaults.language ?? "none";
      listFields(isChosen ? field.value : defaults.field);
    },
  };
}
