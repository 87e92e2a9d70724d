// Sends a file to an import, and follows its answer. Only XMLHttpRequest reports an upload's progress.

import { call, credential, databasePath } from "./api.js";
import { queryString } from "./router.js";

/** @import { Failure, ImportFailure, ImportField, ImportSummary } from "./messages.js" */
/** @import { Params } from "./router.js" */

/**
 * @typedef {{ sentBytes: number, documents: number, notes: string[], fields: ImportField[],
 *   failures: ImportFailure[], summary?: ImportSummary, error?: Failure }} Report
 */

/**
 * Returns what has happened. It throws only before the file is sent; later errors are in the
 * report.
 * @param {string} database
 * @param {Blob} file
 * @param {Params} options
 * @param {AbortSignal} signal
 * @param {(report: Report) => void} [onProgress]
 */
export async function upload(database, file, options, signal, onProgress) {
  // A login that has ended is renewed here, and not after a long upload.
  await call("GET", "v1/session", { signal });
  signal.throwIfAborted();

  /** @type {Report} */
  const report = { sentBytes: 0, documents: 0, notes: [], fields: [], failures: [] };
  const request = new XMLHttpRequest();
  let offset = 0;
  let finished = false;

  /** @param {number} end */
  function readUpTo(end) {
    for (const line of request.responseText.slice(offset, end).split("\n").map(parseLine)) {
      if (line.note) report.notes.push(line.note);
      if (line.field) report.fields.push(line.field);
      if (line.failure) report.failures.push(line.failure);
      if (typeof line.progress === "number") report.documents = line.progress;
      // An import that fails before its first line answers with one object.
      report.notes.push(...(line.notes ?? []));
      report.failures.push(...(line.failures ?? []));
      report.summary ??= line.summary;
      report.error ??= line.error;
      finished ||= line.ok;
    }
    offset = end;
  }

  request.upload.addEventListener("progress", ({ loaded }) => {
    report.sentBytes = loaded;
    onProgress?.(report);
  });
  request.addEventListener("progress", () => {
    readUpTo(request.responseText.lastIndexOf("\n") + 1);
    onProgress?.(report);
  });
  signal.addEventListener("abort", () => request.abort());

  request.open(
    "POST",
    `${databasePath(database)}/import${queryString({ ...options, timeout: "24h", progress: "true" })}`,
  );
  request.setRequestHeader("Content-Type", "application/octet-stream");
  request.setRequestHeader("Accept", "application/x-ndjson");
  if (credential()) request.setRequestHeader("Authorization", `Bearer ${credential()}`);
  request.send(file);
  await new Promise((resolve) => request.addEventListener("loadend", resolve));

  readUpTo(request.responseText.length);
  if (!finished) {
    const cause =
      request.status >= 400
        ? `The server answered with status ${request.status}.`
        : "The connection ended before the import did.";
    report.error ??= { message: signal.aborted ? "You have stopped the import." : cause };
  }
  return report;
}

/**
 * Ignores the page of a proxy and a line that was cut off: the missing last line reports both.
 * @param {string} line
 */
function parseLine(line) {
  try {
    return JSON.parse(line) ?? {};
  } catch {
    return {};
  }
}
