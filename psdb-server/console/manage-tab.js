// Has the settings of the feed. Clears or deletes a database, after the user has typed its name.

import { writer } from "./api.js";
import { refreshCatalog } from "./catalog.js";
import { button, labelled } from "./controls.js";
import { ask } from "./dialog.js";
import { announceWrite } from "./document-api.js";
import { h } from "./dom.js";
import { feedSection } from "./feed-settings.js";
import { counted } from "./format.js";
import { toast } from "./notices.js";
import { databaseLink, go } from "./router.js";

/** @import { Context, Tab } from "./database-view.js" */

/**
 * @param {Context} context
 * @returns {Tab}
 */
export function manageTab(context) {
  const { name, path } = context;
  const clear = section(
    name,
    "Clear",
    "Deletes all documents permanently. The database and its indexes stay.",
    async (write) => {
      const { deleted } = await write("POST", `${path}/clear`, { body: {} });
      toast(`Deleted ${counted(deleted, "document")}`);
      announceWrite();
      go(databaseLink(name));
    },
  );

  const remove = section(
    name,
    "Delete",
    "Deletes the database permanently, with its documents and indexes.",
    async (write) => {
      await write("DELETE", path);
      toast(`Deleted ${name}`);
      refreshCatalog();
      go("#/");
    },
  );

  return { element: h("div", "stack", feedSection(context), clear, remove) };
}

/**
 * @param {string} database
 * @param {string} verb
 * @param {string} effect
 * @param {(write: ReturnType<typeof writer>) => Promise<void>} action
 */
function section(database, verb, effect, action) {
  function confirm() {
    const write = writer();
    const input = h("input", { autocapitalize: "off", autocomplete: "off" });
    const content = [h("p", {}, effect), labelled("Type the name of the database", input)];
    ask({ title: `${verb} ${database}?`, content, verb, destroys: true }, async () => {
      if (input.value.trim() !== database) throw new Error(`Type ${database} to confirm.`);
      await action(write);
    });
  }

  return h(
    "section",
    "card padded row spread",
    h("div", {}, h("h2", {}, `${verb} this database`), h("p", "muted", effect)),
    button(`${verb}…`, confirm, "danger"),
  );
}
