// Reads and writes one document. Each change is conditional on the revision that the user has seen.

import { ApiError, cutOff, databasePath, lastSegment, send, writer } from "./api.js";
import { parse, print } from "./json.js";

/** @import { Json, JsonObject } from "./json.js" */

/**
 * @typedef {{ tag: string, version: number, createdAt: string }} Revision
 * @typedef {{ fields: JsonObject, revision: Revision, updatedAt: string }} Stored
 */

/** The fields that PSDB sets. */
export const METADATA = ["_version", "_created_at", "_updated_at"];

/**
 * Returns nothing if the document does not exist.
 * @param {string} database
 * @param {string} id
 * @param {AbortSignal} [signal]
 */
export async function readDocument(database, id, signal) {
  try {
    const response = await send("GET", documentPath(database, id), { signal });
    // A proxy that compresses answers marks their tags as weak.
    const tag = response.headers.get("ETag")?.replace(/^W\//, "") ?? "";
    return stored(parse(await response.text().catch(cutOff)), tag);
  } catch (error) {
    if (error instanceof ApiError && error.reason === "DOCUMENT_NOT_FOUND") return undefined;
    throw error;
  }
}

/**
 * Returns the writes of one form.
 * @param {string} database
 */
export function documentWriter(database) {
  const write = writer();

  return {
    /**
     * Returns the id.
     * @param {string} body
     * @returns {Promise<string>}
     */
    async insert(body) {
      return (await write("POST", `${databasePath(database)}/documents`, { body })).id;
    },

    /**
     * Replaces a document, or without `body` deletes it.
     * @param {string} id
     * @param {Revision} revision
     * @param {string} [body]
     */
    async change(id, { tag }, body) {
      await write(body ? "PUT" : "DELETE", documentPath(database, id), {
        body,
        headers: { "If-Match": tag },
      });
    },
  };
}

/**
 * Whether a write has failed because another one came first.
 * @param {unknown} error
 */
export function isConflict(error) {
  const reasons = ["VERSION_CONFLICT", "DOCUMENT_NOT_FOUND", "DOCUMENT_EXISTS"];
  return (
    error instanceof ApiError && (error.status === 412 || reasons.includes(error.reason ?? ""))
  );
}

/** Lets the open view read its documents again. */
export function announceWrite() {
  dispatchEvent(new Event("psdb-write"));
}

/**
 * @param {string} database
 * @param {string} id
 */
function documentPath(database, id) {
  return `${databasePath(database)}/documents/${lastSegment("id", id)}`;
}

/**
 * @param {Json} value
 * @param {string} tag
 * @returns {Stored | undefined}
 */
function stored(value, tag) {
  if (!(value instanceof Map)) return undefined;
  const [version, createdAt, updatedAt] = METADATA.map((name) => value.get(name) ?? null);
  METADATA.forEach((name) => value.delete(name));
  return {
    fields: value,
    revision: { tag, version: Number(print(version)), createdAt: String(createdAt) },
    updatedAt: String(updatedAt),
  };
}
