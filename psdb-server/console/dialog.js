// Modal dialogs. The browser keeps the focus inside one, and returns it afterwards.

import { button, form, iconButton, submitButton } from "./controls.js";
import { h, rememberFocus } from "./dom.js";
import { NO_PANEL, go, linkWith } from "./router.js";

/** @import { Part } from "./dom.js" */

/**
 * Opens a dialog. Its `signal` is aborted when it closes.
 * @param {string} title
 */
export function openDialog(title, kind = "") {
  const controller = new AbortController();
  const restoreFocus = rememberFocus();
  const body = h("div", "dialog-body stack");
  const header = h("header", {}, h("h2", {}, title), iconButton("close", "Close", dismiss));
  const element = h("dialog", { class: kind, "aria-label": title }, header, body);

  function close() {
    if (controller.signal.aborted) return;
    element.close();
    element.remove();
    restoreFocus();
    controller.abort();
  }

  // As Escape does, so that one listener can prevent both.
  function dismiss() {
    if (element.dispatchEvent(new Event("cancel", { cancelable: true }))) close();
  }

  element.addEventListener("close", close);
  document.body.append(element);
  element.showModal();
  return { element, body, close, signal: controller.signal };
}

/**
 * Opens the panel that the URL names. When the user closes it, it leaves the URL.
 * @param {string} title
 * @param {AbortSignal} signal closes the panel
 */
export function openPanel(title, signal) {
  const dialog = openDialog(title, "panel");
  signal.addEventListener("abort", dialog.close);
  dialog.signal.addEventListener("abort", () => {
    if (!signal.aborted) go(linkWith(NO_PANEL));
  });
  // A press on the backdrop has the dialog itself as its target. The second press of a double
  // click on a row lands there too.
  dialog.element.addEventListener(
    "mousedown",
    ({ target, detail }) => target === dialog.element && detail < 2 && dialog.close(),
  );
  return dialog;
}

/**
 * Asks before an action. The dialog stays open with the error if the action fails.
 * @param {{ title: string, content: Part[], verb: string, destroys?: boolean }} question
 * @param {(closed: AbortSignal) => Promise<unknown>} action
 */
export function ask({ title, content, verb, destroys }, action) {
  const dialog = openDialog(title);
  const cancel = button("Cancel", dialog.close);
  const submit = submitButton(verb, destroys ? "destroy" : "primary");

  async function run() {
    // To close the dialog does not take back a write that is sent.
    cancel.textContent = "Close";
    await action(dialog.signal);
    dialog.close();
  }

  dialog.body.append(form(run, content, [cancel, submit]));
  (dialog.body.querySelector("input") ?? (destroys ? cancel : submit)).focus();
}
