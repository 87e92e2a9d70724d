// Imports a file in three steps: a preview of its types, the progress, and the result.

import { badge, button, checkbox, labelled, select, table } from "./controls.js";
import { ask, openDialog } from "./dialog.js";
import { announceWrite } from "./document-api.js";
import { fill, h } from "./dom.js";
import { headOf } from "./file-head.js";
import { counted, number, sentence, shorten, size } from "./format.js";
import { loader, succession } from "./loading.js";
import { errorNotice, lateNotice, notice, siteNotice } from "./notices.js";
import { upload } from "./upload.js";

/** @import { Params } from "./router.js" */
/** @import { Report } from "./upload.js" */

/** @typedef {ReturnType<typeof openDialog>} Dialog */

/** A larger file that cannot be cut has a preview only on request. */
const WHOLE_PREVIEW_BYTES = 16 << 20;
const MAX_FIELDS = 200;

const FORMATS = {
  "": "Detect",
  csv: "CSV",
  tsv: "TSV",
  ndjson: "NDJSON",
  json: "JSON",
  xlsx: "Excel",
  bson: "BSON",
};
const CONFLICTS = {
  error: "Report a failure",
  skip: "Keep the stored document",
  replace: "Replace it",
  merge: "Merge into it",
};
/** The name in the API, the label, and an example. */
const TEXT_OPTIONS = [
  ["types", "Types", "zip=text,price=number"],
  ["text", "Columns of text", "zip,phone or *"],
  ["delimiter", "Delimiter", "; or tab"],
  ["quote", "Quote", '" or none'],
  ["decimal", "Decimal mark", ". or ,"],
  ["thousands", "Thousands mark", ", or none"],
  ["null", "Words for null", "NA,-"],
  ["header_line", "Header line", "1"],
  ["header_rows", "Rows of the header", "2"],
  ["skip_footer", "Last rows to leave out", "0"],
  ["range", "Range of cells", "B3:F20"],
  ["encoding", "Encoding", "windows-1250"],
  ["sheet", "Sheet", "Sheet1"],
  ["path", "Path in JSON", "data.items"],
  ["skip", "Documents to skip", "0"],
];
const FLAGS = {
  no_header: "No header",
  amounts: "$5 and 37% as numbers",
  features: "Features of GeoJSON",
  keep_extended_json: "Keep Extended JSON",
  nan_as_text: "NaN as text",
};

/**
 * @param {string} database
 * @param {File} file
 */
export function openImport(database, file) {
  const dialog = openDialog(`Import into ${database}`, "wide");
  const nextStep = succession(dialog.signal);
  const options = optionFields(file);
  const conflict = select(CONFLICTS);
  const preview = h("div", "stack");
  const load = loader(preview, nextStep());

  function showPreview(whole = false) {
    load(
      async (signal) => {
        const part = whole ? file : await previewPart(file, options.values());
        if (!part) return [button("Preview the whole file", () => showPreview(true))];
        const report = await upload(
          database,
          part,
          { ...options.values(), dry_run: "true" },
          signal,
        );
        return previewView(report, part.size < file.size);
      },
      (content) => content,
    );
  }

  async function start() {
    run(dialog, database, file, { ...options.values(), on_conflict: conflict.value }, nextStep);
  }

  function confirm() {
    if (!["replace", "merge"].includes(conflict.value)) return start();
    const content = [
      h("p", {}, "Documents with an _id that is in the file lose their present values."),
    ];
    return ask(
      { title: "Overwrite stored documents?", content, verb: "Overwrite", destroys: true },
      start,
    );
  }

  options.element.addEventListener("change", () => showPreview());
  fill(
    dialog.body,
    fileLine(file),
    preview,
    options.element,
    labelled("If an _id is stored already", conflict),
    h("div", "actions", button("Cancel", dialog.close), button("Import", confirm, "primary")),
  );
  showPreview();
}

/** @param {File} file */
function fileLine(file) {
  return h("p", {}, h("strong", {}, file.name), h("span", "muted", ` · ${size(file.size)}`));
}

/** @param {File} file */
function optionFields(file) {
  const format = select(FORMATS);
  format.value = /\.(csv|tsv|xlsx)(\.(gz|zstd?))?$/.exec(file.name.toLowerCase())?.[1] ?? "";
  const inputs = TEXT_OPTIONS.map(([name, label, placeholder]) => ({
    name,
    label,
    input: h("input", { placeholder, autocapitalize: "off" }),
  }));
  const flags = Object.entries(FLAGS).map(([name, label]) => ({ name, ...checkbox(label) }));

  return {
    element: h(
      "details",
      {},
      h("summary", {}, "How to read the file"),
      h(
        "div",
        "options",
        labelled("Format", format, shellOption("format")),
        inputs.map((it) => labelled(it.label, it.input, shellOption(it.name))),
      ),
      h(
        "div",
        "options",
        flags.map((it) => h("div", {}, it.element, h("small", {}, shellOption(it.name)))),
      ),
    ),
    /** @returns {Params} */
    values: () =>
      Object.fromEntries([
        ["format", format.value],
        ...inputs.map(({ name, input }) => [name, input.value]),
        ...flags.map(({ name, input }) => [name, input.checked ? "true" : ""]),
      ]),
  };
}

/**
 * Returns the name by which the server's notes advise an option.
 * @param {string} name in the API
 */
function shellOption(name) {
  return `--${name.replaceAll("_", "-")}`;
}

/**
 * Returns the beginning of a file that can be cut, else all of a small file, else nothing.
 * @param {File} file
 * @param {Params} options
 */
async function previewPart(file, options) {
  return (await headOf(file, options)) ?? (file.size <= WHOLE_PREVIEW_BYTES ? file : undefined);
}

/**
 * @param {Report} report
 * @param {boolean} partial
 */
function previewView(report, partial) {
  const { error, fields, summary } = report;
  if (error) return [siteNotice(error) ?? notice("bad", sentence(error.message)), remarks(report)];

  const documents = counted(summary?.read ?? 0, "document");
  const rows = fields
    .slice(0, MAX_FIELDS)
    .map(({ name, types }) => [
      h("code", {}, shorten(name, 60)),
      types.map((type) => badge(type.name, type.name)),
      number(types.reduce((sum, type) => sum + type.documents, 0)),
    ]);

  return [
    h(
      "p",
      "muted",
      partial
        ? `A preview of the first ${documents}. Later ones can change the types.`
        : `${documents} can be imported.`,
      summary?.failed ? ` ${number(summary.failed)} cannot be read.` : "",
      " Nothing is stored yet.",
    ),
    rows.length > 0 && table("Preview", ["Field", "Types", "Documents"], rows, [2]),
    fields.length > rows.length &&
      h("small", {}, `And ${counted(fields.length - rows.length, "more field")}.`),
    remarks(report),
  ];
}

/** @param {Report} report */
function remarks({ failures, notes }) {
  const lines = [
    ...failures.map(({ line, error }) => `Line ${number(line)}: ${error.message}`),
    ...notes.map(sentence),
  ];
  return (
    lines.length > 0 &&
    h(
      "ul",
      { class: "remarks", tabindex: 0, "aria-label": "Failures and notes" },
      lines.map((line) => h("li", {}, shorten(line, 500))),
    )
  );
}

/**
 * @param {Dialog} dialog
 * @param {string} database
 * @param {File} file
 * @param {Params} options
 * @param {() => AbortSignal} nextStep ends the step before
 */
async function run(dialog, database, file, options, nextStep) {
  const signal = nextStep();
  const bar = h("progress", { max: file.size || 1, value: 0, "aria-label": "Import" });
  const status = h("p", "muted", "Starting…");
  fill(dialog.body, fileLine(file), bar, status, h("div", "actions", button("Stop", nextStep)));

  dialog.element.addEventListener("cancel", (event) => event.preventDefault(), { signal });
  addEventListener("beforeunload", (event) => event.preventDefault(), { signal });

  const [result, details] = await upload(
    database,
    file,
    options,
    signal,
    ({ sentBytes, documents }) => {
      // Once all is sent, it is not known how many documents remain.
      if (sentBytes < file.size) bar.value = sentBytes;
      else bar.removeAttribute("value");
      fill(
        status,
        `${size(sentBytes)} of ${size(file.size)} sent`,
        documents > 0 && ` · ${counted(documents, "document")} stored`,
      );
    },
  ).then(
    (report) => [outcome(report), remarks(report)],
    (error) => [errorNotice(error)],
  );

  nextStep();
  announceWrite();
  // A second Escape closes any dialog, which stops the import.
  if (dialog.signal.aborted && result) lateNotice(result);

  const done = button("Done", dialog.close, "primary");
  fill(dialog.body, fileLine(file), result, details, h("div", "actions", done));
  done.focus();
}

/** @param {Report} report */
function outcome({ error, summary, documents }) {
  const refusal = error && siteNotice(error);
  if (refusal) return refusal;

  const problem = sentence(error?.message ?? "");
  if (!summary) {
    const untouched = error?.outcome === "not_applied" && !documents;
    return notice(
      "bad",
      problem,
      untouched
        ? "Nothing was stored."
        : "A part of the file may be stored. If you import it again, documents without an _id are stored twice.",
    );
  }

  const { inserted, changed, kept, failed, uncertain, resume_skip: skip } = summary;
  const counts = Object.entries({ inserted, changed, kept, failed }).filter(
    ([name, count]) => count || name === "inserted",
  );
  const totals = `${counts.map(([name, count]) => `${number(count)} ${name}`).join(", ")}.`;
  if (!error)
    return notice(
      "good",
      `Imported ${counted(inserted + changed, "document")}`,
      counts.length > 1 && totals,
    );

  return notice("bad", problem, [
    totals,
    Boolean(skip) && ` To continue, import the file again with ${skip} as "Documents to skip".`,
    uncertain > 0 && ` Up to ${number(uncertain)} more may be stored already.`,
  ]);
}
