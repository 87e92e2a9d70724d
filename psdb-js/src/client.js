// The calls that concern no single database.

import { Connection } from "./connection.js";
import { database, databasePath } from "./database.js";
import { randomKey } from "./http.js";
import { bind } from "./lambda.js";

/** @import { Client, WriteOptions } from "./index.js" */

/** @type {typeof import("./index.js").connect} */
export function connect(url, options = {}) {
  const page = globalThis.location?.href;
  const urls = [url].flat().map((it) => new URL(it, page).href.replace(/\/$/, ""));
  if (!urls.length || !urls.every((it) => /^https?:/.test(it))) {
    throw new TypeError(`'${url}' is not a URL such as http://localhost:50050`);
  }
  const connection = new Connection(urls, options);

  /** @type {Client["request"]} */
  const request = (method, path, body, { key, signal } = {}) =>
    connection.call({ method, path, body, key, signal, reads: method === "GET" });

  /** @type {(method: string, path: string, body?: object, given?: WriteOptions) => Promise<any>} */
  const write = (method, path, body, { key = randomKey(), signal } = {}) =>
    request(method, path, body, { key, signal });

  return {
    request,
    database: (name) => database(connection, name),
    async create(name, given = {}) {
      const indexes = given.index?.map((it) => ({ fields: [it].flat() }));
      await write("PUT", databasePath(name), { indexes }, given).catch((error) => {
        if (!given.existOk || error?.reason !== "DATABASE_EXISTS") throw error;
      });
      return database(connection, name);
    },
    async drop(name, given) {
      await write("DELETE", databasePath(name), undefined, given);
    },
    async transaction(steps, given) {
      // Each step has parameters of its own.
      const bound = steps.map((step) =>
        Object.fromEntries(Object.entries(step).map(([kind, fields]) => [kind, bind(fields)])),
      );
      const call = { method: "POST", path: "v1/transaction", body: { steps: bound } };
      // One that only reads needs no key, so its retry has results.
      const reads = steps.every((step) => "get" in step || "require" in step);
      const key = reads ? undefined : (given?.key ?? randomKey());
      try {
        return (await connection.call({ ...call, reads, key, signal: given?.signal })).results;
      } catch (error) {
        if (/** @type {any} */ (error)?.reason === "TRANSACTION_APPLIED") return null;
        throw error;
      }
    },
    async login(user, password, { signal } = {}) {
      const login = { method: "POST", path: "v1/login", body: { user, password }, reads: true };
      const { token } = await connection.call({ ...login, signal });
      return connect(urls, { ...options, token });
    },
  };
}
