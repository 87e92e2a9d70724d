// The calls of one database, each as its route of the HTTP API.

import { documentsOf, follow } from "./feed.js";
import { PsdbError, randomKey } from "./http.js";
import { bind, checked, isLambda } from "./lambda.js";

/** @import { Connection } from "./connection.js" */
/** @import { CallOptions, ChangeOptions, Database, Lambda } from "./index.js" */
/** @import { QueryOptions, Results, WriteOptions } from "./index.js" */

/** @param {string} name */
export function databasePath(name) {
  // Clients remove `.` and `..` from a path, which would then be another route.
  if (!/^[\w-]+$/.test(name)) throw new TypeError(`'${name}' is not the name of a database`);
  return `v1/databases/${name}`;
}

/**
 * @template T
 * @param {Connection} connection
 * @param {string} name
 * @returns {Database<T>}
 */
export function database(connection, name) {
  const base = databasePath(name);

  /** @type {(line: string, body?: object, options?: WriteOptions, more?: object) => Promise<any>} */
  function write(line, body, { key = randomKey(), signal } = {}, more = {}) {
    const [method, route] = line.split(" ");
    const isQuick = /^(documents|update$)/.test(route);
    const request = { method, path: `${base}/${route}`, body, key, signal, isQuick };
    return connection.call({ ...request, ...more });
  }

  /** @type {(route: string, body: object, field: string, options: CallOptions) => Results<any>} */
  function results(route, body, field, { signal }) {
    // A pipeline can end with a write.
    const reads = route === "query";
    const request = {
      method: "POST",
      path: `${base}/${route}`,
      body,
      signal,
      reads,
      streams: true,
    };
    return {
      async *[Symbol.asyncIterator]() {
        for await (const line of connection.stream(request)) {
          if (line.ok) connection.warned(line);
          else yield line[field];
        }
      },
      async toArray() {
        const all = [];
        for await (const result of this) all.push(result);
        return all;
      },
    };
  }

  return {
    name,
    insert: async (document, options) => (await write("POST documents", document, options)).id,
    async insertMany(documents, options) {
      const answer = await write("POST insert_many", { documents, atomic: true }, options);
      return answer.results.map((/** @type {any} */ it) => it.inserted.id);
    },
    async insertEach(documents, options) {
      const { results } = await write("POST insert_many", { documents }, options);
      return results.map((/** @type {any} */ it) => it.inserted?.id ?? new PsdbError(it.error));
    },
    async get(id, { signal } = {}) {
      const request = { method: "GET", path: `${base}/${documentRoute(id)}`, signal, reads: true };
      return connection.call({ ...request, isQuick: true }).catch((error) => {
        if (error?.reason === "DOCUMENT_NOT_FOUND") return null;
        throw error;
      });
    },
    async update(id, patch, options = {}) {
      const { upsert, unset } = options;
      const fields = { id, ...patchOf(patch), upsert, unset, ...conditionOf(options) };
      return (await write("POST update", bind({ ...fields, returned: "new" }), options)).document;
    },
    async replace(id, document, options = {}) {
      const query = { returned: "new", upsert: options.upsert ?? false, ...conditionOf(options) };
      return (await write(`PUT ${documentRoute(id)}`, document, options, { query })).document;
    },
    async delete(id, options = {}) {
      const query = conditionOf(options);
      await write(`DELETE ${documentRoute(id)}`, undefined, options, { query });
    },
    async updateMany(filter, patch, options) {
      const body = bind({ filter: checked(filter), ...patchOf(patch) });
      return (await write("POST update_many", body, options)).modified;
    },
    async deleteMany(filter, options) {
      return (await write("POST delete_many", bind({ filter: checked(filter) }), options)).deleted;
    },

    find: (filter, options = {}) => results("query", queryOf(filter, options), "document", options),
    select: (value, options = {}) =>
      results("query", queryOf(options.filter, options, value), "value", options),
    async count(filter, { signal } = {}) {
      const body = bind({ filter: checked(filter) });
      const request = { method: "POST", path: `${base}/count`, body, signal, reads: true };
      return (await connection.call(request)).count;
    },
    pipeline: (steps, options = {}) =>
      results(
        "pipeline",
        bind({ steps, strict: options.strict, pipelines: options.pipelines }),
        "result",
        options,
      ),

    async enableFeed(options = {}) {
      await write("PUT feed", { max_age_millis: options.maxAgeMillis }, options);
    },
    changes: (options = {}) => follow(connection, `${base}/changes`, options),
    live: (filter, options) =>
      documentsOf(follow(connection, `${base}/changes`, { ...options, filter, live: true })),
  };
}

/**
 * Clients and proxies resolve dots and slashes in a path, also encoded ones.
 * @param {string} id
 */
function documentRoute(id) {
  if (typeof id !== "string") throw new TypeError(`an id is a string, and not ${typeof id}`);
  return `documents/${/^[.-]*$|[/\\\0]/.test(id) ? "-?id=" : ""}${encodeURIComponent(id)}`;
}

/** @param {object} patch */
function patchOf(patch) {
  return isLambda(patch) ? { patch_lambda: patch } : { patch };
}

/** @param {ChangeOptions} options */
function conditionOf(options) {
  if (options.ifUnchanged === undefined) return {};
  const { _version, _created_at } = options.ifUnchanged ?? {};
  if (!_version || !_created_at) throw new TypeError("ifUnchanged needs a document that was read");
  return { if_version: _version, if_created_at: _created_at };
}

/**
 * @param {Lambda | undefined} filter
 * @param {QueryOptions} options
 * @param {Lambda} [select]
 */
function queryOf(filter, { sort, descending, skip, limit, strict }, select) {
  const key = checked(sort) ?? "lambda d: d['_id']";
  const order = sort || descending ? { key, descending } : undefined;
  return bind({ filter: checked(filter), select: checked(select), order, skip, limit, strict });
}
