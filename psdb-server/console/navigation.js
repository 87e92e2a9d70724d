// The bar beside every view: databases, the cluster, the theme and the user.

import { catalog, watchCatalog } from "./catalog.js";
import { badge, iconButton } from "./controls.js";
import { ask } from "./dialog.js";
import { h, patch } from "./dom.js";
import { discardAllDrafts, hasDrafts } from "./drafts.js";
import { icon, logo } from "./icons.js";
import { showKeys, withKey } from "./keyboard.js";
import { databaseLink, route } from "./router.js";
import { maySeeCluster, session } from "./session.js";
import { thisTab } from "./storage.js";
import { switchTheme } from "./theme.js";

/** @import { Child } from "./dom.js" */

const MAX_DATABASES = 50;
const COMPACT = new Intl.NumberFormat("en-US", { notation: "compact" });

/** @param {AbortSignal} signal */
export function navigation(signal) {
  const links = h("nav", { "aria-label": "Main" });

  function show() {
    const { section, database } = route();
    const { databases = [] } = catalog;
    const listed = databases
      .slice(0, MAX_DATABASES)
      .map(({ name, documents }) =>
        link(
          databaseLink(name),
          name === database,
          h("span", "clip", name),
          h("small", {}, COMPACT.format(documents)),
        ),
      );

    patch(
      links,
      maySeeCluster() && link("#/cluster", section === "cluster", icon("cluster"), "Cluster"),
      maySeeCluster() && link("#/users", section === "users", icon("user"), "Users"),
      link("#/", section === "", icon("database"), "Databases"),
      h(
        "div",
        "database-links",
        listed,
        databases.length > MAX_DATABASES && link("#/", false, "More…"),
      ),
    );
  }

  watchCatalog(signal, show);
  addEventListener("hashchange", show, { signal });

  return h(
    "aside",
    "sidebar",
    h(
      "div",
      "brand",
      logo(28),
      h("span", {}, "PSDB"),
      h("small", {}, session?.version),
      session?.dev && badge("dev", "good"),
    ),
    links,
    h(
      "footer",
      {},
      h(
        "div",
        "identity",
        h("strong", "clip", session?.user),
        h("small", { class: "clip", title: session?.node }, session?.node),
      ),
      withKey("?", iconButton("keyboard", "Keyboard", showKeys)),
      iconButton("theme", "Switch the theme", switchTheme),
      thisTab.get("token") && iconButton("logout", "Log out", logOut),
    ),
  );
}

/**
 * @param {string} href
 * @param {boolean} current
 * @param {Child[]} content
 */
function link(href, current, ...content) {
  return h("a", { href, "aria-current": current && "page" }, ...content);
}

function logOut() {
  async function forget() {
    discardAllDrafts();
    thisTab.set("token", null);
    history.replaceState(null, "", "#/");
    location.reload();
  }

  if (!hasDrafts()) return forget();
  return ask(
    {
      title: "Log out?",
      content: [h("p", {}, "Your unsaved drafts are discarded.")],
      verb: "Log out",
      destroys: true,
    },
    forget,
  );
}
