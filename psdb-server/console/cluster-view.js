// The cluster: its health, its map and its load, and for a dev cluster its faults.
//
// The status needs a majority of the masters, and the faults do not. So each has its own poll, and
// the buttons that repair a cluster work while it is down.

import { activityView } from "./activity-view.js";
import { call } from "./api.js";
import { clusterMap } from "./cluster-map.js";
import { badge, button, table } from "./controls.js";
import { fill, h, patch } from "./dom.js";
import { counted, number, sentence, size } from "./format.js";
import { poll } from "./loading.js";
import { errorNotice, notice } from "./notices.js";
import { session } from "./session.js";

/** @import { DevNode, Finding, Status } from "./messages.js" */

const POLL_MILLIS = 1000;
const MAX_SIMILAR_FINDINGS = 3;

/** @param {AbortSignal} parent */
export function clusterView(parent) {
  const health = h("span", { role: "status", "aria-label": "Health" });
  const summary = h("p", "muted");
  const heal = button("Heal the network", () => cause({ heal: {} }), "primary");
  const faultProblem = h("div");
  const findings = h("section", { class: "card findings", "aria-label": "Problems" });
  const map = h("div", "stack map");
  const shards = h("div");
  const details = h("details", { ontoggle: show }, h("summary", {}, "All shards"), shards);
  const activity = activityView(parent);

  /** @type {{ status?: Status, error?: unknown, devNodes: DevNode[] }} */
  const state = { devNodes: [] };

  /** @param {Partial<typeof state>} [changes] */
  function show(changes) {
    const { status, error, devNodes } = Object.assign(state, changes);
    patch(health, error ? badge("No status", "bad") : status && healthBadge(status.findings));
    patch(
      summary,
      status &&
        [
          counted(status.masters.length, "master"),
          counted(status.workers.length, "worker"),
          counted(status.shards.length, "shard"),
        ].join(" · "),
    );
    patch(findings, error ? noStatus(error) : status && findingNotices(status.findings));
    patch(map, clusterMap(status, devNodes, cause));
    patch(shards, details.open && status && shardTable(status));
    map.classList.toggle("stale", Boolean(error));
    heal.hidden = !devNodes.some((node) => node.cut_from.length);
  }

  poll(
    parent,
    POLL_MILLIS,
    (signal) => call("GET", "v1/cluster?timeout=3s", { signal }),
    (status) => show({ status, error: undefined }),
    (error) => show({ error }),
  );
  const refreshFaults = session?.dev
    ? poll(
        parent,
        POLL_MILLIS,
        (signal) => call("GET", "v1/cluster/faults", { signal }),
        ({ nodes }) => show({ devNodes: nodes }),
        (error) => show({ error }),
      )
    : undefined;

  /** @param {object} body */
  async function cause(body) {
    fill(faultProblem);
    await call("POST", "v1/cluster/faults", { body }).catch((error) =>
      fill(faultProblem, errorNotice(error)),
    );
    refreshFaults?.();
  }

  show();
  const header = h(
    "header",
    "page-header",
    h("div", {}, h("div", "row", h("h1", {}, "Cluster"), health), summary),
    heal,
  );
  // Problems come and go. Above a map with buttons, they would move these under the pointer.
  const sections = session?.dev
    ? [map, findings, h("h2", {}, "Load"), activity.rates]
    : [findings, activity.rates, map];
  return {
    element: h(
      "div",
      "stack",
      header,
      faultProblem,
      sections,
      h("h2", {}, "Slow queries"),
      activity.slow,
      details,
    ),
  };
}

/** @param {Finding[]} findings */
function healthBadge(findings) {
  const problems = findings.filter((it) => !it.warning).length;
  return problems ? badge(counted(problems, "problem"), "bad") : badge("Healthy", "good");
}

/** @param {unknown} error */
function noStatus(error) {
  return notice("bad", "The cluster does not report its status", [
    error instanceof Error && sentence(error.message),
    h("br"),
    "A majority of the masters has to run and be connected. The map shows the last known state.",
  ]);
}

/**
 * One dead worker is a problem of each of its shards, so equal advice is shown once.
 * @param {Finding[]} findings
 */
function findingNotices(findings) {
  return [...new Set(findings.map((it) => it.advice))].map((advice) => {
    const similar = findings.filter((it) => it.advice === advice);
    const lines = similar.slice(0, MAX_SIMILAR_FINDINGS).map((it) => sentence(it.text));
    if (similar.length > lines.length)
      lines.push(`And ${similar.length - lines.length} more of this kind`);
    return notice(
      similar[0].warning ? "warning" : "bad",
      lines.map((line) => h("div", {}, line)),
      sentence(advice),
    );
  });
}

/** @param {Status} status */
function shardTable({ shards, workers }) {
  /** @param {string} address */
  const name = (address) => workers.find((it) => it.address === address)?.name ?? address;
  const rows = shards.map((it) => [
    String(it.shard),
    it.leader ? name(it.leader) : badge("none", "bad"),
    [it.replicas.map(name).join(", "), it.moving_to && `; moving to ${name(it.moving_to)}`],
    number(it.term),
    number(it.documents),
    size(it.bytes),
  ]);
  return table(
    "Shards",
    ["Shard", "Leader", "Replicas", "Term", "Documents", "Size"],
    rows,
    [3, 4, 5],
  );
}
