// One database: its header, its tabs, and the open document or history above them.

import { call, databasePath } from "./api.js";
import { catalog, refreshCatalog, watchCatalog } from "./catalog.js";
import { chartTab } from "./chart-tab.js";
import { constraintsTab } from "./constraints-tab.js";
import { button } from "./controls.js";
import { openDocument } from "./document-panel.js";
import { documentsTab } from "./documents-tab.js";
import { fill, h, patch } from "./dom.js";
import { fieldsTab } from "./fields-tab.js";
import { acceptDrops, chooseFile } from "./file-choice.js";
import { counted, size } from "./format.js";
import { openHistory } from "./history-panel.js";
import { icon } from "./icons.js";
import { openImport } from "./import-dialog.js";
import { indexesTab } from "./indexes-tab.js";
import { withKey } from "./keyboard.js";
import { succession } from "./loading.js";
import { manageTab } from "./manage-tab.js";
import { emptyState } from "./notices.js";
import { pipelineTab } from "./pipeline-tab.js";
import { planTab } from "./plan-tab.js";
import { databaseLink, go, linkWith, route } from "./router.js";
import { searchTab } from "./search-tab.js";
import { may } from "./session.js";

/** @import { Database, Description } from "./messages.js" */
/** @import { View } from "./router.js" */

/**
 * @typedef {object} Context what a tab knows
 * @property {string} name of the database
 * @property {string} path of the database in the API
 * @property {AbortSignal} signal
 * @property {(bytes: number, most: number) => Promise<number>} fitting how many documents fit
 * @property {() => Promise<Description>} describe the fields of the first documents
 */

/** @typedef {View & { reload?: () => void }} Tab `reload` follows each write of documents */

/** @type {{ id: string, title: string, create: (context: Context) => Tab }[]} */
const TABS = [
  { id: "", title: "Documents", create: documentsTab },
  { id: "search", title: "Search", create: searchTab },
  { id: "chart", title: "Chart", create: chartTab },
  { id: "pipeline", title: "Pipeline", create: pipelineTab },
  { id: "plan", title: "Plan", create: planTab },
  { id: "fields", title: "Fields", create: fieldsTab },
  { id: "indexes", title: "Indexes", create: indexesTab },
  { id: "constraints", title: "Constraints", create: constraintsTab },
  { id: "manage", title: "Manage", create: manageTab },
];
const SAMPLE_DOCUMENTS = 1000;
const SAMPLE_BYTES = 16 << 20;

/**
 * @param {string} name
 * @param {AbortSignal} signal
 * @returns {View}
 */
export function databaseView(name, signal) {
  const path = databasePath(name);
  const tabs = TABS.filter(({ id }) => id !== "manage" || may("admin", name));
  const links = h("nav", { class: "tabs", "aria-label": "Database" });
  const content = h("div");
  const nextTab = succession(signal);
  const nextDocument = succession(signal);

  /** @type {{ id: string, tab: Tab } | undefined} */
  let shown;
  /** @type {Promise<Description> | undefined} */
  let description;
  let shownDocument = "";

  /** @type {Context["fitting"]} */
  async function fitting(bytes, most) {
    /** @type {Database} */
    const database =
      catalog.databases?.find((it) => it.name === name) ??
      (await call("GET", path, { signal })).database;
    return Math.min(most, Math.ceil((bytes * database.documents) / database.bytes) || most);
  }

  function describe() {
    description ??= fitting(SAMPLE_BYTES, SAMPLE_DOCUMENTS).then((limit) =>
      call("GET", `${path}/fields?limit=${limit}`, { signal }),
    );
    description.catch(() => (description = undefined));
    return description;
  }

  function update() {
    const { tab, params } = route();
    const { id, create } = tabs.find((it) => it.id === tab) ?? tabs[0];
    patch(
      links,
      tabs.map((it) =>
        h(
          "a",
          { href: databaseLink(name, it.id, params), "aria-current": it.id === id && "page" },
          it.title,
        ),
      ),
    );

    if (id !== shown?.id) {
      requestAnimationFrame(revealTab);
      shown = { id, tab: create({ name, path, signal: nextTab(), fitting, describe }) };
      fill(content, shown.tab.element);
    }
    shown.tab.update?.();

    const wanted = JSON.stringify([params.doc, params.new, params.history]);
    if (wanted === shownDocument) return;
    shownDocument = wanted;
    const documentSignal = nextDocument();
    if (params.history) openHistory(name, params.history, documentSignal);
    else if (params.doc || (params.new && may("write", name)))
      openDocument(name, params.doc || undefined, documentSignal);
  }

  // A phone has no room for all tabs.
  function revealTab() {
    links.querySelector("[aria-current]")?.scrollIntoView({ block: "nearest", inline: "center" });
  }

  function reload() {
    description = undefined;
    refreshCatalog();
    shown?.tab.reload?.();
  }

  addEventListener("psdb-write", reload, { signal });
  const view = h("div", "stack", header(name, signal), links, content);
  return { element: whileItExists(name, view, signal), update };
}

/**
 * Reads the list of databases again, and replaces `view` while the database is not in it.
 * @param {string} name
 * @param {HTMLElement} view
 * @param {AbortSignal} signal
 */
function whileItExists(name, view, signal) {
  const home = h("a", { class: "button", href: "#/" }, "Show the databases");
  const missing = emptyState(
    "search",
    `There is no database ${name}`,
    "It may have been deleted, or you may no longer read it.",
    home,
  );
  const element = h("div", {}, view);
  // This list can be older than the database.
  const earlier = catalog.databases;

  watchCatalog(signal, () => {
    if (catalog.databases === earlier) return;
    const wanted = catalog.databases?.some((it) => it.name === name) ? view : missing;
    if (!wanted.parentNode) fill(element, wanted);
  });
  refreshCatalog();
  return element;
}

/**
 * @param {string} name
 * @param {AbortSignal} signal
 */
function header(name, signal) {
  const summary = h("p", "muted");
  watchCatalog(signal, () => {
    const database = catalog.databases?.find((it) => it.name === name);
    patch(
      summary,
      database &&
        `${counted(database.documents, "document")} · ${size(database.bytes)} · ${counted(database.shards.length, "shard")}`,
    );
  });

  /** @param {File} file */
  const importFile = (file) => openImport(name, file);
  if (may("write", name)) acceptDrops(signal, `Drop to import into ${name}`, importFile);

  return h(
    "header",
    "page-header",
    h("div", {}, h("h1", {}, name), summary),
    may("write", name) &&
      h(
        "div",
        "row",
        button([icon("upload"), "Import"], () => chooseFile(importFile)),
        withKey(
          "n",
          button([icon("plus"), "New document"], () => go(linkWith({ new: "1" }))),
        ),
      ),
  );
}
