// Deletes selected documents one by one, each only in the version that the user has seen, and
// reports those that it has not deleted.

import { ApiError, UnknownOutcome, databasePath, writer } from "./api.js";
import { button, table } from "./controls.js";
import { ask, openDialog } from "./dialog.js";
import { announceWrite, isConflict } from "./document-api.js";
import { fill, h } from "./dom.js";
import { counted, number, shorten } from "./format.js";
import { errorNotice, lateNotice, notice, toast } from "./notices.js";
import { queryString } from "./router.js";

/**
 * @typedef {{ id: string, version: string, createdAt: string }} Seen
 * @typedef {keyof typeof OUTCOMES} Outcome
 * @typedef {{ seen: Seen, outcome: Outcome, write: ReturnType<typeof writer> }} Deletion
 */

const OUTCOMES = {
  deleted: "Deleted",
  changed: "Kept: it has changed meanwhile",
  missing: "It was gone already",
  failed: "Kept: the request has failed",
  unknown: "It may have been deleted",
  waiting: "Kept: not tried",
};
const UNFINISHED = ["failed", "unknown", "waiting"];

/**
 * @param {string} database
 * @param {Seen[]} documents
 */
export function askDeletion(database, documents) {
  /** @type {Deletion[]} */
  const deletions = documents.map((seen) => ({ seen, outcome: "waiting", write: writer() }));
  const content = [
    h(
      "p",
      {},
      "The deletion is permanent, unless the feed keeps the history. A document that has changed meanwhile stays.",
    ),
    h(
      "ul",
      { class: "remarks", tabindex: 0, "aria-label": "Documents" },
      documents.map(({ id }) => h("li", {}, h("code", {}, shorten(id, 80)))),
    ),
  ];

  const title = `Delete ${counted(documents.length, "document")}?`;
  ask({ title, content, verb: "Delete", destroys: true }, () => run(database, deletions));
}

/**
 * Stops at the first failure that is not about its document.
 * @param {string} database
 * @param {Deletion[]} deletions
 */
async function run(database, deletions) {
  let failure;

  for (const deletion of deletions.filter((it) => UNFINISHED.includes(it.outcome))) {
    const { id, version, createdAt } = deletion.seen;
    const query = queryString({ id, if_version: version, if_created_at: createdAt });
    try {
      await deletion.write("DELETE", `${databasePath(database)}/documents/-${query}`);
      deletion.outcome = "deleted";
    } catch (error) {
      if (error instanceof ApiError && isConflict(error)) {
        deletion.outcome = error.reason === "DOCUMENT_NOT_FOUND" ? "missing" : "changed";
        continue;
      }
      // A retry that is refused says nothing about the attempt before it.
      if (deletion.outcome !== "unknown")
        deletion.outcome = error instanceof UnknownOutcome ? "unknown" : "failed";
      failure = error;
      break;
    }
  }

  announceWrite();
  // Another user may have logged in, who must not see these ids.
  if (failure instanceof ApiError && failure.status === 401) {
    const deleted = deletions.filter((it) => it.outcome === "deleted").length;
    throw new Error(`The login ended after ${counted(deleted, "deletion")}.`);
  }
  report(database, deletions, failure);
}

/**
 * @param {string} database
 * @param {Deletion[]} deletions
 * @param {unknown} failure
 */
function report(database, deletions, failure) {
  const others = deletions.filter((it) => it.outcome !== "deleted");
  const total = counted(deletions.length, "document");
  if (!others.length) return toast(`Deleted ${total}`);

  const dialog = openDialog("Result of the deletion", "wide");
  const done = button("Done", dialog.close, "primary");
  const rows = others.map(({ seen, outcome }) => [
    h("code", {}, shorten(seen.id, 40)),
    OUTCOMES[outcome],
  ]);

  function retry() {
    dialog.close();
    run(database, deletions).catch((error) => lateNotice(errorNotice(error)));
  }

  fill(
    dialog.body,
    notice("warning", `Deleted ${number(deletions.length - others.length)} of ${total}`),
    Boolean(failure) && errorNotice(failure),
    table("Other documents", ["Document", "Outcome"], rows),
    h("div", "actions", Boolean(failure) && button("Try the rest again", retry), done),
  );
  return done.focus();
}
