// Light or dark: the system's theme, unless the user has chosen the other one.

import { allTabs } from "./storage.js";

export function applyTheme() {
  document.documentElement.style.colorScheme = allTabs.get("theme") ?? "";
}

export function switchTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const next = (allTabs.get("theme") ?? system) === "dark" ? "light" : "dark";
  allTabs.set("theme", next === system ? null : next);
  applyTheme();
}
