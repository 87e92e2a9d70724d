// The present user, and what that user may do. This only hides controls: nodes enforce it.

/** @import { Session } from "./messages.js" */

const LEVELS = ["read", "write", "admin"];

/** @type {Session | undefined} */
export let session;

/** @param {Session} next */
export function setSession(next) {
  session = next;
}

/**
 * @param {"read" | "write" | "admin"} level
 * @param {string} [database] without it, any one database
 */
export function may(level, database) {
  return (session?.rights ?? []).some((right) => {
    const [granted, scope] = right.split(":");
    return (
      LEVELS.indexOf(granted) >= LEVELS.indexOf(level) &&
      (!scope || !database || scope === database)
    );
  });
}

export function maySeeCluster() {
  return session?.rights.includes("cluster") ?? false;
}
