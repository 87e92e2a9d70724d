// The console of `psdb console`, and what does not depend on the kind of server.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { stopAll, withPage } from "./browser.js";
import { createDatabase, numbered, request } from "./client.js";
import { everydayTests } from "./everyday.js";
import { start, startConsole } from "./programs.js";

const server = {};
before(async () => Object.assign(server, await startConsole()));
after(stopAll);

test("the secret leaves the URL, serves other tabs, and is needed", () =>
  withPage(async ({ page, field, sees, follow }) => {
    const response = await page.goto(server.origin);
    assert.match(
      response.headers()["content-security-policy"],
      /default-src 'none'.*trusted-types 'none'/,
    );
    await sees("Open the link that psdb console printed");
    assert.equal(await field("Password").count(), 0);

    const other = await page.context().newPage();
    await other.goto(server.link);
    await sees("Begin with a file", other);
    assert.equal(other.url(), `${server.origin}/#/`);
    await other.close();

    await follow("Cluster");
    await page.reload();
    await sees("1 master · 1 worker");
  }));

test("a violation of the security policy fails a test", () =>
  assert.rejects(
    withPage(async ({ page, open }) => {
      await open(server);
      await Promise.all([
        page.context().waitForEvent("weberror"),
        page.evaluate(() => document.body.setAttribute("style", "color: red")),
      ]);
    }),
    { name: "AssertionError", message: /violation of style-src/ },
  ));

everydayTests(server);

test("the console joins a directory that another process has open", () =>
  withPage(async ({ open, field, sees, press }) => {
    const owner = start("psdb", "--data-dir", "shared");
    owner.child.stdin.write(
      'create notes\nuse notes\ninsert {"_id": "a", "by": "the owner"}\nread a\n',
    );
    await owner.printed(/the owner/);

    await open(await startConsole("--data-dir", "shared"), "db/notes?new=1");
    await sees("the owner");
    await field("Document").fill('{"_id": "b", "by": "the browser"}');
    await press("Insert");
    await sees("Version 1");
    owner.child.stdin.write("read b\n");
    await owner.printed(/the browser/);
  }));

test("ids that mean something in a URL are edited and deleted like others", () =>
  withPage(async ({ open, sees, follow, press, closed }) => {
    const ids = [".", "..", "%2e%2e/+&é"];
    const database = await createDatabase(
      server,
      JSON.stringify([...ids, "stays"].map((_id) => ({ _id }))),
    );
    await open(server, `db/${database.name}`);
    for (const id of ids) {
      await follow(id);
      await press("Edit");
      await database.send("POST", "/update", { id, patch: { n: 1 } });
      await press("Save");
      await press("Replace theirs");
      await sees("Version 3");
      await press("Delete");
      await press("Delete");
      await closed();
    }
    assert.equal(await database.count(), 1);
  }));

test("an index whose name is dots is dropped like others", () =>
  withPage(async ({ open, sees, press }) => {
    const films = await createDatabase(server);
    await films.send("POST", "/indexes", { name: "..", index: { fields: ["year"] } });
    await open(server, `db/${films.name}/indexes`);
    await press("Drop ..");
    await press("Drop");
    await sees("No indexes yet");
  }));

test("the keyboard edits a document, whose draft survives Escape and a reload", () =>
  withPage(async ({ page, open, field, sees, press, closed }) => {
    const films = await createDatabase(server);
    await open(server, `db/${films.name}`);
    await sees("Alien");
    await page.keyboard.type("jjk\n");
    await sees("Version 1");
    await page.keyboard.type("eoops");
    await page.keyboard.press("Control+Enter");
    await sees("at line 2, column 3");
    await page.keyboard.press("Escape");
    await closed();

    await page.keyboard.press("Enter");
    await sees("your unsaved draft");
    await page.reload();
    assert.match(await field("Your version").inputValue(), /oops"_id": "alien"/);
    await press("Cancel");
    await press("Discard");
    await sees("Version 1");
  }));

test("a write whose answer is lost says so, and its retry is applied once", () =>
  withPage(async ({ page, open, sees, press }) => {
    const database = await createDatabase(server, "");
    await open(server, `db/${database.name}?new=1`);
    await page.route("**/documents", (route) => route.fetch().then(() => route.abort()), {
      times: 1,
    });
    await press("Insert");
    await sees("It is not known whether");
    assert.equal(await database.count(), 1);
    await press("Insert");
    await sees("Version 1");
    assert.equal(await database.count(), 1);
  }));

test("a write that fails after its dialog is closed is still reported", () =>
  withPage(async ({ page, open, sees, press, enter, closed }) => {
    const { name } = await createDatabase(server, "");
    await open(server);
    await page.route(`**/databases/${name}`, (route) => closed().then(() => route.continue()));
    await press("New database");
    await enter("Name", name);
    await page.keyboard.press("Escape");
    await sees("exists");
    await press("Dismiss");
  }));

test("a newer query aborts the one before", () =>
  withPage(async ({ page, open, sees, enter }) => {
    await open(server, `db/${(await createDatabase(server)).name}`);
    await sees("1–32");
    await page.route(
      "**/query",
      (route) => route.request().postData().includes("True") || route.continue(),
    );
    await enter("Filter", "True");
    const [aborted] = await Promise.all([
      page.waitForEvent("requestfailed"),
      enter("Filter", "d.year < 1950"),
    ]);
    assert.match(aborted.postData(), /True/);
    await sees("1–5");
  }));

test("thousands of fields and groups make small pages that fit a phone", () =>
  withPage(
    async ({ page, open, sees }) => {
      const wide = Object.fromEntries(Array.from({ length: 5000 }, (_, n) => [`field${n}`, n]));
      const { name } = await createDatabase(
        server,
        `${JSON.stringify({ _id: "a", ...wide })}\n${numbered(2000)}`,
      );
      await open(server);

      const views = {
        "": "leaves out 4,972 fields",
        "?doc=a": "4,701 more",
        "/chart?group=d.n": "The first 50 groups",
        "/plan?filter=d.n": "would help",
      };
      for (const [place, text] of Object.entries(views)) {
        await page.goto(`${server.origin}/#/db/${name}${place}`);
        await sees(text);
        assert.ok((await page.locator("*").count()) < 4000, place);
        assert.ok((await page.evaluate(() => document.documentElement.scrollWidth)) <= 400, place);
      }
    },
    { viewport: { width: 400, height: 800 }, colorScheme: "dark" },
  ));

test("a large file has a preview of its beginning, and is imported whole with its options", () =>
  withPage(async ({ page, open, role, sees, press, enter }) => {
    const database = await createDatabase(server, "");
    await open(server, `db/${database.name}`);
    const [chooser] = await Promise.all([page.waitForEvent("filechooser"), press("Import")]);
    await chooser.setFiles({
      name: "large.csv",
      mimeType: "text/csv",
      buffer: Buffer.from(`zip,text\n${`1234,${"x".repeat(4000)}\n`.repeat(300)}`),
    });
    await sees("A preview of the first 261 documents");
    await page.getByText("How to read the file").click();
    await enter("Types", "zip=text");
    await role("row", "zip text 261").waitFor();
    await press("Import");
    await sees("Imported 300 documents");
    await sees('"1234"');
  }));

test("a double click on a row opens its document, and a click beside that closes it", () =>
  withPage(async ({ page, open, role, sees, closed }) => {
    await open(server, `db/${(await createDatabase(server)).name}`);
    await role("link", "alien").click();
    await sees("Version 1");
    await page.mouse.down({ clickCount: 2 });
    await page.mouse.up({ clickCount: 2 });
    assert.ok(await role("button", "Edit").isVisible());
    await page.mouse.down();
    await closed();
  }));

test("the focus keeps its place in the results after a save and a sort", () =>
  withPage(async ({ page, open, role, field, sees, press }) => {
    const focused = (name) => role("link", name).and(page.locator(":focus")).waitFor();
    await open(server, `db/${(await createDatabase(server, numbered(3))).name}`);
    await role("link", "n00001").press("Enter");
    await press("Edit");
    await field("Your version").fill('{"_id": "n00001", "n": 77}');
    await press("Save");
    await sees("77", page.locator("table"));
    await page.keyboard.press("Escape");
    await focused("n00001");

    await role("link", "n").press("Enter");
    await focused("n ↑");
  }));

test("a filter in the style of MongoDB is refused", () =>
  withPage(async ({ open, sees }) => {
    const { name } = await createDatabase(server);
    for (const tab of ["", "/plan"]) {
      await open(server, `db/${name}${tab}?filter={"d":{"$gt":1}}`);
      await sees("a dict is no condition");
    }
  }));

test("an import has each option for reading, under the name that notes advise", () =>
  withPage(async ({ page, open, sees, enter, drop }) => {
    await open(server, `db/${(await createDatabase(server, "")).name}`);
    await drop("sizes.csv", 'id,size\n1,2\n2,"3\n3,4\n');
    await sees("--quote none");
    await page.getByText("How to read the file").click();

    const { paths } = JSON.parse(await request(server, "GET", "openapi.json"));
    const expected = paths["/v1/databases/{database}/import"].post.parameters
      .filter((it) => it.in === "query")
      .filter(({ name }) => !/^(dry_run|on_conflict|progress|stop_on_error|timeout)$/.test(name))
      .map(({ name }) => `--${name.replaceAll("_", "-")}`);
    assert.deepEqual(
      (await page.locator("details small").allTextContents()).sort(),
      expected.sort(),
    );

    await enter("Quote", "none");
    await sees("3 documents can be imported");
  }));

test("a database shows its present count at once, and a missing one offers no action", () =>
  withPage(async ({ page, open, role, sees, follow }) => {
    const database = await createDatabase(server, numbered(2));
    // No poll may help.
    await page.clock.install({ time: 0 });
    await page.clock.pauseAt(3_600_000);
    await open(server, "db/missing");
    await sees("There is no database missing");
    assert.equal(await role("button", "Import").count(), 0);

    await database.send("POST", "/documents", {});
    await follow(`${database.name} 2`);
    await sees("3 documents");
  }));

test("a phone shows a field beside a generated id, and the button of an index", () =>
  withPage(
    async ({ open, role, follow }) => {
      async function inSight(element) {
        const { x, width } = await element.boundingBox();
        assert.ok(x + width <= 400);
      }
      const database = await createDatabase(server, '{"title_of_the_film": "Seven Samurai"}');
      await database.send("POST", "/indexes", { index: { fields: ["title_of_the_film"] } });
      await open(server, `db/${database.name}`);
      await inSight(role("cell", "Seven Samurai"));
      await follow("Indexes");
      await inSight(role("button", /^Drop/));
    },
    { viewport: { width: 400, height: 800 } },
  ));
