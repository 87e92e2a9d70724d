/** Returns a client of the node or the proxy at `url`. With several, it changes after a failure. */
export function connect(url: string | readonly string[], options?: ConnectOptions): Client;

/**
 * Makes a lambda of PSDB: lambda`d: d.year < ${year}`.
 *
 * Each `${value}` travels as a parameter, so a text never becomes code. A `Date` is a `datetime`,
 * and another lambda can be called: lambda`d: ${isOld}(d) and d.title`.
 */
export function lambda(code: TemplateStringsArray, ...values: unknown[]): Lambda;

/**
 * Cuts a text into the parts that match and those between them. `spans` count code points, as PSDB
 * does, so `text.slice` would be wrong after an emoji. The pieces are plain text, and none is empty.
 */
export function highlight(text: string, spans: readonly Span[]): Piece[];

/** The start of a match and the position after it, in code points. */
export type Span = readonly [start: number, end: number];

export interface Piece {
  text: string;
  isMatch: boolean;
}

export interface Lambda {
  readonly code: readonly string[];
  readonly values: readonly unknown[];
}

export interface ConnectOptions {
  /** A token of a user, or a function that returns the present one. */
  token?: string | (() => string | undefined);
  /** How long a request and its retries may take: 30 s. A stream has this time for each batch. */
  timeoutMillis?: number;
  /** Gets the reports of `skipErrors`, and the notes of writes: `console.warn`. */
  onWarning?: (text: string) => void;
}

/** The `error` of an answer. Some reasons have further fields, such as `index` or `condition`. */
export interface Failure {
  message: string;
  code?: string;
  reason?: string;
  outcome?: "not_applied" | "unknown";
  retryable?: boolean;
  field?: string;
  column?: number;
  [detail: string]: unknown;
}

export class PsdbError extends Error {
  constructor(failure: Failure, status?: number);
  /** What has happened, such as `DOCUMENT_EXISTS`. `NO_ANSWER` if no node has said it. */
  readonly reason: string;
  /** Its class as gRPC names it, such as `ALREADY_EXISTS`. */
  readonly code: string;
  /** Whether a write may have been applied. */
  readonly outcome: "not_applied" | "unknown";
  readonly retryable: boolean;
  /** The field of the request that is wrong, and the place in its lambda, from 1. */
  readonly field?: string;
  readonly column?: number;
  /** The status of HTTP, or 0. */
  readonly status: number;
  readonly details: Failure;
  /** With the reason `DOCUMENTS_FAILED`, the id or the error of each document of `insertEach`. */
  readonly results?: readonly (string | PsdbError)[];
}

/** The fields that PSDB sets. */
export interface Metadata {
  _id: string;
  _version: number;
  _created_at: string;
  _updated_at: string;
}

export type Stored<T> = T & Metadata;
export type New<T> = T & { _id?: string };

export interface CallOptions {
  /** Ends the call with the reason of the signal. A write may still be applied. */
  signal?: AbortSignal;
}

export interface WriteOptions extends CallOptions {
  /** The idempotency key, for a write that another process may repeat. It is random otherwise. */
  key?: string;
}

export interface ChangeOptions extends WriteOptions {
  /** Fails with `VERSION_CONFLICT` unless the document is still this one, as it was read. */
  ifUnchanged?: Pick<Metadata, "_version" | "_created_at">;
}

export interface UpdateOptions extends ChangeOptions {
  /** Inserts the document if it is missing. */
  upsert?: boolean;
}

export interface SkipOption {
  /** Leaves out the documents on which a lambda raises, with a warning. Otherwise the call fails. */
  skipErrors?: boolean;
}

export interface QueryOptions extends CallOptions, SkipOption {
  sort?: Lambda;
  descending?: boolean;
  skip?: number;
  limit?: number;
  /** Evaluates the lambdas as Python does: a missing field raises, instead of being unknown. */
  strict?: boolean;
}

/** Each loop runs the query. Its results are read as the loop takes them. */
export interface Results<R> extends AsyncIterable<R> {
  toArray(): Promise<R[]>;
}

/**
 * A path such as `made.country`, or a lambda that computes the value. A name with a dot, or with a
 * quote at its start, is written as a string of JSON: `JSON.stringify(name)` is right for any name.
 */
export type Field = string | Lambda;

export interface SearchOptions extends Pick<
  QueryOptions,
  "signal" | "skip" | "strict" | "skipErrors"
> {
  /** A further condition. It applies before the limit. */
  filter?: Lambda;
  /** 10 by default. */
  limit?: number;
}

export interface TextOptions extends SearchOptions {
  /**
   * By default that of the only text index, or the whole document if there is none. With several
   * text indexes, a search without it fails with `INVALID_REQUEST`.
   */
  field?: Field;
  /** For stemming, such as "english". By default that of the text index on the field, or "none". */
  language?: string;
  /** One of the words is enough. Otherwise a document needs all. */
  anyWord?: boolean;
}

export type Metric = "cosine" | "dot" | "distance";

export interface NearestOptions extends SearchOptions {
  /** "cosine" by default. */
  metric?: Metric;
  /** Makes the result approximate: an index of signs chooses this many documents to be ranked. */
  candidates?: number;
}

export interface Scored<T> {
  document: Stored<T>;
  /** BM25, or the value of the metric. */
  score: number;
}

/** The documents of a search, the best first. */
export interface SearchResults<T> extends Results<Stored<T>> {
  withScores(): Results<Scored<T>>;
}

export interface TextResults<T> extends SearchResults<T> {
  /** Adds the places of the words, for `highlight`. There are none unless the field is a string. */
  withSpans(): Results<Scored<T> & { spans: Span[] }>;
}

/** A search index has one of these, and one field. It is not unique. */
export interface SearchKind {
  /** A text index with the stemming of this language: "english", "en", or "none". */
  text?: string;
  /** An index for the exact search among vectors with this many dimensions. */
  vector?: number;
  /** The same for the approximate search, with `candidates`. */
  signs?: number;
}

export interface IndexOptions extends WriteOptions, SearchKind {
  /** By default the fields, or `FIELD:text`, `FIELD:vector` or `FIELD:signs`. */
  name?: string;
  unique?: boolean;
  /** Returns before the index is built. Use it if that can take longer than `timeoutMillis`. */
  background?: boolean;
}

export interface Index extends SearchKind {
  name: string;
  /** Paths, or the texts of lambdas. */
  fields: string[];
  state: "building" | "ready";
  entries: number;
  /** How many documents do not fit a search index, such as vectors of another length. */
  unindexed: number;
  /** The progress of its build. */
  documents_done: number;
  documents: number;
  unique: boolean;
  only_if?: string;
  waits_for_space?: string;
}

export interface FeedOptions extends CallOptions {
  filter?: Lambda;
  /** Starts after the batch with this token. */
  after?: string;
  /** Starts at this time. */
  since?: Date;
  /** Starts with the documents that exist. */
  snapshot?: boolean;
  strict?: boolean;
  skipErrors?: boolean;
}

export interface FeedEvent<T> {
  kind: "insert" | "update" | "delete" | "expire" | "clear" | "snapshot" | "ready";
  id: string;
  before: Stored<T> | null;
  after: Stored<T> | null;
  time: string;
  change: string;
}

/** The events of one write or one transaction, or a part of a snapshot. */
export interface FeedBatch<T> {
  events: FeedEvent<T>[];
  /** The place after this batch. It is empty until a snapshot is complete. */
  token: string;
  /** A snapshot follows: drop the documents that you have. */
  begins_snapshot: boolean;
}

/** The documents of one database. `T` is their type as JSON has it; nothing checks it at run time. */
export interface Database<T> {
  readonly name: string;
  /** Returns the `_id`. */
  insert(document: New<T>, options?: WriteOptions): Promise<string>;
  /** Inserts all documents or none, and returns their ids. */
  insertMany(documents: readonly New<T>[], options?: WriteOptions): Promise<string[]>;
  /**
   * Inserts each document by itself, and returns their ids. If some fail, the others are stored, and
   * it throws an error that has the `results`.
   */
  insertEach(documents: readonly New<T>[], options?: WriteOptions): Promise<string[]>;
  get(id: string, options?: CallOptions): Promise<Stored<T> | null>;
  /** Sets fields, or those that a lambda computes from the document. Returns the new document. */
  update(
    id: string,
    patch: Partial<T> | Lambda,
    options?: UpdateOptions & { unset?: readonly string[] },
  ): Promise<Stored<T>>;
  /** A document that was read replaces only the version that it was read from. */
  replace(id: string, document: New<T>, options?: UpdateOptions): Promise<Stored<T>>;
  delete(id: string, options?: ChangeOptions): Promise<void>;
  /** Returns how many documents it has changed. It is not atomic. */
  updateMany(
    filter: Lambda,
    patch: Partial<T> | Lambda,
    options?: WriteOptions & SkipOption,
  ): Promise<number>;
  deleteMany(filter: Lambda, options?: WriteOptions & SkipOption): Promise<number>;

  find(filter?: Lambda, options?: QueryOptions): Results<Stored<T>>;
  /** The values that a lambda computes from the documents. */
  select<V = unknown>(value: Lambda, options?: QueryOptions & { filter?: Lambda }): Results<V>;
  count(filter?: Lambda, options?: CallOptions & SkipOption): Promise<number>;
  /** Runs steps in the form of the HTTP API, with a `Lambda` in place of each text of one. */
  pipeline<V = unknown>(
    steps: readonly object[],
    options?: CallOptions & SkipOption & { strict?: boolean; pipelines?: readonly object[] },
  ): Results<V>;

  /**
   * Finds the documents with these words, ranked by BM25. The words can have `"a phrase"`,
   * `prefix*`, `-word` and `or`, and no text is a syntax error. Unless `field` and `language` are
   * both given, each loop first reads the list of indexes.
   */
  search(words: string, options?: TextOptions): TextResults<T>;
  /** Finds the documents whose array in `field` is nearest to `vector`. */
  nearest(
    field: Field,
    vector: readonly number[] | Float32Array | Float64Array,
    options?: NearestOptions,
  ): SearchResults<T>;

  /** A list of fields makes one index on all of them. A lambda here cannot have a `${value}`. */
  createIndex(field: Field | readonly Field[], options?: IndexOptions): Promise<Index>;
  /** Returns all indexes, in the order of their creation. */
  listIndexes(options?: CallOptions): Promise<Index[]>;
  dropIndex(name: string, options?: WriteOptions): Promise<void>;

  /** Switches on the feed, which `changes` and `live` need. */
  enableFeed(options?: WriteOptions & { maxAgeMillis?: number }): Promise<void>;
  /** Follows the feed. After a broken connection it continues behind the last batch. */
  changes(options?: FeedOptions): AsyncIterable<FeedBatch<T>>;
  /**
   * Yields the matching documents by their ids, at first and after each change. The next change
   * modifies that map. After a gap in the feed it reads all documents again.
   */
  live(
    filter?: Lambda,
    options?: CallOptions & SkipOption & { strict?: boolean },
  ): AsyncIterable<ReadonlyMap<string, Stored<T>>>;
}

type Target = { database: string; id: string };
type Unchanged = { if_version?: number; if_created_at?: string };
type Patch = { patch?: object; patch_lambda?: Lambda };

/** A step of a transaction, with the fields of the HTTP API. */
export type Step =
  | {
      require: Partial<Target> & {
        filter?: Lambda;
        version?: number;
        created_at?: string;
        /** A document on which the filter raises is not absent, unless the rest excludes it. */
        absent?: boolean;
        name?: string;
      };
    }
  | { get: Target }
  | { insert: { database: string; document: object } }
  | {
      update: Target &
        Unchanged &
        Patch & { unset?: readonly string[]; upsert?: boolean; returned?: "old" | "new" };
    }
  | {
      replace: Target &
        Unchanged & { document: object; upsert?: boolean; returned?: "old" | "new" };
    }
  | { delete: Target & Unchanged & { returned?: "old" } }
  | { update_many: { database: string; filter: Lambda } & Patch }
  | { delete_many: { database: string; filter: Lambda } };

export interface Client {
  database<T extends object = Record<string, unknown>>(name: string): Database<T>;
  /** `index` has fields, or lists of them. With `existOk`, one that exists stays as it is. */
  create<T extends object = Record<string, unknown>>(
    name: string,
    options?: WriteOptions & { index?: readonly (string | readonly string[])[]; existOk?: boolean },
  ): Promise<Database<T>>;
  drop(name: string, options?: WriteOptions): Promise<void>;
  /**
   * Applies all steps or none, and returns the result of each. It returns `null` if a transaction
   * with its key was committed before, as after a lost answer. PSDB does not keep the results.
   */
  transaction(steps: readonly Step[], options?: WriteOptions): Promise<any[] | null>;
  /** Returns a client with the permissions of this user, for 12 hours. */
  login(user: string, password: string, options?: CallOptions): Promise<Client>;
  /**
   * Calls any route that answers with one object, such as `request("GET", "v1/cluster")`. Unless it
   * is a `GET`, it is retried only with a `key`.
   */
  request<A = any>(method: string, path: string, body?: object, options?: WriteOptions): Promise<A>;
}
