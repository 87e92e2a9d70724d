// Copies a request as a command for a POSIX shell. The command never has the credential.

import { credential } from "./api.js";
import { copyText } from "./clipboard.js";
import { button, labelled, textToCopy } from "./controls.js";
import { openDialog } from "./dialog.js";
import { visible } from "./format.js";
import { icon } from "./icons.js";
import { toast } from "./notices.js";

/**
 * @param {string} path of a POST request
 * @param {() => object} body
 */
export function curlButton(path, body) {
  function copy() {
    const text = command(path, body());
    if (copyText(text)) {
      toast(credential() ? "Copied. Set PSDB_TOKEN before you run it" : "Copied");
      return;
    }

    const field = textToCopy(text, 8);
    const hint = "The browser does not let this page copy. Copy the selected text.";
    openDialog("Copy as curl", "wide").body.append(labelled("Command", field, hint));
    field.focus();
  }

  return button([icon("copy"), "Copy as curl"], copy, "quiet");
}

/**
 * @param {string} path
 * @param {object} body
 */
function command(path, body) {
  // The page's whole address may have the password of a proxy.
  const url = new URL(path, location.origin + location.pathname);
  return [
    `curl ${quoted(url.href)}`,
    credential() && '-H "Authorization: Bearer $PSDB_TOKEN"',
    "-H 'Content-Type: application/json'",
    // A terminal acts on control characters before the shell sees any quote.
    `--data-raw ${quoted(visible(JSON.stringify(body)))}`,
  ]
    .filter(Boolean)
    .join(" \\\n  ");
}

/** @param {string} text */
function quoted(text) {
  return `'${text.replaceAll("'", String.raw`'\''`)}'`;
}
