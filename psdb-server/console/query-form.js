// The form of a query: filter, sort and select. The URL has the query that was last run.

import { ApiError } from "./api.js";
import { button, checkbox, submitButton } from "./controls.js";
import { h } from "./dom.js";
import { withKey } from "./keyboard.js";
import { lambdaInput } from "./lambda-input.js";
import { source } from "./lambda.js";
import { go, linkWith, route, skipErrors } from "./router.js";

/** @import { Context } from "./database-view.js" */
/** @import { Query } from "./messages.js" */

/** @returns {Query} */
export function currentQuery() {
  const { filter, sort, desc, select } = route().params;
  const key = source(sort);
  return {
    filter: source(filter),
    select: source(select),
    order: key ? { key, descending: Boolean(desc) } : undefined,
    skip_errors: skipErrors(),
  };
}

/**
 * @param {Context} context
 * @param {string} verb
 * @param {() => void} run is called when the URL has another query, and on each submit
 */
export function queryForm({ describe }, verb, run) {
  const filter = lambdaInput("Filter", 'd["field"] > 0', describe);
  const sort = lambdaInput("Sort by", 'd["_id"]', describe);
  const select = lambdaInput("Select", "d", describe);
  const descending = checkbox("Descending");
  const more = h("div", "query-row", sort.element, descending.element, select.element);
  const toggle = button("Sort and select", () => expand(Boolean(more.hidden)), "quiet");
  const element = h(
    "form",
    "card query",
    h("div", "query-row", filter.element, h("div", "row", toggle, submitButton(verb))),
    more,
  );
  let shown = "";

  /** @param {boolean} open */
  function expand(open) {
    more.hidden = !open;
    toggle.setAttribute("aria-expanded", String(open));
  }

  element.addEventListener("submit", (event) => {
    event.preventDefault();
    shown = "";
    go(
      linkWith({
        filter: filter.input.value,
        sort: sort.input.value,
        select: select.input.value,
        desc: descending.input.checked ? "1" : "",
        skip_errors: "",
      }),
    );
  });
  withKey("/", filter.input);
  expand(false);

  return {
    element,

    /** Returns whether it has run the query. */
    update() {
      const wanted = JSON.stringify(currentQuery());
      if (wanted === shown) return false;
      shown = wanted;

      const { params } = route();
      filter.set(params.filter);
      sort.set(params.sort);
      select.set(params.select);
      descending.input.checked = Boolean(params.desc);
      if (params.sort || params.select) expand(true);
      run();
      return true;
    },

    /**
     * Shows an error at its lambda, and returns whether it has one.
     * @param {unknown} error
     */
    showError(error) {
      if (!(error instanceof ApiError)) return false;
      const field = { filter, "order.key": sort, select }[
        error.field?.replace(/^query\./, "") ?? ""
      ];
      field?.showError(error);
      return Boolean(field);
    },
  };
}
