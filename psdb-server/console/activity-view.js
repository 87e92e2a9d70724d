// The load of the cluster: rates and latencies of the last minute, and slow queries.

import { call } from "./api.js";
import { table } from "./controls.js";
import { h, patch, svg } from "./dom.js";
import { duration, number, sentence } from "./format.js";
import { poll } from "./loading.js";
import { between, quantile } from "./rates.js";
import { databaseLink } from "./router.js";

/** @import { Activity } from "./messages.js" */

const POLL_MILLIS = 1000;
const WINDOW_MILLIS = 60_000;
const MAX_SLOW_QUERIES = 20;
const KINDS = /** @type {const} */ ([
  ["reads", "Reads"],
  ["writes", "Writes"],
  ["queries", "Queries"],
]);

/** @param {AbortSignal} parent */
export function activityView(parent) {
  const rates = h("div", "stack");
  const slow = h("div");
  /** @type {{ time: number, activity: Activity }[]} */
  let readings = [];

  /** @param {string} [problem] */
  function showRates(problem) {
    const activities = readings.map((it) => it.activity);
    patch(
      rates,
      h(
        "div",
        "tiles",
        KINDS.map(([kind, title]) => tile(kind, title, activities)),
      ),
      problem && h("small", {}, problem),
    );
  }

  /** @param {Activity} activity */
  function show(activity) {
    const time = performance.now();
    readings = [...readings.filter((it) => it.time > time - WINDOW_MILLIS), { time, activity }];
    showRates();
    patch(slow, slowQueries(activity));
  }

  showRates();
  poll(
    parent,
    POLL_MILLIS,
    (signal) => call("GET", "v1/cluster/activity?timeout=3s", { signal }),
    show,
    (error) => {
      readings = [];
      showRates(`The load is not known. ${error instanceof Error ? sentence(error.message) : ""}`);
    },
  );
  return { rates, slow };
}

/**
 * @param {"reads" | "writes" | "queries"} kind
 * @param {string} title
 * @param {Activity[]} readings
 */
function tile(kind, title, readings) {
  const intervals = readings
    .slice(1)
    .map((after, position) => between(readings[position], after, kind));
  const limits = readings.at(-1)?.bucket_micros ?? [];
  const rate = intervals.at(-1)?.perSecond;

  /** @param {number} share */
  function latency(share) {
    const micros = quantile(intervals, limits, share);
    if (micros === undefined) return "–";
    return micros === Infinity ? `> ${duration(Math.max(...limits))}` : `≤ ${duration(micros)}`;
  }

  return h(
    "section",
    { class: `card tile ${kind}`, "aria-label": title },
    h(
      "div",
      {},
      h("h3", "label", title),
      h(
        "p",
        "muted",
        h("span", "figure", rate === undefined ? "–" : number(rate < 10 ? rate : Math.round(rate))),
        " /s",
      ),
    ),
    h(
      "dl",
      {},
      h("dt", {}, "median"),
      h("dd", {}, latency(0.5)),
      h("dt", {}, "p99"),
      h("dd", {}, latency(0.99)),
    ),
    sparkline(intervals.map((it) => it.perSecond)),
  );
}

/** @param {number[]} rates */
function sparkline(rates) {
  const values = rates.length > 1 ? rates : [rates[0] ?? 0, rates[0] ?? 0];
  const top = Math.max(1, ...values);
  const points = values
    .map(
      (value, position) => `${(100 * position) / (values.length - 1)},${27 - (25 * value) / top}`,
    )
    .join(" ");
  return svg(
    "svg",
    {
      class: "sparkline",
      viewBox: "0 0 100 30",
      preserveAspectRatio: "none",
      "aria-hidden": "true",
    },
    svg("polygon", { points: `0,30 ${points} 100,30` }),
    svg("polyline", { points }),
  );
}

/** @param {Activity} activity */
function slowQueries({ workers }) {
  const queries = workers
    .flatMap((worker) => worker.slow_queries)
    .sort((a, b) => b.time.localeCompare(a.time));
  if (!queries.length)
    return h(
      "p",
      "card padded muted",
      "None so far. A query appears here when it takes longer than --slow-query on a shard.",
    );

  const rows = queries
    .slice(0, MAX_SLOW_QUERIES)
    .map(({ time, database, shard, took_millis, filter, sort, select, plan }) => [
      new Date(time).toLocaleTimeString(),
      [database, h("small", {}, ` shard ${shard}`)],
      h(
        "div",
        "slow-query",
        h(
          "code",
          {},
          filter || "all documents",
          sort && ` sort ${sort}`,
          select && ` select ${select}`,
        ),
        h("small", {}, plan.trim().replace(/\s*\n[\s└├│─]*/g, " ← ")),
      ),
      duration(1000 * took_millis),
      h("a", { href: databaseLink(database, "plan", { filter, sort, select }) }, "Explain"),
    ]);
  return table("Slow queries", ["Time", "Database", "Query", "Took", ""], rows, [3, 4]);
}
