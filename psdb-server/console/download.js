// Saves results as a file. The file appears only when it is complete.

import { cutOff, databasePath, send } from "./api.js";
import { labelled, select } from "./controls.js";
import { ask } from "./dialog.js";
import { h } from "./dom.js";
import { counted } from "./format.js";
import { lateNotice, notice } from "./notices.js";

/** @import { Query } from "./messages.js" */

/** No event says when the browser has opened a blob. */
const KEEP_BLOB_MILLIS = 60_000;

/**
 * @param {string} database
 * @param {Query} query
 */
export function askDownload(database, query) {
  const formats = select({
    csv: "CSV, for spreadsheets",
    ndjson: "NDJSON, one document on each line",
    json: "JSON, one array",
  });
  const content = [labelled("Format", formats, "The file has the results of all pages.")];

  ask({ title: "Download results", content, verb: "Download" }, async (signal) => {
    const format = formats.value;
    const body = { query, format, for_spreadsheets: format === "csv", skipped_first: true };
    try {
      const response = await send("POST", `${databasePath(database)}/export?timeout=1h`, {
        body,
        signal,
        headers: { Accept: "*/*" },
      });
      saveFile(`${database}.${format}`, await response.blob().catch(cutOff));
      const skipped = Number(response.headers.get("X-Skipped-Documents"));
      if (skipped) {
        const text = `The file lacks ${counted(skipped, "document")} on which a lambda raised`;
        lateNotice(notice("warning", text));
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  });
}

/**
 * @param {string} name
 * @param {Blob} content
 */
export function saveFile(name, content) {
  const href = URL.createObjectURL(content);
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), KEEP_BLOB_MILLIS);
}
