// The form in which the user adds, fills in, moves and removes the steps of a pipeline.

import { button, checkbox, iconButton, labelled, nameInput, select } from "./controls.js";
import { fill, h } from "./dom.js";
import { sentence } from "./format.js";
import { icon } from "./icons.js";
import { lambdaInput } from "./lambda-input.js";
import { KINDS, MAX_STEPS } from "./pipeline-steps.js";

/** @import { ApiError } from "./api.js" */
/** @import { Context } from "./database-view.js" */
/** @import { Field, Values } from "./pipeline-steps.js" */

/**
 * @typedef {object} Control
 * @property {HTMLElement} element
 * @property {() => unknown} value
 * @property {() => ((error: ApiError) => void)[]} [lambdas] show an error in each of its lambdas
 */

/** @param {Context["describe"]} describe */
export function pipelineForm(describe) {
  const list = h("ol", { class: "pipeline-steps", "aria-label": "Steps" });
  const adders = Object.entries(KINDS).map(([kind, { title }]) =>
    button(title, () => add(kind), "small", `Add ${title}`),
  );

  /** @type {ReturnType<typeof card>[]} */
  let cards = [];

  function arrange() {
    cards.forEach((it, position) => it.number(position + 1));
    fill(
      list,
      cards.map((it) => it.element),
    );
    for (const adder of adders) adder.disabled = cards.length >= MAX_STEPS;
  }

  /** @param {string} kind */
  function add(kind) {
    const rows = KINDS[kind].fields.filter(({ type }) => type === "rows");
    const added = card({ kind, ...Object.fromEntries(rows.map(({ name }) => [name, [{}]])) });
    cards.splice(cards.at(-1)?.kind === "into" ? -1 : cards.length, 0, added);
    arrange();
    focusFirst(added.element);
  }

  /** @param {Values} step */
  function card(step) {
    const { title, fields } = KINDS[step.kind];
    const inputs = fieldControls(fields, step, describe);
    const heading = h("h3");
    const problem = h("div", { class: "lambda-error", role: "alert" });
    const up = iconButton("up", "Move up", () => move(-1, up));
    const down = iconButton("down", "Move down", () => move(1, down));
    const tools = h("div", "tools", up, down, iconButton("close", "Remove the step", remove));
    const group = h(
      "div",
      { role: "group" },
      heading,
      h("div", {}, inputs.element, problem),
      tools,
    );
    const element = h("li", {}, group);

    /**
     * @param {number} distance
     * @param {HTMLElement} pressed
     */
    function move(distance, pressed) {
      const from = cards.findIndex((it) => it.element === element);
      if (!cards[from + distance]) return;
      cards.splice(from + distance, 0, ...cards.splice(from, 1));
      arrange();
      pressed.focus();
    }

    function remove() {
      cards = cards.filter((it) => it.element !== element);
      arrange();
      adders[0].focus();
    }

    return {
      kind: step.kind,
      element,
      problem,
      lambdas: inputs.lambdas,
      value: () => ({ kind: step.kind, ...inputs.value() }),
      /** @param {number} number */
      number(number) {
        fill(heading, h("span", "muted", `${number} `), title);
        group.setAttribute("aria-label", `Step ${number}: ${title}`);
      },
    };
  }

  return {
    element: h("div", "stack", list, h("div", "row", h("span", "label", "Add a step"), adders)),
    steps: () => cards.map((it) => it.value()),

    /** @param {Values[]} steps */
    set(steps) {
      cards = steps.map(card);
      arrange();
    },

    clearErrors() {
      for (const { problem } of cards) fill(problem);
    },

    /**
     * Shows an error at its step. The server does not say which of several lambdas has it.
     * @param {number} position
     * @param {Error | ApiError} error
     */
    showError(position, error) {
      const { problem } = cards[position];
      const lambdas = cards[position].lambdas();
      if ("column" in error && error.column && lambdas.length === 1) lambdas[0](error);
      else fill(problem, sentence(error.message));
    },
  };
}

/**
 * @param {Field[]} fields
 * @param {Values} values
 * @param {Context["describe"]} describe
 * @returns {Omit<Required<Control>, "value"> & { value: () => Values }}
 */
function fieldControls(fields, values, describe) {
  const controls = fields.map((it) => control(it, values[it.name], describe));
  const element = h(
    "div",
    "query-row",
    controls.map((it) => it.element),
  );

  /** @param {boolean} all also the fields that do not apply */
  function read(all) {
    return Object.fromEntries(
      controls.flatMap((it, position) => {
        const value = (all || !it.element.hidden) && it.value();
        return value ? [[fields[position].name, value]] : [];
      }),
    );
  }

  function showApplicable() {
    const present = read(true);
    fields.forEach(({ when }, position) => {
      controls[position].element.hidden = !(when?.(present) ?? true);
    });
  }

  element.addEventListener("change", showApplicable);
  showApplicable();
  return {
    element,
    value: () => read(false),
    lambdas: () => controls.flatMap((it) => (!it.element.hidden && it.lambdas?.()) || []),
  };
}

/**
 * @param {Field} field
 * @param {any} value
 * @param {Context["describe"]} describe
 * @returns {Control}
 */
function control(field, value, describe) {
  const { type, label, example = "", options = {} } = field;
  if (type === "rows") return rowsControl(field, value ?? [], describe);

  if (type === "lambda") {
    const lambda = lambdaInput(label, example, describe);
    lambda.set(value);
    return {
      element: lambda.element,
      value: () => lambda.input.value,
      lambdas: () => [lambda.showError],
    };
  }

  if (type === "flag") {
    const { element, input } = checkbox(label);
    input.checked = Boolean(value);
    return { element, value: () => input.checked };
  }

  const input = type === "choice" ? select(options) : nameInput(false);
  if (value) input.value = value;
  if (example) input.setAttribute("placeholder", example);
  if (type === "integer" || type === "number") input.inputMode = "decimal";
  return { element: labelled(label, input), value: () => input.value.trim() };
}

/**
 * @param {Field} field
 * @param {Values[]} start
 * @param {Context["describe"]} describe
 * @returns {Control}
 */
function rowsControl({ label, fields = [] }, start, describe) {
  /** @type {Set<ReturnType<typeof fieldControls>>} */
  const rows = new Set();
  const more = button([icon("plus"), `Add ${label}`], () => focusFirst(add({})), "quiet small");
  const element = h("div", "rows", more);

  /** @param {Values} values */
  function add(values) {
    const row = fieldControls(fields, values, describe);
    const remove = iconButton("minus", `Remove the ${label}`, () => {
      rows.delete(row);
      row.element.remove();
      more.focus();
    });
    row.element.append(remove);
    rows.add(row);
    more.before(row.element);
    return row.element;
  }

  start.forEach(add);
  return {
    element,
    value: () => [...rows].map((it) => it.value()),
    lambdas: () => [...rows].flatMap((it) => it.lambdas()),
  };
}

/** @param {HTMLElement} parent */
function focusFirst(parent) {
  const first = parent.querySelector("input, textarea, select");
  if (first instanceof HTMLElement) first.focus();
}
