// Edited text that is not saved yet. It stays with its user and its tab, also over a reload.
// Browsers write that storage to the disk, so drafts for an encrypted database stay in memory.

import { session } from "./session.js";
import { thisTab } from "./storage.js";

/** @import { Revision } from "./document-api.js" */

/** @typedef {{ text: string, base?: Revision }} Draft without `base`, it is to be inserted */

/** @type {Map<string, Draft>} */
const drafts = new Map(JSON.parse(thisTab.get("drafts") ?? "[]"));

/**
 * Returns the place of one document's draft.
 * @param {string} database
 * @param {string | undefined} id
 */
export function draftOf(database, id) {
  const key = JSON.stringify([session?.user, database, id]);
  return {
    get: () => drafts.get(key),
    /** @param {Draft} draft */
    set: (draft) => drafts.set(key, draft),
    discard() {
      if (drafts.delete(key)) persist();
    },
  };
}

export function hasDrafts() {
  return drafts.size > 0;
}

export function discardAllDrafts() {
  drafts.clear();
  persist();
}

/** A draft can have a document that the present user may not read. */
export function discardDraftsOfOthers() {
  for (const key of drafts.keys()) {
    if (JSON.parse(key)[0] !== (session?.user ?? null)) drafts.delete(key);
  }
  persist();
}

function persist() {
  thisTab.set("drafts", session?.may_be_encrypted ? null : JSON.stringify([...drafts]));
}

// A draft can have megabytes, so it is not stored at each key.
document.addEventListener("visibilitychange", persist);
addEventListener("pagehide", persist);
addEventListener("beforeunload", (event) => {
  if (hasDrafts()) event.preventDefault();
});
