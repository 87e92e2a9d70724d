// Drives Chromium as a user does: by the roles and names that a screen reader gets.

import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import { chromium } from "playwright-core";
import { DEADLINE_MILLIS, PASSWORD, shell, stopPrograms } from "./programs.js";

/** A name of 127.0.0.1 that is no secure context. */
export const PLAIN_HOST = "console.test";

let browser;

async function launch() {
  return chromium.launch({
    executablePath: (await shell("command -v chromium || command -v chromium-browser")).trim(),
    args: [
      "--disable-gpu",
      "--disable-quic",
      "--disable-background-networking",
      "--disable-component-update",
      "--disable-sync",
      "--no-proxy-server",
      "--disable-lcd-text",
      "--font-render-hinting=none",
      `--host-resolver-rules=MAP ${PLAIN_HOST} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1`,
    ],
  });
}

export async function stopAll() {
  stopPrograms();
  await (await browser)?.close();
}

/** Runs `steps` in a new profile. Fails on a page error or a violation of the security policy. */
export async function withPage(steps, options = {}) {
  browser ??= launch();
  const context = await (
    await browser
  ).newContext({
    ignoreHTTPSErrors: true,
    viewport: { width: 1280, height: 800 },
    reducedMotion: "reduce",
    ...options,
  });
  context.setDefaultTimeout(DEADLINE_MILLIS);

  const faults = [];
  context.on("weberror", (event) => faults.push(event.error().stack));
  context.on("dialog", (dialog) => {
    if (dialog.type() !== "beforeunload") faults.push(`a script opened ${dialog.type()}`);
    dialog.accept();
  });
  await context.addInitScript(() =>
    addEventListener("securitypolicyviolation", (event) =>
      reportError(new Error(`violation of ${event.violatedDirective}`)),
    ),
  );

  const page = await context.newPage();
  try {
    await steps(user(page));
  } catch (cause) {
    const shown = await page.locator("body").innerText();
    throw new Error(
      `${faults.join("\n")}\nThe page shows: ${shown.replace(/\s+/g, " ").replace(/^(.{700}).+(.{700})$/, "$1 … $2")}`,
      { cause },
    );
  } finally {
    await context.close();
  }
  assert.deepEqual(faults, []);
}

function user(page) {
  // The page behind a modal dialog cannot be used.
  const front = page.locator("body, dialog[open]").last();
  const role = (kind, name) => front.getByRole(kind, { name, exact: true });
  const field = (label) => front.getByLabel(label, { exact: true });
  const sees = (words, within = page) =>
    within.getByText(words).filter({ visible: true }).first().waitFor();

  return {
    page,
    role,
    field,
    press: (name) => role("button", name).click(),
    follow: (name) => role("link", name).click(),
    sees,
    closed: () => page.locator("dialog").first().waitFor({ state: "detached" }),

    /** Opens a place with the credential of `server`. */
    async open(server, place = "") {
      if (server.link) await page.goto(server.link);
      else if (server.token)
        await page.addInitScript(
          (token) => sessionStorage.setItem("psdb.token", token),
          server.token,
        );
      await page.goto(`${server.origin}/#/${place}`);
    },

    /** Waits for texts. The page has to be short, without users' markup or invisible characters. */
    async showsAsText(...texts) {
      for (const text of texts) await sees(text);
      assert.equal(await page.locator("body :is(script, b, img[src=x])").count(), 0);
      const all = await page.locator("body").textContent();
      assert.ok(all.length < 10_000);
      assert.doesNotMatch(all.replaceAll("\n", ""), /[\p{Cc}\p{Cf}]/u);
    },

    async logIn(name, password = PASSWORD) {
      await field("User").fill(name);
      await field("Password").fill(password);
      await field("Password").press("Enter");
    },

    async enter(label, value) {
      await field(label).fill(value);
      await field(label).press("Enter");
    },

    async drop(name, content) {
      await page.locator("h1").waitFor();
      const dataTransfer = await page.evaluateHandle(
        ([name, base64]) => {
          const transfer = new DataTransfer();
          transfer.items.add(
            new File([Uint8Array.from(atob(base64), (it) => it.charCodeAt(0))], name),
          );
          return transfer;
        },
        [name, Buffer.from(content).toString("base64")],
      );
      await page.dispatchEvent("main", "dragover", { dataTransfer });
      await page.dispatchEvent(".drop-zone", "drop", { dataTransfer });
    },

    /** Presses Download, and returns the text of the file. */
    async download() {
      const [file] = await Promise.all([
        page.waitForEvent("download"),
        role("button", "Download").click(),
      ]);
      return text(await file.createReadStream());
    },
  };
}
