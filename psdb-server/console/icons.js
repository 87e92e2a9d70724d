// The logo, and the icons as strokes on a grid of 24 by 24.

import { h, svg } from "./dom.js";

const PATHS = {
  alert: "M12 4 2 20h20zM12 10v4M12 17v.1",
  chart: "M4 4v16h16M9 16v-5M14 16V6M19 16v-7",
  check: "m5 13 4 4L19 7",
  close: "m6 6 12 12M18 6 6 18",
  cluster: "M9 3h6v6H9zM3 15h6v6H3zM15 15h6v6h-6zM12 9v3M6 15v-3h12v3",
  copy: "M9 9h11v11H9zM5 15H4V4h11v1",
  database: "M4 6a8 3 0 0 0 16 0A8 3 0 0 0 4 6v12a8 3 0 0 0 16 0V6M4 12a8 3 0 0 0 16 0",
  down: "m6 10 6 6 6-6",
  download: "M12 4v11m-5-5 5 5 5-5M4 17v3h16v-3",
  history: "M3 12a9 9 0 0 0 18 0 9 9 0 0 0-18 0m9-5v5l3 2",
  index: "M13 3 5 14h6l-1 7 9-11h-6z",
  keyboard: "M2 6h20v12H2zM7 10h.1M12 10h.1M17 10h.1M8 14h8",
  left: "m14 6-6 6 6 6",
  lock: "M5 11h14v9H5zM8 11V8a4 4 0 0 1 8 0v3",
  logout: "M10 4H5v16h5M10 12h11m-4-4 4 4-4 4",
  minus: "M5 12h14",
  plus: "M12 5v14M5 12h14",
  right: "m10 6 6 6-6 6",
  search: "M4 11a7 7 0 0 0 14 0 7 7 0 0 0-14 0m12 5 5 5",
  theme: "M20 14A8 8 0 1 1 10 4a7 7 0 0 0 10 10",
  up: "m6 14 6-6 6 6",
  upload: "M12 15V4M7 9l5-5 5 5M4 17v3h16v-3",
  user: "M8 8a4 4 0 0 0 8 0 4 4 0 0 0-8 0M4 21a8 6 0 0 1 16 0",
};

/** @typedef {keyof typeof PATHS} IconName */

/** @param {IconName} name */
export function icon(name) {
  return svg(
    "svg",
    { class: "icon", viewBox: "0 0 24 24", "aria-hidden": "true" },
    svg("path", { d: PATHS[name] }),
  );
}

/**
 * @param {number} pixels
 * @param {string} alt
 */
export function logo(pixels, alt = "") {
  const src = new URL("./logo.svg", import.meta.url).href;
  return h("img", { src, alt, width: pixels, height: pixels });
}
