// Groups as a bar chart. The servers sort and limit them, so any number of groups is one short answer.

import { ApiError, call, collect, databasePath } from "./api.js";
import { KEY_SOURCE, chartSteps, groupFilter } from "./chart-query.js";
import { button, checkbox, labelled, select, submitButton } from "./controls.js";
import { curlButton } from "./curl.js";
import { h } from "./dom.js";
import { saveFile } from "./download.js";
import { chartParams, fieldName } from "./fields-tab.js";
import { counted } from "./format.js";
import { icon } from "./icons.js";
import { JsonNumber, print } from "./json.js";
import { withKey } from "./keyboard.js";
import { lambdaInput } from "./lambda-input.js";
import { source } from "./lambda.js";
import { loader } from "./loading.js";
import { emptyState, skippedNotice } from "./notices.js";
import { databaseLink, go, linkWith, route, skipErrors } from "./router.js";
import { inlineValue } from "./value-view.js";

/** @import { Chart } from "./chart-query.js" */
/** @import { Context, Tab } from "./database-view.js" */
/** @import { Json } from "./json.js" */
/** @import { Description, Results } from "./messages.js" */

const MAX_GROUPS = 50;
const MEASURES = {
  count: "Count",
  sum: "Sum",
  average: "Average",
  median: "Median",
  min: "Minimum",
  max: "Maximum",
};
const ORDERS = { largest: "Largest first", smallest: "Smallest first", key: "By group" };

/**
 * @param {Context} context
 * @returns {Tab}
 */
export function chartTab({ name, path, signal, describe }) {
  const group = lambdaInput("Group by", 'd["field"]', describe);
  const filter = lambdaInput("Filter", "True", describe);
  const of = lambdaInput("Of", 'd["field"]', describe);
  const each = checkbox("Each element of a list");
  const measure = select(MEASURES);
  const order = select(ORDERS);
  const form = h(
    "form",
    "card query",
    h("div", "query-row", group.element, each.element, labelled("Measure", measure), of.element),
    h(
      "div",
      "query-row",
      filter.element,
      labelled("Order", order),
      h("div", "row", submitButton("Draw")),
    ),
  );
  const content = h("div", "stack");
  const load = loader(content, signal, showError);
  let shown = "";

  /** @param {unknown} error */
  function showError(error) {
    if (!(error instanceof ApiError)) return false;
    const field = { "query.filter": filter, "query.order.key": group, "query.select": of }[
      error.field ?? ""
    ];
    field?.showError(error);
    return Boolean(field);
  }

  function showMeasure() {
    of.element.hidden = measure.value === "count";
    of.input.required = !of.element.hidden;
  }

  function reload() {
    const chart = currentChart();
    if (!source(chart.group)) load(describe, suggestions);
    else
      load(
        (signal) => readGroups(path, chart, signal),
        (answer) => render(name, chart, answer),
      );
  }

  function update() {
    const chart = currentChart();
    const wanted = JSON.stringify([chart, skipErrors()]);
    if (wanted === shown) return;
    shown = wanted;

    group.set(chart.group);
    filter.set(chart.filter);
    of.set(chart.of);
    each.input.checked = chart.each;
    measure.value = chart.measure;
    order.value = chart.order;
    showMeasure();
    reload();
  }

  form.addEventListener("submit", (event) => {
    event.preventDefault();
    shown = "";
    go(
      linkWith({
        group: group.input.value,
        filter: filter.input.value,
        of: of.input.value,
        each: each.input.checked ? "1" : "",
        measure: measure.value,
        order: order.value,
        skip_errors: "",
      }),
    );
  });
  measure.addEventListener("change", showMeasure);
  withKey("/", filter.input);
  return { element: h("div", "stack", form, content), update, reload };
}

/** @returns {Chart} */
function currentChart() {
  const { group = "", filter = "", of = "", each, measure = "", order = "" } = route().params;
  return {
    group,
    filter,
    of,
    each: Boolean(each),
    measure: Object.hasOwn(MEASURES, measure) ? measure : "count",
    order: Object.hasOwn(ORDERS, order) ? order : "largest",
  };
}

/**
 * @param {string} path
 * @param {Chart} chart
 * @param {AbortSignal} signal
 */
async function readGroups(path, chart, signal) {
  try {
    // One more shows whether there are others.
    const steps = chartSteps(chart, MAX_GROUPS + 1, true);
    return await collect(`${path}/pipeline`, { steps, skip_errors: skipErrors() }, signal);
  } catch (error) {
    if (error instanceof ApiError && error.reason === "INVALID_QUERY") {
      // The error of a pipeline names only a step. That of a query names the lambda.
      const select = chart.measure === "count" ? undefined : source(chart.of);
      const query = { filter: source(chart.filter), order: { key: source(chart.group) }, select };
      await call("POST", `${path}/explain`, { body: { query }, signal });
    }
    throw error;
  }
}

/** @param {Description} description */
function suggestions({ fields }) {
  const links = fields
    .filter((field) => !field.path[0].startsWith("_"))
    .flatMap((field) => {
      const params = chartParams(field);
      return params
        ? [h("a", { class: "button", href: linkWith(params) }, h("span", "clip", fieldName(field)))]
        : [];
    });
  return emptyState(
    "chart",
    "Choose what to group by",
    "Take a field, or write a lambda above.",
    links.slice(0, 12),
  );
}

/**
 * @param {string} database
 * @param {Chart} chart
 * @param {Results} answer
 */
function render(database, chart, answer) {
  const { results } = answer;
  const skipped = skippedNotice(answer.skipped);
  if (!results.length)
    return [
      skipped,
      emptyState(
        "chart",
        "No groups",
        "No document has a value to group by. Change the lambdas above.",
      ),
    ];

  const groups = results.slice(0, MAX_GROUPS).filter((it) => it instanceof Map);
  const values = groups.map((it) => it.get(chart.measure) ?? null);
  const lengths = values.map((it) => (it instanceof JsonNumber ? Number(it.text) : 0));
  const low = Math.min(0, ...lengths);
  const span = Math.max(0, ...lengths) - low || 1;

  const bars = groups.map((group, position) => {
    const key = group.get("group") ?? null;
    const filter = groupFilter(chart, group);
    const length = lengths[position];
    const bar = h("span", {
      class: length < 0 ? "bar negative" : "bar",
      "--start": (Math.min(length, 0) - low) / span,
      "--share": Math.abs(length) / span,
    });
    return h(
      "li",
      {},
      h(
        "a",
        { href: filter && databaseLink(database, "", { filter }) },
        h("span", "clip", inlineValue(key)),
        h("span", {}, bar),
        h("span", "clip numeric", amount(values[position])),
      ),
    );
  });

  const title =
    results.length > MAX_GROUPS
      ? `The first ${MAX_GROUPS} groups`
      : counted(groups.length, "group");
  const saved = groups.map((it) => new Map([...it].filter(([name]) => name !== KEY_SOURCE)));
  const download = button(
    [icon("download"), "Download"],
    () => saveFile(`${database}-groups.json`, new Blob([print(saved), "\n"])),
    "quiet",
  );
  const curl = curlButton(`${databasePath(database)}/pipeline`, () => ({
    steps: chartSteps(chart, MAX_GROUPS, false),
    skip_errors: skipErrors(),
  }));
  return [
    skipped,
    h(
      "section",
      "card chart",
      h("div", "row spread", h("h2", {}, title), h("div", "row", download, curl)),
      h("ol", { "aria-label": "Groups" }, bars),
    ),
  ];
}

/**
 * A number has all digits that the server has sent.
 * @param {Json} value
 */
function amount(value) {
  if (!(value instanceof JsonNumber)) return inlineValue(value);
  const grouped = value.text.replace(/\d+/, (whole) => BigInt(whole).toLocaleString("en-US"));
  return h("span", { title: value.text }, grouped);
}
