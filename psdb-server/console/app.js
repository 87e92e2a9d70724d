// Starts the console, and shows the view that the URL names.
//
// A view gets an AbortSignal, which ends its requests, polls and listeners when the user leaves it.

import { call, onUnauthenticated } from "./api.js";
import { startCatalog } from "./catalog.js";
import { clusterView } from "./cluster-view.js";
import { button } from "./controls.js";
import { databaseView } from "./database-view.js";
import { fill, h } from "./dom.js";
import { discardDraftsOfOthers } from "./drafts.js";
import { logo } from "./icons.js";
import { listenForKeys } from "./keyboard.js";
import { succession } from "./loading.js";
import { logIn, takeSecret } from "./login.js";
import { navigation } from "./navigation.js";
import { emptyState, errorNotice, toasts } from "./notices.js";
import { overview } from "./overview.js";
import { route } from "./router.js";
import { may, maySeeCluster, session, setSession } from "./session.js";
import { applyTheme } from "./theme.js";
import { usersView } from "./users-view.js";

/** @import { ApiError } from "./api.js" */
/** @import { View } from "./router.js" */

const nextStart = succession();
const root = h("div", "app");

/**
 * All requests that get a 401 wait for the same login.
 * @type {Promise<boolean> | undefined}
 */
let login;

async function start() {
  const signal = nextStart();
  try {
    setSession(await call("GET", "v1/session", { signal }));
  } catch (error) {
    if (signal.aborted) return;
    fill(root, h("main", "gate", logo(48, "PSDB"), errorNotice(error, button("Try again", start))));
    // The user may open the link with the secret in another tab.
    addEventListener("storage", start, { signal });
    return;
  }

  // Another user may have had this tab.
  discardDraftsOfOthers();
  fill(toasts);

  const main = h("main", { tabindex: -1 });
  startCatalog(signal);
  fill(
    root,
    button("Skip to content", () => main.focus(), "skip"),
    navigation(signal),
    main,
  );
  followRoute(main, signal);
}

/**
 * @param {HTMLElement} main
 * @param {AbortSignal} signal
 */
function followRoute(main, signal) {
  const nextSignal = succession(signal);
  /** @type {{ place: string, view: View } | undefined} */
  let shown;

  function show() {
    const { section, database } = route();
    const place = `${section}/${database}`;
    if (place !== shown?.place) {
      const view = createView(nextSignal());
      fill(main, view.element);
      document.title = `${main.querySelector("h1, h2")?.textContent} · PSDB`;
      if (shown) main.focus({ preventScroll: true });
      scrollTo(0, 0);
      shown = { place, view };
    }
    shown.view.update?.();
  }

  addEventListener("hashchange", show, { signal });
  show();
}

/**
 * @param {AbortSignal} signal
 * @returns {View}
 */
function createView(signal) {
  const { section, database } = route();
  const home = h("a", { class: "button", href: "#/" }, "Show the databases");
  /** @param {string} right */
  const refusal = (right) => ({
    element: emptyState(
      "lock",
      "You may not see this",
      `Ask an administrator for the right ${right}.`,
      home,
    ),
  });

  if (section === "") return overview(signal);
  if (section === "cluster") return maySeeCluster() ? clusterView(signal) : refusal("cluster");
  if (section === "users") return maySeeCluster() ? usersView(signal) : refusal("cluster");
  if (section === "db" && /^[\w-]{1,64}$/.test(database)) {
    return may("read", database) ? databaseView(database, signal) : refusal(`read:${database}`);
  }
  return { element: emptyState("search", "There is no such page", "Check the link.", home) };
}

/**
 * Returns whether the refused requests may be sent again: never as another user.
 * @param {ApiError} error
 */
async function renewSession(error) {
  const next = await logIn(error);
  if (!next) return false;

  if (session && session.user !== next.user) {
    start();
    document.querySelectorAll("dialog").forEach((dialog) => dialog.close());
    return false;
  }
  setSession(next);
  dispatchEvent(new Event("psdb-login"));
  return true;
}

takeSecret();
applyTheme();
listenForKeys();
onUnauthenticated((error) => (login ??= renewSession(error).finally(() => (login = undefined))));
addEventListener("hashchange", () => takeSecret() && start());
document.body.append(root, toasts);
start();
