// Lists the constraints of a database: its unique indexes, check rules and expiry.

import { call } from "./api.js";
import { askDropExpiry, askDropRule, askExpiry, askRule } from "./constraint-dialogs.js";
import { badge, button, table } from "./controls.js";
import { h, patch } from "./dom.js";
import { counted } from "./format.js";
import { icon } from "./icons.js";
import { askDropIndex, askIndex } from "./index-dialogs.js";
import { poll } from "./loading.js";
import { errorNotice } from "./notices.js";
import { ageText } from "./quantity.js";
import { may } from "./session.js";

/** @import { Context, Tab } from "./database-view.js" */
/** @import { Child } from "./dom.js" */
/** @import { Constraints } from "./messages.js" */

const POLL_MILLIS = 5000;

/**
 * @param {Context} context
 * @returns {Tab}
 */
export function constraintsTab(context) {
  const { path, signal } = context;
  const allowed = may("admin", context.name);
  const element = h("div", "stack constraints");
  const reload = poll(
    signal,
    POLL_MILLIS,
    (signal) => call("GET", `${path}/constraints`, { signal }),
    (answer) => patch(element, uniqueIndexes(answer), checkRules(answer), expiration(answer)),
    (error) => patch(element, errorNotice(error)),
  );

  /**
   * @param {string} name
   * @param {() => void} drop
   */
  function dropButton(name, drop) {
    return allowed && button("Drop", drop, "danger small", `Drop ${name}`);
  }

  /** @param {Constraints} constraints */
  function uniqueIndexes({ unique }) {
    const rows = unique.map(({ name, fields, only_if, state }) => [
      name,
      fields.map((field) => badge(field)),
      only_if ? h("code", {}, only_if) : "all documents",
      readiness(state === "ready"),
      dropButton(name, () => askDropIndex(path, { name, unique: true }, reload)),
    ]);
    return section(
      "Unique indexes",
      "No two documents have the same value.",
      allowed && button([icon("plus"), "New unique index"], () => askIndex(context, true, reload)),
      ["Name", "Fields", "Among", "State"],
      rows,
    );
  }

  /** @param {Constraints} constraints */
  function checkRules({ rules }) {
    const rows = rules.map(({ name, filter, ready }) => [
      name,
      h("code", {}, filter),
      readiness(ready),
      dropButton(name, () => askDropRule(path, name, reload)),
    ]);
    return section(
      "Check rules",
      "A write fails unless each rule is true of its document.",
      allowed && button([icon("plus"), "New rule"], () => askRule(context, reload)),
      ["Name", "Condition", "State"],
      rows,
    );
  }

  /** @param {Constraints} constraints */
  function expiration({ expiry, expiry_backlog: backlog }) {
    const row = expiry && [
      h("code", {}, expiry.field),
      expiry.age_millis ? `${ageText(expiry.age_millis)} after its time` : "at its time",
      `${expiry.unit || "seconds or milliseconds"} since 1970`,
      counted(backlog, "document"),
      dropButton("the expiry", () => askDropExpiry(path, reload)),
    ];
    return section(
      "Expiry",
      "Documents are deleted by the time in one of their fields.",
      allowed &&
        button(expiry ? "Change the expiry" : [icon("plus"), "Set an expiry"], () =>
          askExpiry(path, expiry, reload),
        ),
      ["Field", "Expires", "A number counts", "Overdue"],
      row ? [row] : [],
    );
  }

  return { element, reload };
}

/**
 * @param {string} title
 * @param {string} purpose
 * @param {Child} action
 * @param {string[]} headings without that of the buttons
 * @param {Child[][]} rows
 */
function section(title, purpose, action, headings, rows) {
  return h(
    "section",
    { class: "stack", "aria-label": title },
    h("div", "row spread", h("div", {}, h("h2", {}, title), h("p", "muted", purpose)), action),
    rows.length
      ? table(title, [...headings, ""], rows, [headings.length])
      : h("p", "card padded muted", "None"),
  );
}

/** @param {boolean} ready */
function readiness(ready) {
  return ready ? badge("ready", "good") : badge("older documents not checked", "warning");
}
