// Browses the results of a query, page by page. It reads one page, and counts only when asked.

import { call, collect } from "./api.js";
import { button, iconButton } from "./controls.js";
import { fill, h, patch } from "./dom.js";
import { askDownload } from "./download.js";
import { counted, number } from "./format.js";
import { icon } from "./icons.js";
import { withKey } from "./keyboard.js";
import { loader } from "./loading.js";
import { emptyState, skippedNotice } from "./notices.js";
import { currentQuery, queryForm } from "./query-form.js";
import { resultsAsJson, resultsAsTable } from "./results-view.js";
import { linkWith, route } from "./router.js";
import { may } from "./session.js";

/** @import { Context, Tab } from "./database-view.js" */
/** @import { Results } from "./messages.js" */

const PAGE_DOCUMENTS = 50;
const PAGE_BYTES = 4 << 20;

/**
 * @param {Context} context
 * @returns {Tab}
 */
export function documentsTab(context) {
  const { name, path, signal, fitting } = context;
  const form = queryForm(context, "Run", restart);
  const views = h("nav", { class: "segments", "aria-label": "View" });
  const range = h("span", { class: "muted", role: "status" });
  const total = h("span", { class: "muted", role: "status" });
  const previous = withKey("[", iconButton("left", "Previous page", back));
  const next = withKey("]", iconButton("right", "Next page", forward));
  const content = h("div", "stack");
  const load = loader(content, signal, form.showError);
  const loadTotal = loader(total, signal);

  /** The beginnings of all pages up to the present one. A token only leads forward. */
  let trail = [{ token: "", offset: 0 }];
  /** @type {Results | undefined} */
  let page;
  let asJson = false;

  function restart() {
    trail = trail.slice(0, 1);
    reload();
  }

  function reload() {
    loadTotal(
      async () => currentQuery().filter,
      (filter) => filter && button("Count all", count, "quiet"),
    );
    loadPage();
  }

  function count() {
    const body = { filter: currentQuery().filter };
    loadTotal(
      (signal) => call("POST", `${path}/count`, { body, signal }),
      ({ count, skipped }) => [
        counted(count, "match", "matches"),
        skipped?.count > 0 && `, ${number(skipped.count)} skipped`,
      ],
    );
  }

  function back() {
    if (trail.length === 1) return;
    trail.pop();
    loadPage();
  }

  function forward() {
    if (!page?.next_page_token) return;
    trail.push({
      token: page.next_page_token,
      offset: trail[trail.length - 1].offset + page.results.length,
    });
    loadPage();
  }

  function loadPage() {
    const query = { ...currentQuery(), page_token: trail[trail.length - 1].token };
    setPage(undefined);
    load(
      async (signal) =>
        collect(
          `${path}/query`,
          { ...query, page_size: await fitting(PAGE_BYTES, PAGE_DOCUMENTS) },
          signal,
        ),
      (answer) => {
        setPage(answer);
        return render(answer);
      },
    );
  }

  /** @param {Results | undefined} answer */
  function setPage(answer) {
    page = answer;
    const { offset } = trail[trail.length - 1];
    fill(
      range,
      page?.results.length ? `${number(offset + 1)}–${number(offset + page.results.length)}` : "",
    );
    // A button with `disabled` would lose the focus.
    previous.setAttribute("aria-disabled", String(trail.length === 1));
    next.setAttribute("aria-disabled", String(!page?.next_page_token));
  }

  /** @param {Results} answer */
  function render({ results, skipped }) {
    const show = asJson ? resultsAsJson : resultsAsTable;
    return [
      skippedNotice(skipped),
      results.length ? show(results, !currentQuery().select) : nothing(),
    ];
  }

  function nothing() {
    if (trail.length > 1)
      return emptyState("search", "No more results", "The previous page was the last one.");
    if (Object.values(currentQuery()).some(Boolean)) {
      const all = h(
        "a",
        { class: "button", href: linkWith({ filter: "", sort: "", select: "", doc: "", new: "" }) },
        "Show all documents",
      );
      return emptyState(
        "search",
        "No document matches",
        "Change the query. Fields shows what the documents have.",
        all,
      );
    }
    return emptyState(
      "upload",
      "No documents yet",
      may("write", name)
        ? "Drop a CSV, JSON or Excel file here, or write a new document."
        : "A user with the right to write can add some.",
    );
  }

  function update() {
    const wasJson = asJson;
    asJson = route().params.view === "json";
    patch(
      views,
      h("a", { href: linkWith({ view: "" }), "aria-current": !asJson && "true" }, "Table"),
      h("a", { href: linkWith({ view: "json" }), "aria-current": asJson && "true" }, "JSON"),
    );
    if (!form.update() && page && asJson !== wasJson) fill(content, render(page));
  }

  const download = button(
    [icon("download"), "Download"],
    () => askDownload(name, currentQuery()),
    "quiet",
  );
  const toolbar = h(
    "div",
    "row spread",
    h("div", "row", views, download),
    h("div", "row pager", total, range, h("div", {}, previous, next)),
  );
  return { element: h("div", "stack", form.element, toolbar, content), update, reload };
}
