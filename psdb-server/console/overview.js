// The first view: all databases with their sizes and fields.

import { call, databasePath, writer } from "./api.js";
import { catalog, refreshCatalog, watchCatalog } from "./catalog.js";
import { badge, button, labelled } from "./controls.js";
import { ask } from "./dialog.js";
import { METADATA } from "./document-api.js";
import { h, patch } from "./dom.js";
import { acceptDrops, chooseFile } from "./file-choice.js";
import { counted, number, shorten, size } from "./format.js";
import { icon } from "./icons.js";
import { openImport } from "./import-dialog.js";
import { withKey } from "./keyboard.js";
import { emptyState, errorNotice } from "./notices.js";
import { databaseLink, go } from "./router.js";
import { may } from "./session.js";

/** @import { Database, Description } from "./messages.js" */

const MAX_CARDS = 60;
const MAX_FIELDS = 7;

/** @param {AbortSignal} signal */
export function overview(signal) {
  const summary = h("p", "muted");
  const problem = h("div");
  const content = h("div");
  const search = h("input", {
    type: "search",
    placeholder: "Find a database",
    "aria-label": "Find a database",
    oninput: show,
  });

  /** @type {Map<string, string[]>} */
  const fields = new Map();
  let queue = Promise.resolve();

  /**
   * Asks for one database at a time, to leave the browser's connections free.
   * @param {string} name
   */
  function loadFields(name) {
    fields.set(name, []);
    queue = queue.then(async () => {
      fields.set(name, await fieldNames(name, signal));
      if (!signal.aborted) show();
    });
  }

  function show() {
    const { databases, error } = catalog;
    patch(problem, Boolean(error) && errorNotice(error));
    content.setAttribute("aria-busy", String(!databases && !error));
    search.hidden = !databases?.length;
    if (!databases) return;

    /** @param {"documents" | "bytes"} field */
    const total = (field) => databases.reduce((sum, it) => sum + it[field], 0);
    patch(
      summary,
      `${counted(databases.length, "database")} · ${counted(total("documents"), "document")} · ${size(total("bytes"))}`,
    );
    if (!databases.length) return patch(content, welcome());

    const found = databases.filter(({ name }) =>
      name.toLowerCase().includes(search.value.trim().toLowerCase()),
    );
    const shown = found.slice(0, MAX_CARDS);
    shown
      .filter((it) => it.documents && !fields.has(it.name) && may("read", it.name))
      .forEach((it) => loadFields(it.name));
    patch(
      content,
      h(
        "div",
        "stack",
        h(
          "div",
          "cards",
          shown.map((it) => card(it, fields.get(it.name) ?? [])),
        ),
        !found.length &&
          emptyState("search", "No database has this name", "Try a shorter part of it."),
        found.length > shown.length &&
          h("p", "muted", `${number(found.length - shown.length)} more. Find them by name.`),
      ),
    );
  }

  watchCatalog(signal, show);
  refreshCatalog();
  if (may("admin")) acceptDrops(signal, "Drop to import into a new database", createDatabase);

  const create =
    may("admin") && withKey("n", button([icon("plus"), "New database"], createDatabase, "primary"));
  const header = h(
    "header",
    "page-header",
    h("div", {}, h("h1", {}, "Databases"), summary),
    h("div", "row", withKey("/", search), create),
  );
  return { element: h("div", "stack", header, problem, content) };
}

/**
 * @param {string} name
 * @param {AbortSignal} signal
 */
async function fieldNames(name, signal) {
  /**
   * A card is useful without its fields.
   * @type {Description | null}
   */
  const description = await call("GET", `${databasePath(name)}/fields?limit=20`, { signal }).catch(
    () => null,
  );
  const names = new Set(description?.fields.map(({ path }) => path[0]));
  return [...names].filter((field) => field !== "_id" && !METADATA.includes(field));
}

/**
 * @param {Database} database
 * @param {string[]} fields
 */
function card({ name, state, documents, bytes, indexes, shards }, fields) {
  return h(
    "a",
    { class: "card database-card", href: databaseLink(name) },
    h(
      "h2",
      {},
      icon("database"),
      h("span", "clip", name),
      state !== "ready" && badge(state, "warning"),
    ),
    h(
      "p",
      "muted",
      h("span", "figure", number(documents)),
      documents === 1 ? " document" : " documents",
    ),
    h(
      "div",
      "badges",
      fields.slice(0, MAX_FIELDS).map((field) => badge(shorten(field, 24) || '""')),
      fields.length > MAX_FIELDS && badge("…"),
    ),
    h(
      "small",
      {},
      `${size(bytes)} · ${counted(indexes.length, "index", "indexes")} · ${counted(shards.length, "shard")}`,
    ),
  );
}

function welcome() {
  if (!may("admin"))
    return emptyState(
      "lock",
      "No databases to show",
      "Ask an administrator for the right to read one.",
    );
  return emptyState(
    "upload",
    "Begin with a file",
    "Drop a CSV, JSON or Excel file here, and it becomes your first database.",
    button("Choose a file", () => chooseFile(createDatabase)),
  );
}

/** @param {File} [file] to import into it */
function createDatabase(file) {
  const write = writer();
  const value = file?.name
    .split(".")[0]
    .replace(/[^\w-]+/g, "-")
    .slice(0, 64);
  const input = h("input", {
    required: true,
    pattern: "[\\w\\-]{1,64}",
    autocapitalize: "off",
    value,
  });

  ask(
    {
      title: "New database",
      content: [labelled("Name", input, "Up to 64 of A-Z a-z 0-9 _ -")],
      verb: "Create",
    },
    async () => {
      const name = input.value;
      await write("PUT", databasePath(name));
      refreshCatalog();
      go(databaseLink(name));
      if (file) openImport(name, file);
    },
  );
}
