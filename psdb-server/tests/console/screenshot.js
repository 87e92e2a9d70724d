// Takes the picture of the manual of the console. scripts/screenshot-console runs it.

import { stopAll, withPage } from "./browser.js";
import { createDatabase, example } from "./client.js";
import { startConsole } from "./programs.js";

const FILES = ["airports.ndjson", "flights.csv", "quakes.ndjson", "films.ndjson"];

try {
  const server = await startConsole("dev");
  for (const file of FILES) await createDatabase(server, example(file), ...file.split("."));

  await withPage(
    async ({ page, open, field, sees }) => {
      const filter = 'd["year"] >= 1975 and "drama" in d["genres"]';
      await open(server, `db/films?${new URLSearchParams({ filter })}`);
      await sees("32 documents");
      await sees("Parasite");
      await field("Filter").focus();
      await page.screenshot({ path: process.argv[2] });
    },
    { viewport: { width: 1360, height: 624 } },
  );
} finally {
  await stopAll();
}
