// Undoes one write or transaction. It shows the plan, and applies only the plan that it shows.

import { call, databasePath } from "./api.js";
import { button, checkbox, form, submitButton, table } from "./controls.js";
import { openDialog } from "./dialog.js";
import { announceWrite } from "./document-api.js";
import { fill, h } from "./dom.js";
import { counted, number, sentence, shorten } from "./format.js";
import { loader } from "./loading.js";
import { lateNotice, notice, toast } from "./notices.js";

/** @import { UndoReport } from "./messages.js" */

const MAX_ROWS = 100;

/** @type {Record<string, string>} */
const ACTIONS = { insert: "Insert again", replace: "Restore the earlier values", delete: "Delete" };

/**
 * @param {string} database
 * @param {{ change: string, id: string }} target
 * @param {AbortSignal} signal closes the dialog
 * @param {() => void} done
 */
export function openUndo(database, { change, id }, signal, done) {
  const path = databasePath(database);
  const dialog = openDialog("Undo this change?", "wide undo");
  const only = checkbox("Only this document, not the whole write or transaction");
  const content = h("div", "stack");
  const load = loader(content, dialog.signal);

  function plan() {
    const body = { change, id: only.input.checked ? id : undefined };
    fill(content);
    load((signal) => call("POST", `${path}/plan_undo?timeout=1h`, { body, signal }), render);
  }

  /** @param {{ report: UndoReport }} answer */
  function render({ report }) {
    if (report.conflicts) return conflicts(report);
    if (!written(report))
      return notice("good", "There is nothing to undo", "The documents are already as they were.");

    const cancel = button("Cancel", dialog.close);
    const rows = report.examples.map((it) => [
      String(it.get("id")),
      ACTIONS[String(it.get("action"))],
    ]);
    return form(
      () => {
        // To close the dialog does not take back an undo that is sent.
        cancel.textContent = "Close";
        only.input.disabled = true;
        return apply(report.plan).finally(() => (only.input.disabled = false));
      },
      [
        h("p", {}, summary(report)),
        !!report.note && notice("warning", "Only a part is undone", sentence(report.note)),
        ...documents("Plan", rows, written(report)),
      ],
      [cancel, submitButton("Undo", report.deleted ? "destroy" : "primary")],
    );
  }

  /**
   * A plan can be applied twice without harm, so it needs no idempotency key.
   * @param {string} plan
   */
  async function apply(plan) {
    /** @type {{ report: UndoReport }} */
    const { report } = await call("POST", `${path}/undo?timeout=1h`, { body: { plan } });
    if (!report.conflicts) {
      dialog.close();
      toast("Change undone");
    } else if (dialog.signal.aborted) lateNotice(conflictNotice(report));
    else fill(content, conflicts(report));
    announceWrite();
    done();
  }

  signal.addEventListener("abort", dialog.close, { signal: dialog.signal });
  only.input.addEventListener("change", plan);
  dialog.body.append(only.element, content);
  plan();
}

/** @param {UndoReport} report */
function written({ inserted, replaced, deleted }) {
  return inserted + replaced + deleted;
}

/** @param {UndoReport} report */
function summary({ inserted, replaced, deleted }) {
  const parts = Object.entries({ inserts: inserted, replaces: replaced, deletes: deleted })
    .filter(([, count]) => count)
    .map(([verb, count]) => `${verb} ${counted(count, "document")}`);
  return `The undo ${new Intl.ListFormat("en").format(parts)}.`;
}

/** @param {UndoReport} report */
function conflictNotice(report) {
  return notice(
    "warning",
    `${counted(report.conflicts, "document")} cannot be restored`,
    "Nothing is undone.",
  );
}

/** @param {UndoReport} report */
function conflicts(report) {
  const rows = report.conflict_examples.map(({ id, reason }) => [id, sentence(reason)]);
  return [conflictNotice(report), ...documents("Conflict", rows, report.conflicts)];
}

/**
 * @param {string} heading
 * @param {string[][]} examples each with an id and a text
 * @param {number} total
 */
function documents(heading, examples, total) {
  const rows = examples
    .slice(0, MAX_ROWS)
    .map(([id, text]) => [h("bdi", {}, shorten(id, 60)), shorten(text, 300)]);
  return [
    table(heading, ["Document", heading], rows),
    total > rows.length && h("small", {}, `And ${number(total - rows.length)} more.`),
  ];
}
