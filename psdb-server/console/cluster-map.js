// The map of a cluster: a card for each node, and in each worker a square for each shard.
//
// A shard has the same place in every card, so the eye can follow its leader from node to node.

import { badge, button } from "./controls.js";
import { h } from "./dom.js";
import { counted, size } from "./format.js";

/** @import { Child } from "./dom.js" */
/** @import { DevNode, NodeDisk, Shard, Status, Worker } from "./messages.js" */

/** With more shards, a card has no gaps for those of other workers. */
const MAX_PLACES = 64;

/**
 * @param {Status | undefined} status
 * @param {DevNode[]} devNodes these have buttons, also without a status
 * @param {(fault: object) => void} cause
 */
export function clusterMap(status, devNodes, cause) {
  const { masters = [], workers = [], shards = [], disks = [] } = status ?? {};

  /**
   * @param {{ name: string }[]} known
   * @param {boolean} master
   */
  function names(known, master) {
    const nodes = devNodes.length ? devNodes.filter((it) => it.master === master) : known;
    return nodes.map((it) => it.name).sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  }

  /**
   * @param {string} name
   * @param {HTMLElement} state
   * @param {Child[]} content
   */
  function card(name, state, ...content) {
    const node = devNodes.find((it) => it.name === name);
    const disk = disks.find((it) => it.name === name);
    const fault = node && faultOf(node, devNodes.length);
    return h(
      "section",
      {
        class: fault || state.matches(".bad") ? "card node down" : "card node",
        "aria-label": name,
      },
      h("header", {}, h("h3", "clip", name), fault ? badge(fault, "bad fault") : state),
      h("div", "node-body", ...content, disk && h("small", {}, diskText(disk))),
      node &&
        h(
          "div",
          "row",
          node.running
            ? button("Kill", () => cause({ kill: name }), "small", `Kill ${name}`)
            : button("Restart", () => cause({ restart: name }), "small primary", `Restart ${name}`),
          !fault && button("Cut off", () => cause({ isolate: name }), "small", `Cut off ${name}`),
          fault === "cut off" && button("Heal all", () => cause({ heal: {} }), "small primary"),
        ),
    );
  }

  const masterCards = names(masters, true).map((name) => {
    const master = masters.find((it) => it.name === name);
    if (!master) return card(name, badge("unknown"));
    const follower = master.release ? badge("follower") : badge("no answer", "warning");
    return card(
      name,
      master.leads ? badge("leader", "good") : follower,
      h("small", {}, master.address !== name && `${master.address} · `, `term ${master.term}`),
    );
  });

  const workerCards = names(workers, false).map((name) => {
    const worker = workers.find((it) => it.name === name);
    if (!worker) return card(name, badge("unknown"));
    const facts = [
      worker.address !== name && worker.address,
      worker.zone,
      counted(worker.documents, "document"),
      size(worker.bytes),
      worker.draining && "draining",
    ];
    return card(
      name,
      badge(worker.status, { alive: "good", dead: "bad" }[worker.status] ?? "warning"),
      h(
        "div",
        "shards",
        shards.map((shard) => square(shard, worker, shards.length <= MAX_PLACES)),
      ),
      h("small", {}, facts.filter(Boolean).join(" · ")),
    );
  });

  const legend = ["leader", "replica", "moving"].map((role) =>
    h("small", {}, h("span", `shard ${role}`), role),
  );
  return [
    h("h2", {}, "Masters"),
    h("div", "nodes", masterCards),
    h("div", "row spread", h("h2", {}, "Workers and their shards"), h("div", "legend", legend)),
    h("div", "nodes", workerCards),
  ];
}

/** @param {NodeDisk} disk */
function diskText({ bytes, page_bytes, compressed_bytes, encrypted, rotating }) {
  const ratio = compressed_bytes > 0 && `compression ${(page_bytes / compressed_bytes).toFixed(1)}`;
  const key = [encrypted ? "encrypted" : "not encrypted", rotating && "key rotating"];
  return [`${size(bytes)} on disk`, ratio, ...key].filter(Boolean).join(" · ");
}

/**
 * @param {DevNode} node
 * @param {number} nodeCount
 */
function faultOf({ running, cut_from }, nodeCount) {
  if (!running) return "killed";
  return cut_from.length > 0 && cut_from.length >= nodeCount - 1 ? "cut off" : undefined;
}

/**
 * @param {Shard} shard
 * @param {Worker} worker
 * @param {boolean} withGaps
 */
function square(shard, { address }, withGaps) {
  const moving = [shard.moving_from, shard.moving_to].includes(address);
  if (!moving && !shard.replicas.includes(address)) return withGaps && h("span", "shard");

  const role = (shard.leader === address ? "leader" : "replica") + (moving ? " moving" : "");
  return h(
    "span",
    {
      class: `shard ${role}`,
      role: "img",
      title: `Shard ${shard.shard}, ${role}: ${counted(shard.documents, "document")}`,
    },
    String(shard.shard),
  );
}
