// Lists the users with their permissions and tokens.

import { call } from "./api.js";
import { refreshCatalog } from "./catalog.js";
import { badge, button, iconButton } from "./controls.js";
import { h, patch } from "./dom.js";
import { counted, time } from "./format.js";
import { icon } from "./icons.js";
import { withKey } from "./keyboard.js";
import { poll } from "./loading.js";
import { emptyState, errorNotice, notice } from "./notices.js";
import { session, setSession } from "./session.js";
import { userDialogs } from "./user-dialogs.js";

/** @import { User } from "./messages.js" */
/** @import { View } from "./router.js" */

const POLL_MILLIS = 5000;

/**
 * @param {AbortSignal} signal
 * @returns {View}
 */
export function usersView(signal) {
  const summary = h("p", "muted");
  const content = h("div", "stack");
  const reload = poll(
    signal,
    POLL_MILLIS,
    (signal) => call("GET", "v1/users", { signal }),
    show,
    (error) => patch(content, errorNotice(error)),
  );
  const ask = userDialogs(changed);

  /** @param {string} user */
  async function changed(user) {
    reload();
    if (user !== session?.user) return;
    // The list reports a failure.
    await call("GET", "v1/session", { signal }).then(setSession, () => {});
    refreshCatalog();
  }

  /** @param {{ users: User[], required: boolean }} answer */
  function show({ users, required }) {
    patch(summary, counted(users.length, "user"));
    patch(
      content,
      !required &&
        notice("warning", "Users are not required", [
          "A client without a user may do everything. ",
          users.length ? h("code", {}, "psdb user require on") : "The first user",
          " ends that.",
        ]),
      users.length
        ? users.map(card)
        : emptyState(
            "user",
            "No users yet",
            "The first one needs the permission cluster. Everyone has to log in from then on.",
          ),
    );
  }

  /** @param {User} user */
  function card({ name, rights, tokens }) {
    const permissions = rights.map((right) =>
      h(
        "span",
        "chip",
        h("code", {}, right),
        iconButton("close", `Revoke ${right}`, () => ask.revoke(name, right)),
      ),
    );
    const credentials = tokens.map((token) =>
      h(
        "span",
        "chip",
        h("code", {}, token.name),
        h(
          "small",
          {},
          token.expires_at_millis > Date.now() ? "until " : "expired ",
          time(token.expires_at_millis),
        ),
        iconButton("close", `Revoke the token ${token.name}`, () =>
          ask.revokeToken(name, token.name),
        ),
      ),
    );

    return h(
      "section",
      { class: "card padded stack user", "aria-label": name },
      h(
        "div",
        "row spread",
        h("h2", {}, name, " ", name === session?.user && badge("you", "good")),
        h(
          "div",
          "row",
          button("Set password…", () => ask.setPassword(name), "small"),
          button("Delete…", () => ask.remove(name), "danger small"),
        ),
      ),
      h(
        "dl",
        {},
        h("dt", "label", "Permissions"),
        h(
          "dd",
          "row",
          permissions,
          button("Grant…", () => ask.grant(name), "small"),
        ),
        h("dt", "label", "Tokens"),
        h(
          "dd",
          "row",
          credentials,
          button("New token…", () => ask.createToken(name), "small"),
        ),
      ),
    );
  }

  const header = h(
    "header",
    "page-header",
    h("div", {}, h("h1", {}, "Users"), summary),
    withKey("n", button([icon("plus"), "New user"], ask.create, "primary")),
  );
  return { element: h("div", "stack", header, content) };
}
