// The plan of a query as a picture: documents flow from the top, through each step, to the results.

import { call, writer } from "./api.js";
import { badge, button, meter } from "./controls.js";
import { h } from "./dom.js";
import { counted, number, shorten } from "./format.js";
import { icon } from "./icons.js";
import { loader } from "./loading.js";
import { notice, toast } from "./notices.js";
import { currentQuery, queryForm } from "./query-form.js";
import { may } from "./session.js";

/** @import { Context, Tab } from "./database-view.js" */
/** @import { PlanStep } from "./messages.js" */

/**
 * @param {Context} context
 * @returns {Tab}
 */
export function planTab(context) {
  const { name, path, signal } = context;
  const form = queryForm(context, "Explain", explain);
  const content = h("div", "stack");
  const load = loader(content, signal, form.showError);
  const write = writer();

  function explain(analyze = false) {
    const body = { query: currentQuery(), analyze };
    load(
      (signal) => call("POST", `${path}/explain`, { body, signal }),
      ({ tree }) => [
        advice(advisedField(tree)),
        h(
          "figure",
          { class: "card plan scroll", "aria-label": "Plan", tabindex: 0 },
          h("div", "flow", h("div", "inputs", flow(tree)), badge("results", "good")),
        ),
      ],
    );
  }

  /** @param {string | undefined} field */
  function advice(field) {
    if (field === undefined) return null;
    const allowed = may("admin", name);
    return notice(
      "warning",
      "This query reads every document",
      [
        "An index on ",
        h("code", {}, shorten(field, 200)),
        " would help.",
        !allowed && " Ask an administrator for it.",
      ],
      allowed && button([icon("index"), "Create the index"], () => createIndex(field), "primary"),
    );
  }

  /** @param {string} field */
  function createIndex(field) {
    content.replaceChildren(
      notice("good", "Building the index…", "You can leave this view. Indexes shows the progress."),
    );
    load(
      (signal) =>
        write("POST", `${path}/indexes?timeout=1h`, {
          body: { index: { fields: [field] } },
          signal,
        }),
      () => {
        toast("The index is ready");
        queueMicrotask(explain);
        return null;
      },
    );
  }

  const toolbar = h(
    "div",
    "row spread",
    h("p", "muted", "How PSDB finds all results, from top to bottom."),
    button("Run and measure", () => explain(true)),
  );
  return {
    element: h("div", "stack", form.element, toolbar, content),
    update: form.update,
    reload: explain,
  };
}

/**
 * @param {PlanStep} step
 * @returns {string | undefined}
 */
function advisedField(step) {
  return step.advised_field ?? step.inputs?.map(advisedField).find((field) => field !== undefined);
}

/**
 * @param {PlanStep} step
 * @returns {HTMLElement}
 */
function flow(step) {
  return h(
    "div",
    "flow",
    Boolean(step.inputs?.length) && h("div", "inputs", step.inputs?.map(flow)),
    box(step),
  );
}

/** @param {PlanStep} step */
function box({
  step,
  text,
  advice,
  advised_field: field,
  estimated_documents: expected,
  documents_read: read,
  results = 0,
  skipped,
}) {
  // The counts have their own place, and so has the advice of an index on values.
  let detail = field !== undefined ? text.replace(`; ${advice}`, "") : text;
  if (read !== undefined) detail = detail.replace(/; [^;]*$/, "");
  if (detail.startsWith(step)) detail = detail.slice(step.length).replace(/^:? /, "");

  return h(
    "div",
    { class: "step", "data-step": step },
    h("strong", {}, step.replaceAll("_", " ")),
    h("code", {}, shorten(detail, 400)),
    read === undefined
      ? expected !== undefined && h("small", {}, `about ${counted(expected, "document")}`)
      : [
          meter(results / read),
          h(
            "small",
            {},
            `${number(read)} read, ${counted(results, "result")}`,
            skipped ? `, ${number(skipped)} skipped` : "",
          ),
        ],
  );
}
