// Sets and drops the check rules and the expiry of a database.

import { ApiError, lastSegment, writer } from "./api.js";
import { labelled, nameInput, select } from "./controls.js";
import { ask } from "./dialog.js";
import { announceWrite } from "./document-api.js";
import { h } from "./dom.js";
import { lambdaInput } from "./lambda-input.js";
import { source } from "./lambda.js";
import { notice, toast } from "./notices.js";
import { AGES, quantity } from "./quantity.js";

/** @import { Context } from "./database-view.js" */
/** @import { Expiry } from "./messages.js" */

/**
 * @param {Context} context
 * @param {() => void} done
 */
export function askRule({ path, describe }, done) {
  const write = writer();
  const name = nameInput();
  const condition = lambdaInput("Condition", 'd.get("stock", 0) >= 0', describe);
  condition.input.required = true;
  const content = [
    labelled("Name", name, "A rule with the same name is replaced."),
    condition.element,
    h("small", {}, "All stored documents are checked first."),
  ];

  ask({ title: "New rule", content, verb: "Create" }, async () => {
    const rule = { name: name.value.trim(), filter: source(condition.input.value) };
    await write("POST", `${path}/rules?timeout=1h`, { body: { rule } }).catch((error) => {
      if (error instanceof ApiError && error.column) condition.showError(error);
      throw error;
    });
    done();
  });
}

/**
 * @param {string} path of the database
 * @param {string} name
 * @param {() => void} done
 */
export function askDropRule(path, name, done) {
  const write = writer();
  const content = [h("p", {}, "Writes no longer have to satisfy ", h("code", {}, name), ".")];
  ask({ title: "Drop this rule?", content, verb: "Drop", destroys: true }, async () => {
    await write("DELETE", `${path}/rules/${lastSegment("name", name)}`);
    toast("Rule dropped");
    done();
  });
}

/**
 * @param {string} path of the database
 * @param {Expiry | undefined} present
 * @param {() => void} done
 */
export function askExpiry(path, present, done) {
  const write = writer();
  const field = nameInput();
  const age = quantity("Age", present?.age_millis ?? 0, AGES);
  const unit = select({
    auto: "seconds or milliseconds since 1970",
    milliseconds: "milliseconds since 1970",
    seconds: "seconds since 1970",
  });
  field.value = present?.field ?? "";
  unit.value = present?.unit || "auto";
  const content = [
    labelled("Field", field, "It has a time. With an age, _created_at and _updated_at work too."),
    age.element,
    h("small", {}, "A document expires this long after its time; with 0, at that time."),
    labelled("A number in the field counts", unit),
    notice("warning", "Stored documents that are overdue are deleted at once, and permanently"),
  ];

  ask(
    { title: "Let documents expire", content, verb: "Set the expiry", destroys: true },
    async () => {
      const expiry = {
        field: field.value.trim(),
        age_millis: age.value() || undefined,
        unit: unit.value,
      };
      await write("PUT", `${path}/expiry?timeout=1h`, { body: { expiry } });
      announceWrite();
      done();
    },
  );
}

/**
 * @param {string} path of the database
 * @param {() => void} done
 */
export function askDropExpiry(path, done) {
  const write = writer();
  const content = [h("p", {}, "Documents no longer expire. Those that are overdue stay.")];
  ask({ title: "Drop the expiry?", content, verb: "Drop", destroys: true }, async () => {
    await write("DELETE", `${path}/expiry`);
    toast("Expiry dropped");
    done();
  });
}
