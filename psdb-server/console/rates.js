// Rates and latencies, from the difference between two readings of the workers' histograms.

/** @import { Activity } from "./messages.js" */

/** @typedef {{ perSecond: number, buckets: number[] }} Interval */

/**
 * Returns the requests between two readings. Each worker's own uptime measures the time.
 * @param {Activity} before
 * @param {Activity} after
 * @param {"reads" | "writes" | "queries"} kind
 * @returns {Interval}
 */
export function between(before, after, kind) {
  const buckets = new Array(after.bucket_micros.length + 1).fill(0);
  let perSecond = 0;

  for (const worker of after.workers) {
    const earlier = before.workers.find(({ name }) => name === worker.name);
    if (!earlier) continue;

    const restarted =
      worker.uptime_millis < earlier.uptime_millis ||
      worker[kind].some((count, bucket) => count < earlier[kind][bucket]);
    const millis = worker.uptime_millis - (restarted ? 0 : earlier.uptime_millis);
    worker[kind].forEach((count, bucket) => {
      const added = count - (restarted ? 0 : (earlier[kind][bucket] ?? 0));
      buckets[bucket] += added;
      if (millis) perSecond += (1000 * added) / millis;
    });
  }
  return { perSecond, buckets };
}

/**
 * Returns the upper limit of the bucket with a quantile: Infinity for the last bucket, and nothing
 * without requests.
 * @param {Interval[]} intervals
 * @param {number[]} limits
 * @param {number} share
 */
export function quantile(intervals, limits, share) {
  const bounds = [...limits, Infinity];
  const counts = bounds.map((_, bucket) =>
    intervals.reduce((sum, it) => sum + it.buckets[bucket], 0),
  );
  let left = share * counts.reduce((sum, count) => sum + count, 0);
  return left ? bounds.find((_, bucket) => (left -= counts[bucket]) <= 0) : undefined;
}
