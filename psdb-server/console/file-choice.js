// Gets a file from the user: chosen, or dropped anywhere on the page.

import { h } from "./dom.js";
import { icon } from "./icons.js";

/** @param {(file: File) => void} take */
export function chooseFile(take) {
  const input = h("input", { type: "file", hidden: true });
  input.addEventListener("cancel", () => input.remove());
  input.addEventListener("change", () => {
    input.remove();
    if (input.files?.length) take(input.files[0]);
  });
  // Safari sends no event to an input outside of the page.
  document.body.append(input);
  input.click();
}

/**
 * @param {AbortSignal} signal
 * @param {string} invitation
 * @param {(file: File) => void} take
 */
export function acceptDrops(signal, invitation, take) {
  const zone = h("div", "drop-zone", icon("upload"), h("h2", {}, invitation));
  zone.addEventListener("dragleave", () => zone.remove());
  signal.addEventListener("abort", () => zone.remove());

  /** @param {DragEvent} event */
  function handle(event) {
    if (!event.dataTransfer?.types.includes("Files")) return;
    event.preventDefault();
    if (document.querySelector("dialog[open]")) return;

    if (event.type === "drop") {
      zone.remove();
      if (event.dataTransfer.files.length) take(event.dataTransfer.files[0]);
    } else if (!zone.isConnected) document.body.append(zone);
  }

  addEventListener("dragover", handle, { signal });
  addEventListener("drop", handle, { signal });
}
