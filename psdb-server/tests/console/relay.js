// A proxy in front of a test's server, which shows the open feeds and can interrupt them.

import { EventEmitter, once } from "node:events";
import http from "node:http";
import { pipeline } from "node:stream";
import { DEADLINE_MILLIS } from "./programs.js";

/** Starts a relay that ends with the test of `context`. */
export async function startRelay(context, { origin }) {
  const events = new EventEmitter();
  const feeds = new Set();
  const requests = [];
  let interruption;

  const listener = http.createServer(async (request, response) => {
    const { url, method, headers } = request;
    requests.push({ url, headers });
    if (url.includes("/changes")) {
      feeds.add(response);
      response.on("close", () => {
        feeds.delete(response);
        events.emit("close");
      });
      await interruption;
    }

    const onward = http.request(origin + url, { method, headers, agent: false }, (answer) => {
      // The page may have given up its request meanwhile, and then `pipeline` would throw.
      if (response.destroyed) answer.destroy();
      else pipeline(answer, response.writeHead(answer.statusCode, answer.headers), () => {});
    });
    request.pipe(onward).on("error", () => response.destroy());
  });
  await once(listener.listen(0, "127.0.0.1"), "listening");
  context.after(() => listener.close().closeAllConnections());

  return {
    origin: `http://127.0.0.1:${listener.address().port}`,
    requests: (route) => requests.filter(({ url }) => url.includes(route)),

    /** Cuts the open feeds, and delays new ones until `action` is done. */
    interrupt(action) {
      feeds.forEach((response) => response.destroy());
      interruption = action();
      return interruption;
    },

    async feedsEnded() {
      const signal = AbortSignal.timeout(DEADLINE_MILLIS);
      while (feeds.size) await once(events, "close", { signal });
    },
  };
}
