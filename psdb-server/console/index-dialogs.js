// Creates and drops an index, for the views of indexes and of constraints.

import { lastSegment, writer } from "./api.js";
import { checkbox, labelled, nameInput, select } from "./controls.js";
import { ask } from "./dialog.js";
import { h } from "./dom.js";
import { lambdaInput } from "./lambda-input.js";
import { hasPrefix, source } from "./lambda.js";
import { showNote, toast } from "./notices.js";

/** @import { Context } from "./database-view.js" */

const KINDS = {
  values: "Values: for conditions and sorts",
  text: "Text: for the search by words",
  vector: "Vector: for the exact nearest vectors",
  signs: "Signs: for the approximate nearest vectors",
};

/**
 * @param {Context} context
 * @param {boolean} onlyUnique
 * @param {() => void} done
 */
export function askIndex({ path, describe }, onlyUnique, done) {
  const write = writer();
  const fields = nameInput();
  const name = nameInput(false);
  const unique = checkbox("No two documents may have the same value");
  const condition = lambdaInput("Only among documents with", "True", describe);
  const kind = select(KINDS);
  const language = nameInput(false);
  const languageField = labelled(
    "Language",
    language,
    "Such as english, so that a word finds its other forms. Without one, there is no stemming.",
  );
  const dimensions = h("input", { type: "number", min: 1, required: true });
  const dimensionsField = labelled("Dimensions", dimensions, "How many numbers each vector has.");
  const content = [
    labelled(
      "Fields",
      fields,
      "Paths with commas between them, such as made.country, year; or one lambda.",
    ),
    !onlyUnique && labelled("Kind", kind),
    languageField,
    dimensionsField,
    !onlyUnique && unique.element,
    condition.element,
    labelled("Name", name, "Without one, the fields are the name."),
  ];

  const isUnique = () => kind.value === "values" && unique.input.checked;
  function showOptions() {
    unique.element.hidden = kind.value !== "values";
    condition.element.hidden = !isUnique();
    languageField.hidden = kind.value !== "text";
    // The browser would demand a value in a hidden field too.
    dimensions.disabled = kind.value !== "vector" && kind.value !== "signs";
    dimensionsField.hidden = dimensions.disabled;
  }
  unique.input.checked = onlyUnique;
  unique.input.addEventListener("change", showOptions);
  kind.addEventListener("change", showOptions);
  showOptions();

  const title = onlyUnique ? "New unique index" : "New index";
  ask({ title, content, verb: "Create" }, async () => {
    const paths = hasPrefix(fields.value)
      ? [fields.value]
      : (fields.value.match(/(?:"(?:\\.|[^"\\])*"|[^,])+/g) ?? []);
    const body = {
      index: { fields: paths.map((it) => it.trim()) },
      name: name.value.trim() || undefined,
      unique: isUnique(),
      only_if: isUnique() ? source(condition.input.value) : undefined,
      background: !isUnique(),
      text: kind.value === "text" ? language.value.trim() || "none" : undefined,
      vector: kind.value === "vector" ? dimensions.valueAsNumber : undefined,
      signs: kind.value === "signs" ? dimensions.valueAsNumber : undefined,
    };
    showNote((await write("POST", `${path}/indexes?timeout=1h`, { body })).note);
    done();
  });
}

/**
 * @param {string} path of the database
 * @param {{ name: string, unique: boolean }} index
 * @param {() => void} done
 */
export function askDropIndex(path, { name, unique }, done) {
  const write = writer();
  const content = [
    h(
      "p",
      {},
      "Queries that use ",
      h("code", {}, name),
      " become slower.",
      unique && " Its values no longer have to be unique.",
    ),
  ];

  ask({ title: "Drop this index?", content, verb: "Drop", destroys: true }, async () => {
    await write("DELETE", `${path}/indexes/${lastSegment("name", name)}`);
    toast("Index dropped");
    done();
  });
}
