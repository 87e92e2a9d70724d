// The switch that keeps a list of documents current, and the line with the latest changes.
//
// An event only says that the page is outdated. The server reads it again, because the browser
// cannot run the lambdas that sort and select, and does not know which document moves up.

import { ApiError } from "./api.js";
import { badge, button } from "./controls.js";
import { fill, h, patch } from "./dom.js";
import { follower, isFeedOff, isTemporary } from "./feed-api.js";
import { feedOffNotice } from "./feed-settings.js";
import { shorten } from "./format.js";
import { kindBadge } from "./history-panel.js";
import { withKey } from "./keyboard.js";
import { paced, pause, succession } from "./loading.js";
import { errorNotice } from "./notices.js";
import { currentQuery } from "./query-form.js";
import { NO_PANEL, go, linkWith, route } from "./router.js";

/** @import { Context } from "./database-view.js" */
/** @import { FeedEvent } from "./messages.js" */

/** @typedef {(signal: AbortSignal) => Promise<boolean>} Refresh returns false to be called again */

const LATEST_EVENTS = 5;
const REFRESH_MILLIS = 300;
const RETRY_MILLIS = 500;
const DRAW_MILLIS = 100;

/**
 * @param {Context} context
 * @param {Refresh} refresh
 */
export function liveSwitch({ name, signal }, refresh) {
  const isOn = () => Boolean(route().params.live);
  const control = button("Live", () => go(linkWith({ live: isOn() ? "" : "1" })), "quiet");
  const status = h("div");
  const nextSignal = succession(signal);
  let shown = "";

  function start() {
    const signal = nextSignal();
    control.setAttribute("aria-checked", String(isOn()));
    fill(status, isOn() && latestChanges(name, signal, refresh, stop));
  }

  /** @param {unknown} error */
  function stop(error) {
    addEventListener("psdb-login", start, { signal: nextSignal() });
    if (isFeedOff(error)) fill(status, feedOffNotice(name, start));
    // The form of the query shows this error.
    else if (error instanceof ApiError && error.column) fill(status);
    else fill(status, errorNotice(error, button("Follow again", start)));
  }

  function update() {
    const wanted = JSON.stringify([isOn(), currentQuery()]);
    if (wanted === shown) return;
    shown = wanted;
    start();
  }

  control.setAttribute("role", "switch");
  return { control: withKey("l", control), status, update };
}

/**
 * @param {string} database
 * @param {AbortSignal} signal
 * @param {Refresh} refresh
 * @param {(error: unknown) => void} fail
 */
function latestChanges(database, signal, refresh, fail) {
  const element = h("section", { class: "latest", "aria-label": "Latest changes" });
  const nextSignal = succession(signal);

  /** @type {FeedEvent[]} */
  let latest = [];
  let state = "Connecting";
  let flooded = false;
  let unreadable = false;

  const outdate = paced(signal, REFRESH_MILLIS, async () => {
    if (document.hidden) return;
    try {
      if (!(await refresh(signal))) outdate();
      unreadable = false;
    } catch (error) {
      if (signal.aborted) return;
      if (!isTemporary(error)) return fail(error);
      unreadable = true;
      draw();
      await pause(RETRY_MILLIS);
      outdate();
    }
    draw();
  });
  const draw = paced(signal, DRAW_MILLIS, async () =>
    patch(
      element,
      h(
        "span",
        { role: "status" },
        unreadable
          ? badge("Connecting again", "warning")
          : badge(state, state === "Following" ? "good" : "warning"),
      ),
      latest.map(eventLink),
      !latest.length &&
        h("small", {}, flooded ? "Too much has changed to list it here." : "Changes appear here."),
    ),
  );

  const follow = follower(database, currentQuery().filter, {
    connected(complete) {
      state = "Following";
      if (!complete) latest = [];
      outdate();
      draw();
    },
    changed(events) {
      latest = [...events.slice(-LATEST_EVENTS).reverse(), ...latest].slice(0, LATEST_EVENTS);
      outdate();
      draw();
    },
    flooded() {
      flooded = true;
      latest = [];
      outdate();
      draw();
    },
    interrupted() {
      state = "Connecting again";
      draw();
    },
  });

  // With HTTP/1.1 all tabs share six connections, so a hidden tab must not keep one.
  function followIfVisible() {
    const signal = nextSignal();
    if (!document.hidden) follow(signal).catch(fail);
  }

  document.addEventListener("visibilitychange", followIfVisible, { signal });
  addEventListener("hashchange", draw, { signal });
  followIfVisible();
  draw();
  return element;
}

/** @param {FeedEvent} event */
function eventLink({ kind, id }) {
  if (!id) return kindBadge(kind);
  const href = linkWith({ ...NO_PANEL, history: id });
  return h("a", { href }, kindBadge(kind), " ", h("bdi", {}, shorten(id, 40)));
}
