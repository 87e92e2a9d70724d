// Runs the pipeline of the address, and shows its first results.
//
// A run leaves out the step `into`. Only its own button writes, after a confirmation, and only
// while the form has the pipeline of the preview.

import { ApiError, collect } from "./api.js";
import { button, checkbox, submitButton } from "./controls.js";
import { curlButton } from "./curl.js";
import { ask } from "./dialog.js";
import { announceWrite } from "./document-api.js";
import { fill, h, patch } from "./dom.js";
import { counted, sentence } from "./format.js";
import { print } from "./json.js";
import { loader } from "./loading.js";
import { emptyState, lateNotice, notice, skippedNotice } from "./notices.js";
import { pipelineForm } from "./pipeline-form.js";
import { StepError, readSteps, requestSteps } from "./pipeline-steps.js";
import { resultsAsJson, resultsAsTable, viewLinks } from "./results-view.js";
import { go, linkWith, route, skipErrors } from "./router.js";
import { may } from "./session.js";

/** @import { Context, Tab } from "./database-view.js" */
/** @import { Results } from "./messages.js" */

/** @typedef {{ steps: object[], skip_errors?: boolean }} Request */

const MAX_RESULTS = 100;
const RESULT_BYTES = 8 << 20;

/**
 * @param {Context} context
 * @returns {Tab}
 */
export function pipelineTab({ name, path, signal, fitting, describe }) {
  const editor = pipelineForm(describe);
  const skips = checkbox("Skip errors");
  const form = h(
    "form",
    "card query pipeline",
    editor.element,
    h("div", "actions", skips.element, submitButton("Run")),
  );
  const views = h("nav", { class: "segments", "aria-label": "View" });
  const content = h("div", "stack");
  const load = loader(content, signal, showError);

  let shown = "";
  /** The steps of the form when the last run began. */
  let running = "";
  /** @type {Awaited<ReturnType<typeof preview>> | undefined} */
  let last;
  /** Whether "Insert the results" has begun the present run. */
  let asksAfterRun = false;

  /** @param {unknown} error */
  function showError(error) {
    // After an edit, the position may be that of another step.
    if (running !== JSON.stringify(editor.steps())) return false;
    if (error instanceof StepError) editor.showError(error.position, error);
    else if (error instanceof ApiError) {
      const position = Number(/^steps\[(\d+)\]/.exec(error.field ?? "")?.[1]);
      if (!(position < editor.steps().length)) return false;
      editor.showError(position, error);
    } else return false;
    return true;
  }

  /** @param {AbortSignal} signal */
  async function preview(signal) {
    const steps = readSteps(route().params.steps);
    const request = currentRequest();
    const reading = request.steps.filter((it) => !("insert_into" in it));
    const limit = steps.some(({ kind }) => kind === "group")
      ? MAX_RESULTS
      : await fitting(RESULT_BYTES, MAX_RESULTS);

    // One more shows whether there are others.
    const body = { ...request, steps: [...reading, { limit: limit + 1 }] };
    const answer = await collect(`${path}/pipeline`, body, signal);
    /** @type {string | undefined} */
    const target = steps.find(({ kind }) => kind === "into")?.database;
    return { answer, limit, request, target };
  }

  function reload() {
    last = undefined;
    asksAfterRun = false;
    load(preview, (done) => {
      last = done;
      const { target, request } = done;
      if (asksAfterRun && target && may("write", target) && !isEdited(request))
        askInsert(name, path, target, request);
      return render(done);
    });
  }

  /** @param {NonNullable<typeof last>} run */
  function render({ answer, limit, request, target }) {
    const results = answer.results.slice(0, limit);
    const count = counted(results.length, "result");
    const show = route().params.view === "json" ? resultsAsJson : resultsAsTable;
    return [
      target && intoNotice(target, () => insert(target, request)),
      skippedNotice(answer.skipped),
      h(
        "div",
        "row",
        views,
        curlButton(`${path}/pipeline`, () => request),
        h(
          "span",
          { class: "muted pager", role: "status" },
          answer.results.length > limit ? `The first ${count}` : count,
        ),
      ),
      results.length
        ? show(results, false)
        : emptyState("search", "No results", "Remove steps to see where they are lost."),
    ];
  }

  /**
   * Previews a pipeline that was edited after its run, and then asks about that one.
   * @param {string} target
   * @param {Request} request
   */
  function insert(target, request) {
    if (isEdited(request)) run(true);
    else askInsert(name, path, target, request);
  }

  /** @param {Request} request of the last run */
  function isEdited(request) {
    const hasSkipped = Boolean(request.skip_errors);
    return running !== JSON.stringify(editor.steps()) || skips.input.checked !== hasSkipped;
  }

  /** @param {boolean} thenInsert */
  function run(thenInsert) {
    const steps = editor.steps();
    shown = "";
    go(
      linkWith({
        steps: steps.length ? JSON.stringify(steps) : "",
        skip_errors: skips.input.checked ? "1" : "",
      }),
    );
    asksAfterRun = thenInsert;
  }

  function update() {
    const { params } = route();
    patch(views, viewLinks());
    const wanted = JSON.stringify([params.steps, params.skip_errors]);
    if (wanted === shown) {
      const focused = document.activeElement;
      if (last) fill(content, render(last));
      if (focused instanceof HTMLElement && views.contains(focused)) focused.focus();
      return;
    }
    shown = wanted;

    try {
      // The form keeps its focus and its history for undo after its own submit.
      if (params.steps !== JSON.stringify(editor.steps())) editor.set(readSteps(params.steps));
    } catch {
      // The run reports it.
      editor.set([]);
    }
    skips.input.checked = Boolean(params.skip_errors);
    editor.clearErrors();
    running = JSON.stringify(editor.steps());
    reload();
  }

  form.addEventListener("submit", (event) => {
    event.preventDefault();
    run(false);
  });
  return { element: h("div", "stack", form, content), update, reload };
}

/** @returns {Request} */
function currentRequest() {
  return { steps: requestSteps(readSteps(route().params.steps)), skip_errors: skipErrors() };
}

/**
 * @param {string} target
 * @param {() => void} insert
 */
function intoNotice(target, insert) {
  const allowed = may("write", target);
  return notice(
    "warning",
    "This is a preview, which writes nothing",
    [
      "The last step inserts all results into ",
      h("code", {}, target),
      ". The curl command does that too.",
      !allowed && " You may not write to that database.",
    ],
    allowed && button("Insert the results…", insert, "primary"),
  );
}

/**
 * @param {string} database
 * @param {string} path
 * @param {string} target
 * @param {Request} request
 */
function askInsert(database, path, target, request) {
  const content = [
    h(
      "p",
      {},
      `The pipeline of the preview runs again on ${database}, and each result becomes a document of `,
      h("code", {}, target),
      ". If it fails, the documents that it has inserted stay.",
    ),
  ];

  ask({ title: "Insert the results?", content, verb: "Insert" }, async () => {
    // To leave the view must not stop the write in the middle.
    const { signal } = new AbortController();
    /** @type {Results} */
    const answer = await collect(`${path}/pipeline?timeout=1h`, request, signal)
      .catch(explainPartialInsert)
      .finally(announceWrite);

    const [summary] = answer.results;
    const inserted = Number(summary instanceof Map && print(summary.get("inserted") ?? null));
    lateNotice(notice("good", `Inserted ${counted(inserted, "document")} into ${target}`));
    const skipped = skippedNotice(answer.skipped);
    if (skipped) lateNotice(skipped);
  });
}

/**
 * A pipeline takes no idempotency key, so a retry is not safe.
 * @param {Error} error
 * @returns {never}
 */
function explainPartialInsert(error) {
  if (error instanceof ApiError && error.outcome === "not_applied") throw error;
  throw new Error(
    `Some results may be stored. If you insert again, those without an _id are stored twice. ${sentence(error.message)}`,
  );
}
