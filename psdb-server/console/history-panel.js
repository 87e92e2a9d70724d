// The panel with the kept changes of one document, which may be deleted. The newest comes first.

import { badge, button, labelled } from "./controls.js";
import { ask, openPanel } from "./dialog.js";
import { differences } from "./difference.js";
import { METADATA } from "./document-api.js";
import { fill, h } from "./dom.js";
import { isFeedOff, readHistory } from "./feed-api.js";
import { feedOffNotice } from "./feed-settings.js";
import { counted, shorten, time } from "./format.js";
import { preview, print } from "./json.js";
import { loader } from "./loading.js";
import { emptyState } from "./notices.js";
import { NO_PANEL, go, linkWith } from "./router.js";
import { may } from "./session.js";
import { openUndo } from "./undo-dialog.js";
import { jsonView } from "./value-view.js";

/** @import { JsonObject } from "./json.js" */
/** @import { FeedEvent } from "./messages.js" */

const LINES = 100;
const MAX_DIFFERENCES = 12;
const VALUE_LENGTH = 120;

/** The text and the colour of each kind of event. */
const KINDS = {
  insert: ["Inserted", "good"],
  update: ["Updated", ""],
  delete: ["Deleted", "bad"],
  expire: ["Expired", "warning"],
  clear: ["Cleared", "bad"],
};

/**
 * @param {string} database
 * @param {string} id
 * @param {AbortSignal} signal closes the panel
 */
export function openHistory(database, id, signal) {
  const dialog = openPanel(`History of ${shorten(id, 80)}`, signal);
  const load = loader(dialog.body, dialog.signal);

  /** @param {FeedEvent} [end] */
  function show(end) {
    dialog.element.querySelector("button")?.focus();
    fill(dialog.body);
    load(
      (signal) =>
        readHistory(database, id, end, signal).catch((error) => {
          if (!isFeedOff(error)) throw error;
        }),
      (page) => (page ? render(page, !end) : feedOffNotice(database, show)),
    );
  }

  /**
   * @param {Awaited<ReturnType<typeof readHistory>>} page
   * @param {boolean} newest
   */
  function render({ events, older, since }, newest) {
    const undo = may("write", database) ? askUndo : undefined;
    return [
      h("small", {}, `The feed has all changes since ${time(since, "medium")}.`),
      h(
        "div",
        "history stack",
        events.map((event) => entry(event, undo)),
        !events.length &&
          emptyState("history", "No changes", "No document with this id has changed in that time."),
      ),
      h(
        "div",
        "actions",
        h("a", { class: "button apart", href: linkWith({ ...NO_PANEL, doc: id }) }, "Document"),
        button(newest ? "Refresh" : "Newest", show),
        older > 0 && button(counted(older, "older change"), () => show(events.at(-1))),
      ),
    ];
  }

  /** @param {FeedEvent} event */
  function askUndo({ change }) {
    openUndo(database, { change, id }, dialog.signal, show);
  }

  show();
}

/** Asks for an id, because a deleted document is in no list. */
export function askHistory() {
  const input = h("input", { required: true, autocapitalize: "off", spellcheck: "false" });
  const content = [labelled("Id", input, "The _id of a document. It may be deleted.")];
  ask({ title: "History of a document", content, verb: "Show" }, async (closed) =>
    // The question returns the focus first, so that the panel can return it later.
    closed.addEventListener("abort", () => go(linkWith({ history: input.value }))),
  );
}

/** @param {FeedEvent["kind"]} kind */
export function kindBadge(kind) {
  const [text, colour] = KINDS[kind];
  return badge(text, colour);
}

/**
 * @param {FeedEvent} event
 * @param {((event: FeedEvent) => void) | undefined} undo
 */
function entry(event, undo) {
  const { kind, before, after } = event;
  return h(
    "article",
    "card stack",
    h(
      "header",
      "row spread",
      h(
        "div",
        "row",
        kindBadge(kind),
        after && h("h3", {}, `Version ${print(after.get("_version") ?? null)}`),
        h("small", { title: event.time }, time(event.time, "medium")),
      ),
      undo && kind !== "clear" && button("Undo…", () => undo(event), "small"),
    ),
    kind === "clear"
      ? h("p", "muted", "The whole database was cleared. No undo goes back beyond this.")
      : [
          ...changedFields(event),
          h("div", "row", before && whole("Before", before), after && whole("After", after)),
        ],
  );
}

/** @param {FeedEvent} event */
function changedFields({ before, after }) {
  const found = differences(before ?? new Map(), after ?? new Map()).filter(
    ({ path }) => path[0] !== "_id" && !METADATA.includes(path[0]),
  );
  if (!found.length) return [before && after && h("p", "muted", "No value has changed.")];

  const rows = found
    .slice(0, MAX_DIFFERENCES)
    .flatMap(({ path, before, after }) => [
      h("dt", {}, h("bdi", {}, shorten(path.join("."), 60) || '""')),
      h(
        "dd",
        {},
        before !== undefined && h("del", "bad", preview(before, VALUE_LENGTH)),
        before !== undefined && after !== undefined && " → ",
        after !== undefined && h("ins", "good", preview(after, VALUE_LENGTH)),
      ),
    ]);
  const more = found.length - MAX_DIFFERENCES;
  return [h("dl", {}, rows), more > 0 && h("small", {}, `And ${counted(more, "more field")}.`)];
}

/**
 * Shows a version when the user opens it.
 * @param {string} title
 * @param {JsonObject} version
 */
function whole(title, version) {
  const element = h("details", {}, h("summary", {}, title));
  element.addEventListener("toggle", () => element.append(jsonView(version, LINES)), {
    once: true,
  });
  return element;
}
