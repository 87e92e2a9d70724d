// Builds and updates elements. A string only ever becomes a text node, with its invisible
// characters shown, so users' text cannot become markup or reorder the page.

import { INVISIBLE, visible } from "./format.js";

/**
 * @typedef {Node | string | false | null | undefined} Part
 * @typedef {Part | Part[]} Child
 * @typedef {Record<string, string | number | boolean | undefined | (() => unknown)>} Attributes
 */

let lastId = 0;

/**
 * Creates an element. An attribute `--name` is a CSS variable, and a function is a handler.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {string | Attributes} attributes a string is the class
 * @param {Child[]} children
 */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  const entries = Object.entries(
    typeof attributes === "string" ? { class: attributes } : attributes,
  );
  for (const [name, value] of entries) {
    if (value === undefined || value === false) continue;
    if (typeof value === "function") Reflect.set(element, name, () => void value());
    else if (name.startsWith("--")) element.style.setProperty(name, String(value));
    else element.setAttribute(name, value === true ? "" : visible(String(value)));
  }
  fill(element, ...children);
  return element;
}

/**
 * @param {string} tag
 * @param {Record<string, string>} attributes
 * @param {Node[]} children
 */
export function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

/**
 * Replaces the children of an element.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function fill(parent, ...children) {
  parent.replaceChildren(...children.flat().flatMap(nodes));
}

/**
 * As `fill`, but changes only what differs, so focus, selection and scrolling stay. The children
 * may have no state, and no handler but `onclick`.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function patch(parent, ...children) {
  const wanted = children.flat().flatMap(nodes);
  const present = [...parent.childNodes];
  present.slice(wanted.length).forEach((node) => node.remove());

  wanted.forEach((node, position) => {
    const old = present.at(position);
    if (!old) parent.append(node);
    else if (
      old instanceof HTMLElement &&
      node instanceof HTMLElement &&
      old.tagName === node.tagName
    ) {
      copyAttributes(node, old);
      patch(old, [...node.childNodes]);
    } else if (!old.isEqualNode(node)) old.replaceWith(node);
  });
}

/**
 * Notes the focused element. If it is replaced, the returned function focuses its successor, which
 * has the same `data-focus`.
 */
export function rememberFocus() {
  const element = document.activeElement;
  const name = element?.getAttribute("data-focus");

  /** @param {FocusOptions} [options] */
  return (options) => {
    if (!name || element?.isConnected) return;
    const successor = document.querySelector(`[data-focus="${CSS.escape(name)}"]`);
    if (successor instanceof HTMLElement) successor.focus(options);
  };
}

export function uniqueId() {
  lastId += 1;
  return `element-${lastId}`;
}

/**
 * @param {Part} part
 * @returns {Node[]}
 */
function nodes(part) {
  if (!part) return [];
  if (typeof part !== "string") return [part];
  return part
    .split(INVISIBLE)
    .map((piece, position) =>
      position % 2 ? h("span", "escape", visible(piece)) : new Text(piece),
    );
}

/**
 * @param {HTMLElement} from
 * @param {HTMLElement} to
 */
function copyAttributes(from, to) {
  for (const name of new Set([...from.getAttributeNames(), ...to.getAttributeNames()])) {
    const value = from.getAttribute(name);
    if (value === to.getAttribute(name)) continue;
    if (value === null) to.removeAttribute(name);
    // The content security policy forbids the attribute, but not the object model.
    else if (name === "style") to.style.cssText = value;
    else to.setAttribute(name, value);
  }
  to.onclick = from.onclick;
}
