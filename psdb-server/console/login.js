// Gets a credential: the secret of `psdb console`, a login, or a pasted token.
//
// The form opens above the page, so that what the user has typed there outlives a login.

import { ApiError, call, credential } from "./api.js";
import { button, form, labelled, submitButton } from "./controls.js";
import { openDialog } from "./dialog.js";
import { fill, h } from "./dom.js";
import { session } from "./session.js";
import { allTabs, thisTab } from "./storage.js";

/** @import { Session } from "./messages.js" */

/**
 * Moves the secret out of the URL, so that it is in no shared link. Returns whether it was there.
 */
export function takeSecret() {
  const secret = /^#secret=([0-9a-f]+)$/i.exec(location.hash)?.[1];
  if (!secret) return false;
  allTabs.set("secret", secret);
  thisTab.set("token", null);
  history.replaceState(null, "", "#/");
  return true;
}

/**
 * Returns a new session after a 401, or nothing if a login cannot help or the user declines.
 * @param {ApiError} error
 * @returns {Promise<Session | undefined>}
 */
export async function logIn(error) {
  if (error.reason === "CONSOLE_SECRET") return undefined;

  // The credential may be that of an earlier program at this address.
  if (credential()) {
    const anonymous = await call("GET", "v1/session", { token: null }).catch((refusal) => refusal);
    if (
      anonymous instanceof ApiError &&
      (anonymous.status !== 401 || anonymous.reason === "CONSOLE_SECRET")
    )
      return undefined;
    thisTab.set("token", null);
    allTabs.set("secret", null);
    if (anonymous.ok) return anonymous;
  }

  return new Promise((resolve) => {
    const dialog = openDialog(
      session ? "Your login has ended" : "Log in to PSDB",
      session ? "login" : "login first",
    );
    dialog.signal.addEventListener("abort", () => resolve(undefined));
    showForm(dialog.body, false, (next) => {
      resolve(next);
      dialog.close();
    });
  });
}

/**
 * @param {HTMLElement} parent
 * @param {boolean} withToken
 * @param {(session: Session) => void} done
 */
function showForm(parent, withToken, done) {
  const user = h("input", {
    autocomplete: "username",
    autocapitalize: "off",
    required: true,
    value: session?.user,
  });
  const secret = h("input", {
    type: "password",
    autocomplete: withToken ? "off" : "current-password",
    required: true,
  });

  async function submit() {
    const body = { user: user.value.trim(), password: secret.value };
    const token = withToken
      ? secret.value.trim()
      : (await call("POST", "v1/login", { body, token: null })).token;
    if (!/^[!-~]+$/.test(token)) throw new Error("This is not a token. Copy it again.");

    const next = await call("GET", "v1/session", { token });
    thisTab.set("token", token);
    done(next);
  }

  fill(
    parent,
    form(
      submit,
      [
        session && h("p", "muted", "Your work is kept if you log in as the same user."),
        !withToken && labelled("User", user),
        labelled(withToken ? "Token" : "Password", secret),
      ],
      [
        button(
          withToken ? "Use a password" : "Use a token",
          () => showForm(parent, !withToken, done),
          "quiet",
        ),
        submitButton("Log in"),
      ],
    ),
  );
  (withToken || user.value ? secret : user).focus();
}
