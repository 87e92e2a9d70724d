// Messages to the user: errors, notes, empty states and confirmations.

import { ApiError, UnknownOutcome } from "./api.js";
import { h } from "./dom.js";
import { counted, sentence, shorten } from "./format.js";
import { icon } from "./icons.js";

/** @import { Child } from "./dom.js" */
/** @import { IconName } from "./icons.js" */
/** @import { Failure, Skipped } from "./messages.js" */

const TOAST_MILLIS = 4000;

export const toasts = h("div", { class: "toasts", role: "status" });

/**
 * Confirms for a moment that something has succeeded.
 * @param {string} text
 */
export function toast(text) {
  const element = h("div", "toast", icon("check"), h("span", {}, shorten(text, 100)));
  toasts.querySelector(".toast")?.remove();
  toasts.append(element);
  setTimeout(() => element.remove(), TOAST_MILLIS);
}

/**
 * Shows a notice whose dialog the user has closed meanwhile, until it is dismissed.
 * @param {HTMLElement} element
 */
export function lateNotice(element) {
  element.append(
    h("button", { class: "button small", onclick: () => element.remove() }, "Dismiss"),
  );
  toasts.append(element);
}

/**
 * Shows the server's note on a write that has succeeded, until it is dismissed.
 * @param {string | undefined} note
 */
export function showNote(note) {
  if (note) lateNotice(notice("warning", sentence(shorten(note, 2000))));
}

/**
 * @param {"good" | "warning" | "bad"} kind
 * @param {Child} title
 * @param {Child} [detail]
 * @param {Child} [action]
 */
export function notice(kind, title, detail, action) {
  return h(
    "div",
    { class: `notice ${kind}`, role: kind === "bad" ? "alert" : "status" },
    icon(kind === "good" ? "check" : "alert"),
    h("div", {}, h("strong", {}, title), detail && h("p", {}, detail)),
    action,
  );
}

/**
 * @param {unknown} error
 * @param {Child} [action]
 */
export function errorNotice(error, action) {
  if (error instanceof ApiError && error.reason === "CONSOLE_SECRET") {
    return notice(
      "warning",
      "Open the link that psdb console printed",
      "It has the secret that lets this browser in. Each start has a new one.",
    );
  }

  const refusal = error instanceof ApiError && siteNotice(error, action);
  if (refusal) return refusal;

  const text = sentence(shorten(error instanceof Error ? error.message : String(error), 2000));
  if (error instanceof UnknownOutcome) {
    return notice(
      "bad",
      "It is not known whether the change was applied",
      [text, h("br"), "You can send it again unchanged: it is applied only once."],
      action,
    );
  }
  return notice("bad", text, null, action);
}

/**
 * Explains the refusal of this page's address, if the failure is one.
 * @param {Failure} failure
 * @param {Child} [action]
 */
export function siteNotice({ reason, message }, action) {
  if (reason === "FOREIGN_ORIGIN") {
    const advice = [
      "It takes this page for another site, usually because a proxy does not pass on the header Host. ",
      "Some views may still load, but queries and writes are refused. Start the node with ",
      h("code", {}, `--http-origins ${location.origin}`),
      ", or let the proxy pass on Host.",
    ];
    return notice("bad", "The node refuses requests from this address", advice, action);
  }

  if (reason === "FOREIGN_HOST") {
    const advice = [
      "Start the node with ",
      h("code", {}, `--http-hosts ${location.hostname}`),
      ". If a proxy replaces the header Host, let it pass that on. Or add ",
      h("code", {}, `--http-origins ${location.origin}`),
      ", and give --http-hosts the name that the node reports: ",
      shorten(message, 300),
    ];
    return notice("bad", "The node does not know this host name", advice, action);
  }
  return undefined;
}

/** @param {Skipped | undefined} skipped */
export function skippedNotice(skipped) {
  if (!skipped?.count) return null;
  return notice(
    "warning",
    `Skipped ${counted(skipped.count, "document")} on which a lambda raised`,
    [
      ...(skipped.first_id ? ["The first is ", h("code", {}, skipped.first_id), ": "] : []),
      h("code", {}, shorten(skipped.first_error, 300)),
    ],
  );
}

/**
 * @param {IconName} picture
 * @param {string} title
 * @param {string} advice
 * @param {Child[]} actions
 */
export function emptyState(picture, title, advice, ...actions) {
  return h(
    "div",
    "empty",
    icon(picture),
    h("h2", {}, title),
    h("p", "muted", advice),
    h("div", "row", ...actions),
  );
}
