// Copies text by the command for a selection, since a page without TLS has no navigator.clipboard.

import { textToCopy } from "./controls.js";

/**
 * Returns whether the browser has allowed it. The caller has to run in a click.
 * @param {string} text
 */
export function copyText(text) {
  const focused = document.activeElement;
  const field = textToCopy(text, 1);
  // Nothing behind a modal dialog can be selected.
  ([...document.querySelectorAll("dialog[open]")].at(-1) ?? document.body).append(field);
  field.focus({ preventScroll: true });
  field.select();
  const copied = document.execCommand("copy");

  field.remove();
  if (focused instanceof HTMLElement) focused.focus({ preventScroll: true });
  return copied;
}
