// Creates, changes and deletes users. A password or a token stays in its dialog, and is not stored.

import { ApiError, call, writer } from "./api.js";
import { copyText } from "./clipboard.js";
import { button, labelled, nameInput, select, textToCopy } from "./controls.js";
import { ask, openDialog } from "./dialog.js";
import { fill, h } from "./dom.js";
import { sentence } from "./format.js";
import { notice, toast } from "./notices.js";
import { AGES, quantity } from "./quantity.js";
import { queryString } from "./router.js";
import { session } from "./session.js";

const LEVELS = {
  read: "read: documents",
  write: "write: also change them",
  admin: "admin: also indexes and databases",
  cluster: "cluster: nodes and users",
};
const TOKEN_MILLIS = 30 * AGES.days;

/** @param {(user: string) => unknown} changed follows each write */
export function userDialogs(changed) {
  /**
   * @param {string} user
   * @param {{ title: string, verb: string, effect: string }} question
   * @param {string} path
   */
  function askDelete(user, { title, verb, effect }, path) {
    const write = writer();
    const content = [
      h("p", {}, effect),
      user === session?.user && notice("warning", "This is your own user", "You may lose access."),
    ];
    ask({ title, content, verb, destroys: true }, async () => {
      await write("DELETE", path);
      changed(user);
    });
  }

  return {
    create() {
      const write = writer();
      const name = nameInput();
      const password = passwordFields();
      const permission = permissionFields({ "": "none", ...LEVELS });
      const content = [labelled("Name", name), ...password.elements, ...permission.elements];
      ask({ title: "New user", content, verb: "Create" }, async () => {
        const user = name.value.trim();
        const body = { password: password.value(), rights: [permission.value()].filter(Boolean) };
        await write("PUT", userPath("", { user }), { body });
        changed(user);
      });
    },

    /** @param {string} user */
    remove(user) {
      const effect = "The user is deleted with all permissions and tokens, and its logins end.";
      askDelete(user, { title: `Delete ${user}?`, verb: "Delete", effect }, userPath("", { user }));
    },

    /** @param {string} user */
    setPassword(user) {
      const write = writer();
      const password = passwordFields();
      const effect = "All logins with the old password end. Tokens stay valid.";
      const content = [...password.elements, h("small", {}, effect)];
      ask({ title: `Password of ${user}`, content, verb: "Set password" }, async () => {
        const body = { password: password.value() };
        await write("PUT", userPath("/password", { user }), { body });
        toast("Password set");
        changed(user);
      });
    },

    /** @param {string} user */
    grant(user) {
      const write = writer();
      const permission = permissionFields(LEVELS);
      ask({ title: `Grant to ${user}`, content: permission.elements, verb: "Grant" }, async () => {
        await write("PUT", userPath("/rights/-", { user, right: permission.value() }), {
          body: {},
        });
        changed(user);
      });
    },

    /**
     * @param {string} user
     * @param {string} right
     */
    revoke(user, right) {
      const effect = `${user} loses this permission at once, also in running requests.`;
      const question = { title: `Revoke ${right}?`, verb: "Revoke", effect };
      askDelete(user, question, userPath("/rights/-", { user, right }));
    },

    /** @param {string} user */
    createToken(user) {
      const name = nameInput();
      const lifetime = quantity("Lifetime", TOKEN_MILLIS, AGES);
      const content = [
        labelled("Name", name, "The token has all permissions of its user."),
        lifetime.element,
      ];
      ask({ title: `New token for ${user}`, content, verb: "Create" }, async () => {
        const body = {
          name: name.value.trim(),
          lifetime_seconds: Math.round(lifetime.value() / 1000),
        };
        // This route takes no idempotency key.
        const { token } = await call("POST", userPath("/tokens", { user }), { body })
          .catch(explainLostToken)
          .finally(() => changed(user));
        showToken(body.name, token);
      });
    },

    /**
     * @param {string} user
     * @param {string} name
     */
    revokeToken(user, name) {
      const effect = "Programs that use this token are refused at once.";
      const question = { title: `Revoke the token ${name}?`, verb: "Revoke", effect };
      askDelete(user, question, userPath("/tokens/-", { user, name }));
    },
  };
}

/**
 * The names are in the query, where a browser does not resolve `.` and `..`.
 * @param {string} rest
 * @param {Record<string, string>} names
 */
function userPath(rest, names) {
  return `v1/users/-${rest}${queryString(names)}`;
}

function passwordFields() {
  const [first, second] = [0, 1].map(() =>
    h("input", { type: "password", autocomplete: "new-password", required: true }),
  );
  return {
    elements: [
      labelled("Password", first, "At least 8 characters."),
      labelled("Password again", second),
    ],
    value() {
      if (first.value !== second.value) throw new Error("The two passwords differ.");
      return first.value;
    },
  };
}

/** @param {Record<string, string>} levels */
function permissionFields(levels) {
  const level = select(levels);
  const database = nameInput(false);
  const scope = labelled("Database", database, "Leave it empty for all databases.");
  const showScope = () => (scope.hidden = ["", "cluster"].includes(level.value));
  level.addEventListener("change", showScope);
  showScope();

  return {
    elements: [labelled("Permission", level), scope],
    value: () => [level.value, !scope.hidden && database.value.trim()].filter(Boolean).join(":"),
  };
}

/**
 * @param {Error} error
 * @returns {never}
 */
function explainLostToken(error) {
  if (error instanceof ApiError && error.outcome === "not_applied") throw error;
  throw new Error(
    `The token may have been created. If the list has it, revoke it and create another. ${sentence(error.message)}`,
  );
}

/**
 * @param {string} name
 * @param {string} token
 */
function showToken(name, token) {
  const dialog = openDialog(`The token ${name}`);
  const field = textToCopy(token, 3);
  const status = h("span", { class: "muted apart", role: "status" });

  function copy() {
    const copied = copyText(token);
    fill(status, copied ? "Copied" : "Copy the selected text.");
    if (!copied) field.focus();
  }

  fill(
    dialog.body,
    notice("warning", "Copy it now", "It is shown only once, and cannot be read again."),
    labelled("Token", field),
    h("div", "actions", status, button("Copy", copy), button("Done", dialog.close, "primary")),
  );
  field.focus();
}
