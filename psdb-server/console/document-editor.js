// Edits a document as JSON text.
//
// The text is a draft until it is saved or the user discards it. After a conflict the stored
// document appears beside it, and the next save is conditional on that one.

import { badge, button, form, submitButton } from "./controls.js";
import { ask } from "./dialog.js";
import { differences } from "./difference.js";
import { announceWrite, documentWriter, isConflict, readDocument } from "./document-api.js";
import { fill, h } from "./dom.js";
import { draftOf } from "./drafts.js";
import { shorten } from "./format.js";
import { JsonError, parse, print } from "./json.js";
import { jsonInput } from "./json-input.js";
import { notice } from "./notices.js";
import { jsonView } from "./value-view.js";

/** @import { Stored } from "./document-api.js" */
/** @import { Draft } from "./drafts.js" */
/** @import { JsonObject } from "./json.js" */

const LINES = 300;
const MAX_DIFFERENCES = 12;

/**
 * @param {string} database
 * @param {string | undefined} id nothing for a new document
 * @param {Draft} start
 * @param {(savedId?: string) => void} done
 */
export function documentEditor(database, id, start, done) {
  const writes = documentWriter(database);
  const draft = draftOf(database, id);
  const mine = jsonInput(
    id ? "Your version" : "Document",
    start.text,
    id ? undefined : "A document without an _id gets one.",
  );
  const { input } = mine;
  const note = h("div", {}, draft.get() && notice("warning", "This is your unsaved draft"));
  const theirs = h("section", { class: "field theirs", "aria-label": "Their version" });
  const submit = submitButton(id ? "Save" : "Insert");
  let base = start.base;

  // The draft keeps the first revision, so that it shows a conflict again when it is reopened.
  function keep() {
    draft.set({ text: input.value, base: start.base });
  }

  function readFields() {
    const fields = parse(input.value);
    if (!(fields instanceof Map))
      throw new Error('A document is a JSON object, such as {"name": "Ada"}.');
    if (id && fields.get("_id") !== id)
      throw new Error(`The _id cannot change. It has to be ${print(id)}.`);
    return fields;
  }

  async function save() {
    const text = input.value;
    input.readOnly = true;
    try {
      readFields();
      let savedId = id;
      if (id && base) await writes.change(id, base, text);
      else savedId = await writes.insert(text);

      // During a slow save, the user can reopen the draft and go on.
      if (draft.get()?.text === text) draft.discard();
      done(savedId);
      announceWrite();
    } catch (error) {
      if (error instanceof JsonError) return mine.showError();
      if (!id || !isConflict(error)) throw error;
      showConflict(await readDocument(database, id));
    } finally {
      input.readOnly = false;
    }
  }

  /** @param {Stored | undefined} stored */
  function showConflict(stored) {
    keep();
    base = stored?.revision;
    fill(submit, stored ? "Replace theirs" : "Insert again");
    fill(
      note,
      stored
        ? notice("warning", "This document was changed while you edited it", [
            "Nothing was saved. ",
            ...describeDifferences(readFields(), stored.fields),
          ])
        : notice(
            "warning",
            "This document was deleted while you edited it",
            "Nothing was saved. You can insert your version again.",
          ),
    );
    fill(
      theirs,
      stored && [
        h("span", "label", `Their version (${stored.revision.version})`),
        h("div", { class: "document", tabindex: 0 }, jsonView(stored.fields, LINES)),
      ],
    );
    input.focus();
  }

  function cancel() {
    if (!draft.get()) return done();
    ask(
      {
        title: "Discard your changes?",
        content: [h("p", {}, "The text that you have not saved is lost.")],
        verb: "Discard",
        destroys: true,
      },
      async () => {
        draft.discard();
        done();
      },
    );
  }

  const element = form(
    save,
    [note, h("div", "versions", mine.element, theirs)],
    [button("Cancel", cancel), submit],
  );

  const caret = "{\n  ".length;
  input.setSelectionRange(caret, caret);
  input.addEventListener("input", keep);
  input.addEventListener("keydown", (event) => {
    // A key pressed twice must not replace the other version unseen.
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey) && base === start.base)
      element.requestSubmit();
  });
  submit.addEventListener("click", (event) => {
    if (event.detail > 1) event.preventDefault();
  });
  return element;
}

/**
 * @param {JsonObject} mine
 * @param {JsonObject} theirs
 */
function describeDifferences(mine, theirs) {
  const names = [...new Set(differences(mine, theirs).map(({ path }) => path[0]))];
  if (!names.length) return ["Both versions have the same values."];
  return [
    "The versions differ in ",
    ...names.slice(0, MAX_DIFFERENCES).flatMap((name) => [badge(shorten(name, 30)), " "]),
    names.length > MAX_DIFFERENCES && "and more.",
  ];
}
