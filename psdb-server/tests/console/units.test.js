// The modules that need no browser: JSON, completion and rates.

import assert from "node:assert/strict";
import { cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { ROOT, scratch } from "./programs.js";

// Node.js needs a package.json beside modules, and the served directory has none.
cpSync(join(ROOT, "psdb-server/console"), scratch, { recursive: true });
writeFileSync(join(scratch, "package.json"), '{"type": "module"}');
const { JsonError, parse, preview, print, printWithin } = await import(join(scratch, "json.js"));
const { complete } = await import(join(scratch, "completion.js"));
const { between, quantile } = await import(join(scratch, "rates.js"));

test("JSON keeps its digits, its order and its keys", () => {
  const text = String.raw`{"2":18446744073709551615,"1":[1.0,-0.0,1e300],"__proto__":{"\u202e":"\udb40\udc01😀"}}`;
  assert.equal(print(parse(text)).replace(/\s/g, ""), text);
  assert.throws(() => parse('{"a": 1,\n "a": 2}'), /Repeated key at line 2, column 2/);
  assert.throws(() => parse("[".repeat(100_000)), JsonError);
  assert.ok(preview(parse(JSON.stringify([{ a: "\n".repeat(1e6) }, 1])), 60).length < 200);
});

test("a value with many lines is printed with fewer levels, and stays the same", () => {
  const value = parse('{"a": [{"b": 1.0, "c": [1, 2]}, {"b": {}}]}');
  assert.equal(printWithin(value, 100), print(value));
  assert.equal(
    printWithin(value, 6),
    '{\n  "a": [\n    {"b": 1.0, "c": [1, 2]},\n    {"b": {}}\n  ]\n}',
  );
  assert.equal(print(parse(printWithin(value, 1))), print(value));
});

test("after any change of one character, the reader agrees with JSON.parse", () => {
  const valid = String.raw`{"a": [-1.5e3, 0, true, null, {}], "b\"\\": "\u00e9\n", "c": []}`;
  for (let position = 0; position <= valid.length; position++) {
    for (const replacement of ["", ...'"\\{}[],:0-.e \n\0']) {
      const text = valid.slice(0, position) + replacement + valid.slice(position + 1);
      let expected;
      try {
        expected = JSON.parse(text);
      } catch {
        assert.throws(() => parse(text), JsonError, text);
        continue;
      }
      assert.deepEqual(JSON.parse(print(parse(text))), expected, text);
    }
  }
});

test("a completion writes valid Python, and keeps the text around it", () => {
  const fields = [["items"], ["made"], ["made", "country"], ['q"\\\u{e0001}']].map((path) => ({
    path,
    types: ["string"],
    examples: ["Japan"],
  }));
  const cases = {
    "d.it|": 'd["items"]',
    "lambda film: cou|": 'lambda film: film["made"]["country"]',
    "d['made']['c|'] > 1": `d['made']["country"] > 1`,
    'd["it| and d["made"]': 'd["items"] and d["made"]',
    'd.get("ma|", 0)': 'd.get("made", 0)',
    "d.q|": String.raw`d["q\"\\\U000e0001"]`,
    "d.made.country.sta|": "d.made.country.startswith(",
    'd.made.country == "J|': 'd.made.country == "Japan"',
    "math.sq|": "math.sqrt(",
    '"it|': undefined,
    "1.|": undefined,
  };

  for (const [typed, expected] of Object.entries(cases)) {
    const text = typed.replace("|", "");
    const [first] = complete(text, typed.indexOf("|"), fields);
    assert.equal(
      first && text.slice(0, first.from) + first.insert + text.slice(first.to),
      expected,
      typed,
    );
  }
});

test("rates and quantiles come from differences, also over a restart", () => {
  const limits = [100, 1000];
  const reading = (uptime_millis, reads) => ({
    bucket_micros: limits,
    workers: [{ name: "w1", uptime_millis, reads }],
  });
  const before = reading(9000, [500, 0, 0]);

  const interval = between(before, reading(11_000, [510, 88, 2]), "reads");
  assert.equal(interval.perSecond, 50);
  assert.equal(quantile([interval], limits, 0.5), 1000);
  assert.equal(quantile([interval], limits, 0.99), Infinity);
  assert.equal(between(before, reading(500, [3, 0, 0]), "reads").perSecond, 6);
  assert.equal(quantile([between(before, before, "reads")], limits, 0.5), undefined);
});
