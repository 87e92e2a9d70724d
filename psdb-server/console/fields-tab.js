// The fields of the first documents, with their types, frequencies and examples.

import { badge, meter, table } from "./controls.js";
import { h } from "./dom.js";
import { counted, number, shorten } from "./format.js";
import { lenientAccess } from "./lambda.js";
import { loader } from "./loading.js";
import { emptyState } from "./notices.js";
import { databaseLink } from "./router.js";
import { inlineValue } from "./value-view.js";

/** @import { Context, Tab } from "./database-view.js" */
/** @import { Description, Field } from "./messages.js" */

/**
 * @param {Context} context
 * @returns {Tab}
 */
export function fieldsTab({ name, signal, describe }) {
  const element = h("div", "stack");
  const load = loader(element, signal);
  const reload = () => load(describe, (description) => render(name, description));
  reload();
  return { element, reload };
}

/**
 * Returns a name such as cast[].role.
 * @param {Field} field
 */
export function fieldName({ path }) {
  const parts = path.map((name, depth) => {
    if (depth && name === "[]") return name;
    return (depth ? "." : "") + (!name || name.includes(".") ? `"${name}"` : name);
  });
  return shorten(parts.join(""), 80);
}

/**
 * Returns the parameters of the chart that counts a field's values, if there is one.
 * @param {Field} field
 */
export function chartParams({ path, types }) {
  if (path.includes("[]") || types[0] === "object") return undefined;
  return { group: lenientAccess(path), each: types[0] === "array" ? "1" : "" };
}

/**
 * @param {string} database
 * @param {Description} description
 */
function render(database, { fields, documents, has_more_documents, has_more_fields }) {
  if (!documents)
    return emptyState("search", "No fields yet", "They appear when the database has documents.");

  const rows = fields.map((field) => {
    const params = chartParams(field);
    const name = h("code", {}, fieldName(field));
    const share = field.documents / documents;
    return [
      params
        ? h("a", { href: databaseLink(database, "chart", params), title: "Chart its values" }, name)
        : name,
      field.types.map((type) => badge(type, type)),
      [meter(share), `${number(100 * share)}%`],
      h("span", "examples", field.examples.map(inlineValue)),
    ];
  });

  return [
    h(
      "p",
      "muted",
      `From ${has_more_documents ? "the first " : ""}${counted(documents, "document")}.`,
      has_more_fields && " They have more fields than are shown.",
    ),
    table("Fields", ["Field", "Types", "Present in", "Examples"], rows),
  ];
}
