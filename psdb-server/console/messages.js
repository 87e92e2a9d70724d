// The parts of the API's answers that the console reads, for the type checker. proto/psdb/v1 has
// their meaning.

/** @import { Json, JsonObject } from "./json.js" */

/**
 * @typedef {{ user?: string, rights: string[], node: string, version: string, dev: boolean,
 *   may_be_encrypted: boolean }} Session
 * @typedef {{ name: string, rights: string[],
 *   tokens: { name: string, expires_at_millis: number }[] }} User
 * @typedef {{ message: string, reason?: string, outcome?: string, field?: string,
 *   column?: number, code?: string, retryable?: boolean }} Failure
 * @typedef {{ name: string, fields: string[], state: string, entries: number, unique: boolean,
 *   documents_done: number, documents: number, only_if?: string, waits_for_space?: string,
 *   unindexed: number, text?: string, vector?: number, signs?: number }} Index
 * @typedef {{ name: string, state: string, shards: number[], indexes: Index[], documents: number,
 *   bytes: number }} Database
 * @typedef {{ field: string, age_millis?: number, unit?: string }} Expiry
 * @typedef {{ name: string, filter: string, ready: boolean }} Rule
 * @typedef {{ unique: Pick<Index, "name" | "fields" | "only_if" | "state">[], rules: Rule[],
 *   expiry?: Expiry, expiry_backlog: number }} Constraints
 * @typedef {{ path: string[], types: string[], documents: number, examples: Json[] }} Field
 * @typedef {{ fields: Field[], documents: number, has_more_documents: boolean,
 *   has_more_fields: boolean }} Description
 * @typedef {{ count: number, first_id: string, first_error: string }} Skipped
 * @typedef {{ filter?: string, select?: string, order?: { key: string, descending: boolean },
 *   skip_errors?: boolean }} Query
 * @typedef {{ results: Json[], skipped?: Skipped, note?: string,
 *   next_page_token?: string }} Results
 * @typedef {{ step: string, text: string, inputs?: PlanStep[], advice?: string,
 *   advised_field?: string, estimated_documents?: number, documents_read?: number,
 *   results?: number, skipped?: number }} PlanStep
 */

/**
 * @typedef {{ name: string, types: { name: string, documents: number }[] }} ImportField
 * @typedef {{ line: number, error: Failure }} ImportFailure
 * @typedef {{ read: number, inserted: number, changed: number, kept: number, failed: number,
 *   uncertain: number, resume_skip?: number }} ImportSummary
 */

/**
 * @typedef {{ name: string, address: string, leads: boolean, term: number, release?: string }} Master
 * @typedef {{ name: string, address: string, status: string, documents: number, bytes: number,
 *   draining: boolean, zone?: string }} Worker
 * @typedef {{ shard: number, leader?: string, replicas: string[], term: number, documents: number,
 *   bytes: number, moving_from?: string, moving_to?: string }} Shard
 * @typedef {{ text: string, advice: string, warning: boolean }} Finding
 * @typedef {{ name: string, bytes: number, page_bytes: number, compressed_bytes: number,
 *   encrypted: boolean, rotating: boolean }} NodeDisk
 * @typedef {{ masters: Master[], workers: Worker[], shards: Shard[], findings: Finding[],
 *   disks?: NodeDisk[] }} Status
 * @typedef {{ name: string, master: boolean, running: boolean, cut_from: string[] }} DevNode
 * @typedef {{ time: string, database: string, shard: number, took_millis: number, filter: string,
 *   sort: string, select: string, plan: string }} SlowQuery
 * @typedef {{ name: string, uptime_millis: number, reads: number[], writes: number[],
 *   queries: number[], slow_queries: SlowQuery[] }} WorkerActivity
 * @typedef {{ workers: WorkerActivity[], bucket_micros: number[] }} Activity
 */

/**
 * @typedef {{ max_age_millis: number, max_bytes: number, changes: number, bytes: number,
 *   since: string }} Feed
 * @typedef {{ kind: "insert" | "update" | "delete" | "expire" | "clear", id: string | null,
 *   before: JsonObject | null, after: JsonObject | null, time: string, change: string }} FeedEvent
 * @typedef {{ events: FeedEvent[], token: string }} FeedBatch
 * @typedef {{ plan: string, inserted: number, replaced: number, deleted: number, conflicts: number,
 *   examples: JsonObject[], conflict_examples: { id: string, reason: string }[],
 *   note?: string }} UndoReport
 */

export {};
