// Finds the best documents for some words, and shows the words in them.
//
// One query ranks the documents, and a second one reads their excerpts. So a document whose
// excerpts exceed the limits of a lambda is still in the list.

import { call, collect } from "./api.js";
import { textField, textSearch } from "./client/search.js";
import { curlButton } from "./curl.js";
import { fill, h } from "./dom.js";
import { excerptView, excerptsLambda, readExcerpts } from "./excerpts.js";
import { counted } from "./format.js";
import { print } from "./json.js";
import { literal } from "./lambda.js";
import { loader } from "./loading.js";
import { emptyState, skippedNotice } from "./notices.js";
import { linkToDocument } from "./results-view.js";
import { databaseLink, skipErrors } from "./router.js";
import { currentSearch, searchForm } from "./search-form.js";

/** @import { Search } from "./client/search.js" */
/** @import { Context, Tab } from "./database-view.js" */
/** @import { Excerpt } from "./excerpts.js" */
/** @import { Index, Skipped } from "./messages.js" */

/**
 * @typedef {{ id: string, score: number, excerpts: Excerpt[] }} Hit
 * @typedef {{ hits: Hit[], isIndexed: boolean, skipped?: Skipped }} Found
 */

const MAX_HITS = 20;
const SCORES = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });

/**
 * @param {Context} context
 * @returns {Tab}
 */
export function searchTab(context) {
  const { name, path, signal } = context;
  const form = searchForm(context, reload);
  const status = h("p", { class: "muted", role: "status" });
  const lambdas = h("div");
  const details = h("details", { hidden: true }, h("summary", {}, "Lambdas"), lambdas);
  const content = h("div", "stack");
  const load = loader(content, signal);

  function reload() {
    fill(status);
    load(find, render);
  }

  /**
   * @param {AbortSignal} signal
   * @returns {Promise<Found | undefined>}
   */
  async function find(signal) {
    const asked = currentSearch();
    /** @type {{ indexes: Index[] }} */
    const { indexes } = await call("GET", `${path}/indexes`, { signal });
    const texts = indexes.filter((index) => index.text);
    const fields = texts.map((index) => index.fields[0]);

    // With several text indexes the first one is searched, since the form shows the choice.
    const defaults = textField(texts, asked.field || fields[0]);
    form.showDefaults(fields, defaults);
    details.hidden = !asked.words;
    if (!asked.words) return undefined;

    const where = { field: defaults.field, language: asked.language || defaults.language };
    const words = literal(asked.words);
    const search = textSearch(where, words, asked);
    fill(lambdas, lambdasView(search));

    const select = `lambda ${search.document}: [${search.document}["_id"], ${search.score}]`;
    const query = { ...search.query, select, limit: MAX_HITS, skip_errors: skipErrors() };
    const { results, skipped } = await collect(`${path}/query`, query, signal);
    /** @type {[string, number][]} */
    const scores = results.map((it) => JSON.parse(print(it)));

    const ids = scores.map(([id]) => id);
    const excerpts = new Map(await readExcerpts(path, excerptsLambda(where, words), ids, signal));
    const hits = scores.map(([id, score]) => ({ id, score, excerpts: excerpts.get(id) ?? [] }));
    return { hits, isIndexed: defaults.language !== undefined, skipped };
  }

  /** @param {Search} search */
  function lambdasView({ query }) {
    const params = { filter: query.filter, sort: query.order.key, desc: "1" };
    return [
      h(
        "dl",
        "search-lambdas",
        [h("dt", "label", "Filter"), h("dd", {}, h("code", {}, query.filter))],
        [h("dt", "label", "Sort, descending"), h("dd", {}, h("code", {}, query.order.key))],
      ),
      h(
        "div",
        "row",
        h("a", { class: "button", href: databaseLink(name, "", params) }, "Open as a query"),
        curlButton(`${path}/query`, () => ({ ...query, limit: MAX_HITS })),
      ),
    ];
  }

  /** @param {Found | undefined} found */
  function render(found) {
    if (!found)
      return emptyState("search", "Search by words", "The best documents for them come first.");

    const { hits, isIndexed, skipped } = found;
    fill(
      status,
      hits.length < MAX_HITS ? counted(hits.length, "document") : `The best ${MAX_HITS} documents`,
      !isIndexed && ". Without a text index on this field, a search reads all documents.",
    );
    return [
      skippedNotice(skipped),
      hits.length
        ? h("ol", { class: "card hits", "aria-label": "Results" }, hits.map(hitView))
        : emptyState("search", "No document matches", "Try fewer words, or Any word."),
    ];
  }

  return {
    element: h("div", "stack", form.element, details, status, content),
    update: form.update,
    reload,
  };
}

/** @param {Hit} hit */
function hitView({ id, score, excerpts }) {
  return h(
    "li",
    {},
    h("div", "row spread", linkToDocument(id), h("small", {}, `Score ${SCORES.format(score)}`)),
    excerpts.map(excerptView),
  );
}
