// Browses the results of a query, page by page. It reads one page, and counts only when asked.

import { call, collect } from "./api.js";
import { button, iconButton } from "./controls.js";
import { curlButton } from "./curl.js";
import { fill, h, patch, rememberFocus } from "./dom.js";
import { askDownload } from "./download.js";
import { counted, number } from "./format.js";
import { askHistory } from "./history-panel.js";
import { icon } from "./icons.js";
import { print } from "./json.js";
import { withKey } from "./keyboard.js";
import { liveSwitch } from "./live-switch.js";
import { loader } from "./loading.js";
import { emptyState, skippedNotice } from "./notices.js";
import { currentQuery, queryForm } from "./query-form.js";
import { resultsAsJson, resultsAsTable, viewLinks } from "./results-view.js";
import { NO_PANEL, linkWith, route } from "./router.js";
import { selection } from "./selection.js";
import { may } from "./session.js";

/** @import { Context, Tab } from "./database-view.js" */
/** @import { Refresh } from "./live-switch.js" */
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
  const selected = selection(name);
  const live = liveSwitch(context, refresh);

  /** The beginnings of all pages up to the present one. A token only leads forward. */
  let trail = [{ token: "", offset: 0 }];
  /** @type {Results | undefined} */
  let page;
  let loading = Promise.resolve();
  let asJson = false;
  let isLive = false;

  function restart() {
    trail = trail.slice(0, 1);
    reload();
  }

  function reload() {
    offerCount();
    loadPage();
  }

  function offerCount() {
    loadTotal(
      async () => currentQuery().filter,
      (filter) => filter && button("Count all", countAll, "quiet"),
    );
  }

  function countAll() {
    const { filter, skip_errors } = currentQuery();
    const body = { filter, skip_errors };
    loadTotal(
      (signal) => call("POST", `${path}/count`, { body, signal }),
      ({ count, skipped }) => [
        counted(count, "match", "matches"),
        skipped?.count > 0 && `, ${number(skipped.count)} skipped`,
        isLive && ` at ${new Date().toLocaleTimeString()}`,
        isLive && button("Count again", countAll, "quiet"),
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

  /** @param {AbortSignal} signal */
  async function readPage(signal) {
    const query = { ...currentQuery(), page_token: trail[trail.length - 1].token };
    const page_size = await fitting(PAGE_BYTES, PAGE_DOCUMENTS);
    return collect(`${path}/query`, { ...query, page_size }, signal);
  }

  function loadPage() {
    setPage(undefined);
    loading = load(readPage, (answer) => {
      setPage(answer);
      return render(answer);
    });
  }

  /**
   * Reads the page again while the user can go on using it. A load by the user comes first.
   * @type {Refresh}
   */
  async function refresh(signal) {
    const awaited = loading;
    await awaited;
    if (loading !== awaited) return false;
    const answer = await readPage(signal);
    // A click is lost if its element is replaced while the button is down.
    if (signal.aborted || loading !== awaited || content.matches(":active")) return false;

    if (!page || appearance(page) !== appearance(answer)) redraw(answer);
    setPage(answer);
    return true;
  }

  /** @param {Results} answer */
  function redraw(answer) {
    const restoreFocus = rememberFocus();
    const { scrollLeft = 0, scrollTop = 0 } = content.querySelector(".results") ?? {};
    fill(content, render(answer));
    restoreFocus({ preventScroll: true });
    content.querySelector(".results")?.scrollTo(scrollLeft, scrollTop);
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
    const stored = !currentQuery().select;
    const selectable = stored && !asJson && may("write", name);
    const ticks = selected.offer(selectable ? results : []);
    if (!results.length) return [skippedNotice(skipped), nothing()];
    return [
      skippedNotice(skipped),
      asJson
        ? resultsAsJson(results, stored)
        : resultsAsTable(results, stored, selectable ? ticks : undefined),
      selectable && selected.element,
    ];
  }

  function nothing() {
    if (trail.length > 1)
      return emptyState("search", "No more results", "The previous page was the last one.");
    if (Object.values(currentQuery()).some(Boolean)) {
      const all = h(
        "a",
        { class: "button", href: linkWith({ filter: "", sort: "", select: "", ...NO_PANEL }) },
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
    const wasLive = isLive;
    asJson = route().params.view === "json";
    isLive = Boolean(route().params.live);
    patch(views, viewLinks());
    // The links in the results have both settings.
    if (!form.update() && page && (asJson !== wasJson || isLive !== wasLive)) redraw(page);
    if (isLive && !wasLive) offerCount();
    live.update();
  }

  const download = button(
    [icon("download"), "Download"],
    () => askDownload(name, currentQuery()),
    "quiet",
  );
  const history = withKey("h", button([icon("history"), "History"], askHistory, "quiet"));
  const toolbar = h(
    "div",
    "row",
    [views, live.control, history, download, curlButton(`${path}/query`, currentQuery)],
    h("div", "row pager", total, range, h("div", {}, previous, next)),
  );
  return {
    element: h("div", "stack", form.element, toolbar, live.status, content),
    update,
    reload,
  };
}

/**
 * Returns a text that is equal for pages that look the same.
 * @param {Results} page
 */
function appearance({ results, skipped }) {
  return print(results) + JSON.stringify(skipped);
}
