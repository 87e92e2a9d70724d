// Creates and drops an index, for the views of indexes and of constraints.

import { lastSegment, writer } from "./api.js";
import { checkbox, labelled, nameInput } from "./controls.js";
import { ask } from "./dialog.js";
import { h } from "./dom.js";
import { lambdaInput } from "./lambda-input.js";
import { hasPrefix, source } from "./lambda.js";
import { showNote, toast } from "./notices.js";

/** @import { Context } from "./database-view.js" */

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
  const content = [
    labelled(
      "Fields",
      fields,
      "Paths with commas between them, such as made.country, year; or one lambda.",
    ),
    !onlyUnique && unique.element,
    condition.element,
    labelled("Name", name, "Without one, the fields are the name."),
  ];

  const showCondition = () => (condition.element.hidden = !unique.input.checked);
  unique.input.checked = onlyUnique;
  unique.input.addEventListener("change", showCondition);
  showCondition();

  const title = onlyUnique ? "New unique index" : "New index";
  ask({ title, content, verb: "Create" }, async () => {
    const paths = hasPrefix(fields.value)
      ? [fields.value]
      : (fields.value.match(/(?:"(?:\\.|[^"\\])*"|[^,])+/g) ?? []);
    const body = {
      index: { fields: paths.map((it) => it.trim()) },
      name: name.value.trim() || undefined,
      unique: unique.input.checked,
      only_if: unique.input.checked ? source(condition.input.value) : undefined,
      background: !unique.input.checked,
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
