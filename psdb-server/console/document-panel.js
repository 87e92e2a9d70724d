// The panel with one document, from which the user edits, downloads or deletes it.

import { button } from "./controls.js";
import { ask, openPanel } from "./dialog.js";
import { announceWrite, documentWriter, isConflict, readDocument } from "./document-api.js";
import { documentEditor } from "./document-editor.js";
import { fill, h } from "./dom.js";
import { saveFile } from "./download.js";
import { draftOf } from "./drafts.js";
import { shorten, time } from "./format.js";
import { print, printWithin } from "./json.js";
import { withKey } from "./keyboard.js";
import { loader } from "./loading.js";
import { emptyState, toast } from "./notices.js";
import { NO_PANEL, go, linkWith } from "./router.js";
import { may } from "./session.js";
import { jsonView } from "./value-view.js";

/** @import { Stored } from "./document-api.js" */
/** @import { Draft } from "./drafts.js" */

const LINES = 300;
/** The time that a textarea needs for a key grows with its lines. */
const EDITED_LINES = 60_000;

/**
 * @param {string} database
 * @param {string | undefined} id nothing for a new document
 * @param {AbortSignal} signal closes the panel
 */
export function openDocument(database, id, signal) {
  const dialog = openPanel(id ? shorten(id, 80) : "New document", signal);
  const load = loader(dialog.body, dialog.signal);
  const draft = draftOf(database, id);

  /** @param {string} id */
  function show(id) {
    dialog.element.querySelector("button")?.focus();
    fill(dialog.body);
    load(
      (signal) => readDocument(database, id, signal),
      (stored) =>
        stored
          ? render(id, stored)
          : emptyState(
              "search",
              "There is no such document",
              "It may have been deleted.",
              historyLink(id),
            ),
    );
  }

  /**
   * @param {string} id
   * @param {Stored} stored
   */
  function render(id, stored) {
    const { fields, revision, updatedAt } = stored;
    return [
      h(
        "small",
        {},
        `Version ${revision.version} · created ${time(revision.createdAt)}`,
        revision.version > 1 && ` · updated ${time(updatedAt)}`,
      ),
      h("div", { class: "document", tabindex: 0 }, jsonView(fields, LINES)),
      h(
        "div",
        "actions",
        may("write", database) && button("Delete", () => askDelete(id, stored), "danger apart"),
        historyLink(id),
        button("Download", () =>
          saveFile(`${database}-${id.slice(0, 80)}.json`, new Blob([print(fields), "\n"])),
        ),
        may("write", database) &&
          withKey(
            "e",
            button(
              "Edit",
              () => edit({ text: printWithin(fields, EDITED_LINES), base: revision }),
              "primary",
            ),
          ),
      ),
    ];
  }

  /** @param {Draft} start */
  function edit(start) {
    fill(
      dialog.body,
      documentEditor(database, id, start, (savedId) => {
        if (dialog.signal.aborted) return;
        if (id) show(id);
        else go(linkWith({ doc: savedId, new: "" }));
      }),
    );
    dialog.body.querySelector("textarea")?.focus();
  }

  /**
   * @param {string} id
   * @param {Stored} stored
   */
  function askDelete(id, { revision }) {
    const writes = documentWriter(database);
    const content = [
      h("p", {}, h("code", {}, id), " is deleted permanently, unless the feed keeps its history."),
    ];
    ask({ title: "Delete this document?", content, verb: "Delete", destroys: true }, async () => {
      await writes.change(id, revision).catch((error) => {
        if (!isConflict(error)) throw error;
        show(id);
        throw new Error(
          "The document was changed or deleted meanwhile. Close this question, and look at it again.",
        );
      });
      dialog.close();
      announceWrite();
      toast("Document deleted");
    });
  }

  dialog.signal.addEventListener("abort", () => {
    if (draft.get()) toast("Your draft is kept in this tab");
  });

  const unsaved = draft.get();
  if (id && !unsaved) show(id);
  else edit(unsaved ?? { text: "{\n  \n}" });
}

/** @param {string} id */
function historyLink(id) {
  const href = linkWith({ ...NO_PANEL, history: id });
  return withKey("h", h("a", { class: "button", href }, "History"));
}
