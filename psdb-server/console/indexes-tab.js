// Lists, creates and drops the indexes of a database.

import { call, lastSegment, writer } from "./api.js";
import { badge, button, checkbox, labelled, meter, table } from "./controls.js";
import { ask } from "./dialog.js";
import { h, patch } from "./dom.js";
import { number } from "./format.js";
import { icon } from "./icons.js";
import { hasPrefix } from "./lambda.js";
import { poll } from "./loading.js";
import { emptyState, errorNotice, toast } from "./notices.js";
import { may } from "./session.js";

/** @import { Context, Tab } from "./database-view.js" */
/** @import { Index } from "./messages.js" */

const POLL_MILLIS = 2000;

/**
 * @param {Context} context
 * @returns {Tab}
 */
export function indexesTab({ name, path, signal }) {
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
      index.fields.map((field) => badge(field)),
      index.state === "ready"
        ? badge("ready", "good")
        : [meter(index.documents_done / index.documents), index.waits_for_space ?? "building"],
      number(index.entries),
      allowed && button("Drop", () => drop(index), "danger small", `Drop ${index.name}`),
    ]);
    patch(
      content,
      rows.length
        ? table("Indexes", ["Name", "Fields", "State", "Entries", ""], rows, [3, 4])
        : emptyState(
            "index",
            "No indexes yet",
            "Write a query under Plan to see which index would help it.",
          ),
    );
  }

  function create() {
    const write = writer();
    const input = h("input", { required: true, autocapitalize: "off", spellcheck: "false" });
    const unique = checkbox("No two documents may have the same value");
    const content = [
      labelled(
        "Fields",
        input,
        "Paths with commas between them, such as made.country, year; or one lambda.",
      ),
      unique.element,
    ];

    ask({ title: "New index", content, verb: "Create" }, async () => {
      const paths = hasPrefix(input.value)
        ? [input.value]
        : (input.value.match(/(?:"(?:\\.|[^"\\])*"|[^,])+/g) ?? []);
      const body = {
        index: { fields: paths.map((it) => it.trim()) },
        unique: unique.input.checked,
        background: !unique.input.checked,
      };
      await write("POST", `${path}/indexes?timeout=1h`, { body });
      reload();
    });
  }

  /** @param {Index} index */
  function drop(index) {
    const write = writer();
    const content = [
      h(
        "p",
        {},
        "Queries that use ",
        h("code", {}, index.name),
        " become slower.",
        index.unique && " Its values no longer have to be unique.",
      ),
    ];

    ask({ title: "Drop this index?", content, verb: "Drop", destroys: true }, async () => {
      await write("DELETE", `${path}/indexes/${lastSegment("name", index.name)}`);
      toast("Index dropped");
      reload();
    });
  }

  const toolbar = h(
    "div",
    "row spread",
    h("p", "muted", "With an index, a query reads only documents that can match."),
    allowed && button([icon("plus"), "New index"], create),
  );
  return { element: h("div", "stack", toolbar, content), reload };
}
