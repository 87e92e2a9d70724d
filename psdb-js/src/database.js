// The calls of one database, each as its route of the HTTP API.

import { documentsOf, follow } from "./feed.js";
import { isComputed } from "./field.js";
import { randomKey } from "./http.js";
import { bind, checked, isLambda } from "./lambda.js";
import { textField, textSearch, vectorSearch } from "./search.js";

/** @import { Connection } from "./connection.js" */
/** @import { CallOptions, ChangeOptions, Database, Lambda } from "./index.js" */
/** @import { QueryOptions, Results, SearchOptions, WriteOptions } from "./index.js" */
/** @import { Search } from "./search.js" */

const SEARCH_LIMIT = 10;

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

  /**
   * @param {string} route
   * @param {object | (() => Promise<object>)} body a function is called by each loop
   * @param {string} field
   * @param {CallOptions} options
   * @returns {Results<any>}
   */
  function results(route, body, field, { signal }) {
    // A pipeline can end with a write.
    const reads = route === "query";
    const request = { method: "POST", path: `${base}/${route}`, signal, reads, streams: true };
    return {
      async *[Symbol.asyncIterator]() {
        const sent = typeof body === "function" ? await body() : body;
        for await (const line of connection.stream({ ...request, body: sent })) {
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

  /** @type {Database<T>["listIndexes"]} */
  async function listIndexes({ signal } = {}) {
    const request = { method: "GET", path: `${base}/indexes`, signal, reads: true };
    return (await connection.call(request)).indexes;
  }

  /**
   * Returns the documents of a search, or objects with a document and its `parts`.
   * @param {() => Promise<Search>} prepare
   * @param {object} parameters
   * @param {SearchOptions} options
   * @param {("score" | "spans")[]} parts
   */
  function found(prepare, parameters, options, ...parts) {
    const { skip, limit = SEARCH_LIMIT, strict } = options;

    async function body() {
      const search = await prepare();
      const { query, document } = search;
      const fields = parts.map((part) => `, "${part}": ${search[part]}`).join("");
      const select = fields ? `lambda ${document}: {"document": ${document}${fields}}` : undefined;
      return { ...query, select, skip, limit, strict, skip_errors: options.skipErrors, parameters };
    }
    return results("query", body, parts.length ? "value" : "document", options);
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
      return results.map((/** @type {any} */ it) => it.inserted.id);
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
      const body = bind({
        filter: checked(filter),
        ...patchOf(patch),
        skip_errors: options?.skipErrors,
      });
      return (await write("POST update_many", body, options)).modified;
    },
    async deleteMany(filter, options) {
      const body = bind({ filter: checked(filter), skip_errors: options?.skipErrors });
      return (await write("POST delete_many", body, options)).deleted;
    },

    find: (filter, options = {}) => results("query", queryOf(filter, options), "document", options),
    select: (value, options = {}) =>
      results("query", queryOf(options.filter, options, value), "value", options),
    async count(filter, { signal, skipErrors } = {}) {
      const body = bind({ filter: checked(filter), skip_errors: skipErrors });
      const request = { method: "POST", path: `${base}/count`, body, signal, reads: true };
      return (await connection.call(request)).count;
    },
    pipeline: (steps, options = {}) =>
      results(
        "pipeline",
        bind({
          steps,
          strict: options.strict,
          skip_errors: options.skipErrors,
          pipelines: options.pipelines,
        }),
        "result",
        options,
      ),

    search(words, options = {}) {
      if (typeof words !== "string") throw new TypeError("the words of a search are one string");
      const { language, anyWord } = options;
      const { field, filter, parameters } = bind({
        field: options.field === undefined ? undefined : checkedField(options.field),
        filter: checked(options.filter),
      });

      async function prepare() {
        const isComplete = field !== undefined && language !== undefined;
        const indexes = isComplete ? [] : await listIndexes(options);
        return textSearch(textField(indexes, field, language), "_words", { anyWord, filter });
      }
      const form = found.bind(null, prepare, { ...parameters, _words: words }, options);
      return {
        ...form(),
        withScores: () => form("score"),
        withSpans: () => form("score", "spans"),
      };
    },
    nearest(given, vector, options = {}) {
      const isFloats = vector instanceof Float32Array || vector instanceof Float64Array;
      if (!isFloats && !Array.isArray(vector)) {
        throw new TypeError("a vector is an array of numbers, a Float32Array or a Float64Array");
      }
      const { field, filter, parameters } = bind({
        field: checkedField(given),
        filter: checked(options.filter),
      });
      const search = vectorSearch(field, "_vector", { ...options, filter });
      const values = { ...parameters, _vector: Array.from(vector) };
      const form = found.bind(null, async () => search, values, options);
      return { ...form(), withScores: () => form("score") };
    },

    async createIndex(given, options = {}) {
      const { fields, parameters } = bind({ fields: [given].flat().map(checkedField) });
      if (parameters) throw new TypeError("the lambda of an index cannot have a ${value}");
      const { name, unique, background, text, vector, signs } = options;
      const body = { index: { fields }, name, unique, background, text, vector, signs };
      return (await write("POST indexes", body, options)).index;
    },
    listIndexes,
    async dropIndex(name, options) {
      await write("DELETE indexes/-", undefined, options, { query: { name } });
    },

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

/**
 * Returns a path or a lambda. A text that PSDB would take for a lambda would run as code.
 * @param {string | Lambda} field
 */
function checkedField(field) {
  if (isLambda(field) || (typeof field === "string" && !isComputed(field))) return field;
  throw new TypeError("a field is a path such as made.country, or a lambda such as lambda`d: d.a`");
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
function queryOf(filter, { sort, descending, skip, limit, strict, skipErrors }, select) {
  const key = checked(sort) ?? "lambda d: d['_id']";
  const order = sort || descending ? { key, descending } : undefined;
  return bind({
    filter: checked(filter),
    select: checked(select),
    order,
    skip,
    limit,
    strict,
    skip_errors: skipErrors,
  });
}
