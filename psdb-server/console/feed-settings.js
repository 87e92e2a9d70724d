// Switches the feed of a database on and off, and shows its retention and what it keeps.

import { call, databasePath, writer } from "./api.js";
import { badge, button } from "./controls.js";
import { ask } from "./dialog.js";
import { h, patch } from "./dom.js";
import { counted, size, time } from "./format.js";
import { poll } from "./loading.js";
import { errorNotice, notice, toast } from "./notices.js";
import { AGES, ageText, quantity } from "./quantity.js";
import { may } from "./session.js";

/** @import { Context } from "./database-view.js" */
/** @import { Feed } from "./messages.js" */

const POLL_MILLIS = 5000;
const DEFAULT_RETENTION = { max_age_millis: 86_400_000, max_bytes: 2 ** 30 };
const SIZES = { KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30 };
const PURPOSE = "Live lists, history and undo need the feed. It keeps changes only while it is on.";

/** @param {Context} context */
export function feedSection({ name, path, signal }) {
  const element = h("section", { class: "card padded row spread", "aria-label": "Feed" });
  const reload = poll(
    signal,
    POLL_MILLIS,
    (signal) => call("GET", `${path}/feed`, { signal }),
    show,
    (error) => patch(element, errorNotice(error)),
  );

  /** @param {{ feed?: Feed }} answer */
  function show({ feed }) {
    patch(
      element,
      h(
        "div",
        {},
        h("h2", {}, "Feed ", feed ? badge("on", "good") : badge("off")),
        (feed ? describe(feed) : [PURPOSE]).map((text) => h("p", "muted", text)),
      ),
      h(
        "div",
        "row",
        button(feed ? "Retention…" : "Switch on…", () => askRetention(name, feed, reload)),
        feed && button("Switch off…", switchOff, "danger"),
      ),
    );
  }

  function switchOff() {
    const write = writer();
    const effect = "All history is deleted permanently, and its readers stop. The documents stay.";
    const content = [h("p", {}, effect)];
    ask(
      { title: "Switch the feed off?", content, verb: "Switch off", destroys: true },
      async () => {
        await write("DELETE", `${path}/feed`);
        toast("Feed switched off");
        reload();
      },
    );
  }

  return element;
}

/**
 * @param {string} database
 * @param {() => void} retry
 */
export function feedOffNotice(database, retry) {
  const allowed = may("admin", database);

  // Another user may have switched it on meanwhile, with a retention that has to stay.
  function switchOn() {
    call("GET", `${databasePath(database)}/feed`).then(
      ({ feed }) => (feed ? retry() : askRetention(database, undefined, retry)),
      retry,
    );
  }

  return notice(
    "warning",
    "The feed of this database is off",
    [PURPOSE, !allowed && " Ask an administrator to switch it on."],
    allowed ? button("Switch on…", switchOn) : button("Try again", retry),
  );
}

/** @param {Feed} feed */
function describe({ changes, bytes, since, max_age_millis, max_bytes }) {
  return [
    `It has ${counted(changes, "change")} (${size(bytes)}) since ${time(since)}.`,
    `It keeps ${ageText(max_age_millis)} or ${size(max_bytes)}, whichever is less.`,
  ];
}

/**
 * @param {string} database
 * @param {Feed | undefined} feed
 * @param {() => void} done
 */
function askRetention(database, feed, done) {
  const write = writer();
  const { max_age_millis, max_bytes } = feed ?? DEFAULT_RETENTION;
  const age = quantity("Age", max_age_millis, AGES);
  const bytes = quantity("Size", max_bytes, SIZES);
  const content = [
    h("p", {}, "The oldest changes are deleted when the feed reaches either limit."),
    age.element,
    bytes.element,
  ];

  const title = feed ? "Retention of the feed" : "Switch the feed on";
  ask({ title, content, verb: feed ? "Save" : "Switch on" }, async () => {
    const body = { max_age_millis: age.value(), max_bytes: bytes.value() };
    await write("PUT", `${databasePath(database)}/feed`, { body });
    done();
  });
}
