// The links of charts, pipelines, and their curl commands.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { PLAIN_HOST, stopAll, withPage } from "./browser.js";
import { createDatabase } from "./client.js";
import { shell, startConsole, startDevServer } from "./programs.js";

const server = {};
before(async () => Object.assign(server, await startConsole()));
after(stopAll);

const address = (params) => new URLSearchParams(params);

/** Presses the button, and returns what a paste inserts. */
async function copiedCommand({ page, press, follow, field, sees }) {
  await press("Copy as curl");
  await sees("Copied");
  await follow("Plan");
  await field("Filter").fill("");
  await page.keyboard.press("Control+v");
  return field("Filter").inputValue();
}

test("the link of each bar finds as many documents as the bar counts", () =>
  withPage(async ({ page, open }) => {
    const database = await createDatabase(
      server,
      String.raw`{"a": "JP", "b": true, "t": "2024-05-01T10:00+01:00", "tags": ["drama", null]}
      {"a": "JP", "b": 1, "t": "2024-05-01T09:00Z", "tags": "melodrama"}
      {"a": null, "b": 18446744073709551615, "t": "2024-05-02T00:00:00.5Z", "tags": [[1], {"x": 1}]}
      {"a": "'\"\\\n\u202e😀", "b": 0.1, "t": "2024-05-03T00:00-05:00", "tags": {"drama": 1}}
      {"a": [1, {"x": []}], "b": -1e300, "t": "2024-05-03T00:00-05:00", "tags": null}`,
    );
    const time = "datetime.fromisoformat(d.t)";
    const groups = [
      ...[
        "d.a",
        "d.b",
        "d.t",
        'd.get("none")',
        "d.none",
        "(d.a, d.b)",
        "d.b * 4",
        "lambda x: (x.a,) # one",
      ],
      ...[time, `${time}.date()`, `{"k": [(${time}, 1)]}`, `${time} - ${time}.replace(day=9)`],
    ];
    const lists = ["d.tags", "d.tags or []", "[(d.a, 1)]", `[${time}]`, "(d.b * 4,)"];

    await open(server);
    for (const group of [...groups, ...lists]) {
      const each = lists.includes(group) ? "1" : "";
      await page.evaluate(
        (hash) => {
          document.querySelector(".chart")?.remove();
          location.hash = hash;
        },
        `#/db/${database.name}/chart?${address({ group, each, skip_errors: "1" })}`,
      );
      await page.locator(".chart").waitFor();
      const bars = await page
        .locator(".chart li a")
        .evaluateAll((all) => all.map((it) => [it.hash, Number(it.lastChild.textContent)]));
      for (const [link, count] of bars) {
        const filter = `lambda d: ${address(link.split("?")[1]).get("filter")}`;
        const answer = JSON.parse(await database.send("POST", "/count", { filter }));
        assert.equal(answer.count, count, filter);
      }
    }
  }));

test("a pipeline is built of steps, has errors at their step, and is in the address", () =>
  withPage(async ({ page, open, role, field, sees, press, enter }) => {
    await open(server, `db/${(await createDatabase(server)).name}/pipeline`);
    await sees("32 results");
    await press("Add Sort");
    await field("Descending").check();
    await enter("By", "count");
    await field("By").and(page.locator("[aria-invalid]")).waitFor();
    await field("By").fill('d["count"]');
    await press("Add Group");
    await role("group", "Step 2: Group").getByLabel("Move up").click();
    await press("Run");
    await sees('Step 1: Fill in "Key"');
    await enter("Key", 'd["director"]');
    await page.reload();
    await page.locator("tbody tr:first-child", { hasText: "Akira Kurosawa4" }).waitFor();

    await field("Aggregate").selectOption("sum");
    await field("As").last().fill("count");
    await field("Key").fill('d["released"]');
    await enter("Of", 'd["minuts"]');
    await sees("has the field 'minuts'");
    await enter("Of", 'd["title"]');
    await role("link", "Skip errors").click();
    await sees(/Skipped \d+ documents/);

    await page.goto(page.url().replace(/.{9}&skip_errors=1$/, ""));
    await sees("The address has no valid pipeline");
  }));

test("each kind of step runs from an address, and only a click writes", () =>
  withPage(async ({ page, open, role, sees, press }) => {
    const films = await createDatabase(server);
    const target = await createDatabase(server, "");
    const aggregates = [
      { function: "percentile", percent: "50", value: "d.same.year" },
      { function: "top", count: "1", by: "d.year", descending: true, shown: "d.title" },
    ];
    const into = { kind: "into", database: target.name };
    const steps = [
      { kind: "where", value: 'd.director == "Akira Kurosawa"' },
      { kind: "sample", count: "9", seed: "0" },
      { kind: "join", database: films.name, value: "d._id", name: "same", left: true },
      { kind: "set", name: "list", value: "[1, 2, 3]" },
      { kind: "unnest", value: "d.list", name: "n" },
      { kind: "group", keys: [{ value: "d.n" }], aggregates },
      { kind: "skip", count: "1" },
      { kind: "limit", count: "1" },
      { kind: "select", value: '{"_id": "x", **d}' },
    ];
    const place = (steps) =>
      `db/${films.name}/pipeline?${address({ steps: JSON.stringify(steps) })}`;
    const bodies = [];
    page.on("request", (it) => bodies.push(it.postData()));

    await open(server, place([into, ...steps]));
    await sees("Into has to be the last step");
    await open(server, place([...steps, into]));
    await role("columnheader", "percentile_year").waitFor();
    await Promise.all([page.waitForResponse("**/pipeline"), press("Run")]);
    await press("Insert the results…");
    assert.doesNotMatch(bodies.join(), /insert_into/);

    await press("Insert");
    await sees(`Inserted 1 document into ${target.name}`);
    assert.equal((await target.read("x")).n, 2);
  }));

test("the results that are inserted are those of the pipeline on the screen", () =>
  withPage(async ({ open, role, field, sees, press }) => {
    const source = await createDatabase(server, '{"_id": "a"}');
    const [first, second] = [await createDatabase(server, ""), await createDatabase(server, "")];
    const steps = [
      { kind: "select", value: '{"_id": "x", "n": 1}' },
      { kind: "into", database: first.name },
    ];
    await open(server, `db/${source.name}/pipeline?${address({ steps: JSON.stringify(steps) })}`);
    await sees("1 result");

    await field("Value").fill('{"_id": "x", "n": 2}');
    await role("textbox", "Database").fill(second.name);
    await press("Insert the results…");
    await sees("Insert the results?");
    await press("Insert");
    await sees(`Inserted 1 document into ${second.name}`);
    assert.equal((await second.read("x")).n, 2);
    assert.equal(JSON.parse(await first.send("POST", "/count", {})).count, 0);
  }));

test("a chart shows all digits of its numbers", () =>
  withPage(async ({ page, open }) => {
    const numbers = ["18446744073709551615", "3765966.25", "0.00012345678", "-1234.5"];
    const lines = numbers.map((n, key) => `{"key": ${key}, "n": ${n}}`);
    const { name } = await createDatabase(server, lines.join("\n"));
    const chart = { group: "d.key", measure: "max", of: "d.n", order: "key" };
    await open(server, `db/${name}/chart?${address(chart)}`);
    await page.locator(".chart").waitFor();
    assert.deepEqual(await page.locator(".chart .numeric").allTextContents(), [
      "18,446,744,073,709,551,615",
      "3,765,966.25",
      "0.00012345678",
      "-1,234.5",
    ]);
  }));

test("a window is built in the form, beside a union and a test for matches", () =>
  withPage(async ({ page, open, field, sees, press, enter }) => {
    const { name } = await createDatabase(server);
    const steps = [
      { kind: "exists", database: name, value: "d.title", none: true },
      { kind: "union", database: name },
      { kind: "select", value: '{"year": d.year}' },
    ];
    await open(server, `db/${name}/pipeline?${address({ steps: JSON.stringify(steps) })}`);
    await sees("64 results");

    await press("Add Window");
    await press("Remove the partition key");
    await field("By").first().fill("d.year");
    await enter("As", "position");
    await page.reload();
    await page.locator("tbody tr:last-child", { hasText: "201964" }).waitFor();

    await field("Function").selectOption("count");
    await field("Over").selectOption("moving");
    await enter("Before", "6");
    await page.locator("tbody tr:last-child", { hasText: "20197" }).waitFor();
  }));

test("a curl command has no secret, and passes any text on as text", () =>
  withPage(async (user) => {
    const text = "it's $(echo a) `echo b` !! \\ \" \n\u001b\u202e é";
    const { name } = await createDatabase(server, JSON.stringify({ _id: "found", text }));
    const filter = `d.text == ${JSON.stringify(text)}`;
    const places = [
      `?${address({ filter })}`,
      `/chart?${address({ filter, group: "d._id" })}`,
      `/pipeline?${address({ steps: JSON.stringify([{ kind: "where", value: filter }]) })}`,
    ];

    for (const place of places) {
      await user.open(server, `db/${name}${place}`);
      await user.sees(/^found$/);
      const command = await copiedCommand(user);
      assert.ok(!command.includes(server.token));
      assert.doesNotMatch(command.replaceAll("\\\n", ""), /[\p{Cc}\p{Cf}]/u);
      assert.match(await shell(`PSDB_TOKEN=${server.token}\n${command}`), /"found"/);
    }
  }));

test("a page without TLS copies too, and without users names no token", () =>
  withPage(async (user) => {
    const small = ["--masters", "1", "--workers", "1", "--replicas", "1", "--shards", "1"];
    const plain = await startDevServer(...small, "--http-hosts", PLAIN_HOST);
    const { name } = await createDatabase(plain, "");
    await user.open({ origin: plain.origin.replace("127.0.0.1", PLAIN_HOST) }, `db/${name}`);
    assert.equal(await user.page.evaluate(() => "clipboard" in navigator), false);
    assert.match(await copiedCommand(user), /^curl 'http:\/\/console\.test[^$]*$/);
  }));
