// Lists, creates and drops the indexes of a database.

import { call } from "./api.js";
import { badge, button, meter, table } from "./controls.js";
import { h, patch } from "./dom.js";
import { counted, number } from "./format.js";
import { icon } from "./icons.js";
import { askDropIndex, askIndex } from "./index-dialogs.js";
import { poll } from "./loading.js";
import { emptyState, errorNotice } from "./notices.js";
import { may } from "./session.js";

/** @import { Context, Tab } from "./database-view.js" */
/** @import { Index } from "./messages.js" */

const POLL_MILLIS = 2000;

/**
 * @param {Context} context
 * @returns {Tab}
 */
export function indexesTab(context) {
  const { name, path, signal } = context;
  const allowed = may("admin", name);
  const content = h("div");
  const reload = poll(
    signal,
    POLL_MILLIS,
    (signal) => call("GET", `${path}/indexes`, { signal }),
    show,
    (error) => patch(content, errorNotice(error)),
  );

  /** @param {{ indexes: Index[] }} answer */
  function show({ indexes }) {
    const rows = indexes.map((index) => [
      [
        index.name,
        " ",
        index.unique && badge(index.only_if ? `unique where ${index.only_if}` : "unique"),
      ],
      kindOf(index),
      index.fields.map((field) => badge(field)),
      index.state === "ready"
        ? badge("ready", "good")
        : [meter(index.documents_done / index.documents), index.waits_for_space ?? "building"],
      number(index.entries) + (index.unindexed ? `, ${number(index.unindexed)} unindexed` : ""),
      allowed &&
        button(
          "Drop",
          () => askDropIndex(path, index, reload),
          "danger small",
          `Drop ${index.name}`,
        ),
    ]);
    patch(
      content,
      rows.length
        ? table("Indexes", ["Name", "Kind", "Fields", "State", "Entries", ""], rows, [4, 5])
        : emptyState(
            "index",
            "No indexes yet",
            "Write a query under Plan to see which index would help it.",
          ),
    );
  }

  const toolbar = h(
    "div",
    "row spread",
    h("p", "muted", "With an index, a query reads only documents that can match."),
    allowed && button([icon("plus"), "New index"], () => askIndex(context, false, reload)),
  );
  return { element: h("div", "stack", toolbar, content), reload };
}

/** @param {Index} index */
function kindOf({ text, vector, signs }) {
  if (text) return `text, ${text === "none" ? "no stemming" : text}`;
  if (vector) return `vector, ${counted(vector, "dimension")}`;
  return signs ? `signs, ${counted(signs, "dimension")}` : "values";
}
