/**
 * Simulated clients that delete traces, resend them, and check that they stay hidden (invariant Y1 in invariants.ts).
 * They delete only traces of their own. The traces of all other clients must therefore only grow, even if a deleted
 * trace in another tenant has the same ID (invariant Y4). Some deletions select their traces by a query (invariant Y6).
 */
import { toError, QuorateError } from '../../src/common/errors.ts';
import { traceIdBytes } from '../../src/otlp/constants.ts';
import type { LogIndex } from '../../src/raft/types.ts';
import type { Consistency } from '../../src/service/views/consistency.ts';
import type { NodeReadApi } from '../../src/service/trace-store.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { parseTraceKey, toTraceKey } from '../support/trace-keys.ts';
import { type ClientOptions, type ClientTarget, finalCheckClient } from './client.ts';
import { sendExport } from './export-request.ts';
import { scanTraceKeys } from './deleted-traces.ts';
import type { RecordGenerator } from './log-records.ts';
import type { SimRandom } from './platform/random.ts';
import { groupBySpanId } from './span-id-groups.ts';
import type { SimTenants } from './tenants.ts';
import { matchAttribute } from '../../src/query/language/query.ts';
import { createNodeDeletionBackend } from '../../src/service/deletion/node-deletion-backend.ts';
import type { DeletionMatches } from '../../src/service/deletion/deletion-backend.ts';

/** A node's durable identity and commit index. */
export interface DurableNodeState {
  readonly replica: string;
  readonly commit: LogIndex;
}

export interface DeletionClientsOptions extends ClientOptions {
  readonly random: SimRandom;
  readonly tenants: SimTenants;
  /** If undefined, the seed decides. */
  readonly hasDeletions: boolean | undefined;
  /** Null if the clients send no log records. */
  readonly records: RecordGenerator | null;
  /** Waits for a response until the client's timeout. Resolves to null on a timeout or a rejection. */
  readonly awaitResponse: <Result>(target: ClientTarget, response: Promise<Result>) => Promise<Result | null>;
  /** Returns null if the node's disk is damaged or lost. */
  readonly getDurableState: (node: string) => DurableNodeState | null;
}

interface TrackedTrace {
  /** See `toTraceKey`. */
  readonly key: string;
  /** For each span and log record that was sent, the attribute that identifies it. */
  readonly attributes: { readonly key: 'span' | 'record'; readonly id: string }[];
  /**
   * Exempt from random deletion, so that it ages into old blocks and the archive. Faults delete it through `deleteNow`.
   */
  readonly isLongLived: boolean;
  /** Whether a span or log record of the trace has been committed. */
  isCommitted: boolean;
  /** Whether a deletion of the trace has been proposed, whatever its outcome. */
  mayBeDeleted: boolean;
  /** The entry that deleted the trace, or null until a deletion has been acknowledged. */
  deletedBy: LogIndex | null;
  /**
   * Replicas that must hide the trace permanently, even from stale reads: they have applied the entry and persisted its
   * commit.
   */
  readonly hiddenOn: Set<string>;
}

/** Fraction of seeds that delete traces. */
const deletingShare = { withoutTenants: 0.25, withTenants: 0.5 };
/** Fraction of traces that are long-lived. */
const longLivedShare = 0.6;
const allTime = { fromNs: 0n, toNs: (1n << 64n) - 1n };

export class DeletionClients {
  readonly #options: DeletionClientsOptions;
  readonly #isEnabled: boolean;
  readonly #spanRandom: SeededRandom;
  readonly #traces: TrackedTrace[] = [];
  readonly counts = { deleted: 0, lookups: 0 };

  constructor(options: DeletionClientsOptions) {
    this.#options = options;
    // Draw the random number even if the option overrides it, so that later draws stay the same.
    const isDrawn = options.random.chance(deletingShare[options.tenants.isEnabled ? 'withTenants' : 'withoutTenants']);
    this.#isEnabled = options.hasDeletions ?? isDrawn;
    this.#spanRandom = new SeededRandom(options.random.below(2 ** 31));
  }

  /** Whether this seed deletes traces. */
  get isEnabled(): boolean {
    return this.#isEnabled;
  }

  /** Whether a client should act now. Uses a separate random stream, so it does not affect reads and writes. */
  get isDue(): boolean {
    return this.#isEnabled && this.#options.random.below(3) === 0;
  }

  async runRandomOperation(client: string): Promise<void> {
    const { random, getTargets } = this.#options;
    const targets = getTargets();
    if (targets.length === 0) return;
    const target = random.pick(targets);
    const deleted = this.#deleted;
    const choice = random.below(5);
    if (choice < 2) await this.#write(client, target, this.#pickExisting());
    // Not awaited: a deletion can take longer than a client's timeout.
    else if (choice === 2) this.#deleteRandomTraces(target);
    else if (deleted.length > 0) await this.#checkHidden(client, target, random.pick(deleted));
  }

  get #deleted(): readonly TrackedTrace[] {
    return this.#traces.filter(({ deletedBy }) => deletedBy !== null);
  }

  /** Returns the keys of up to two long-lived traces that have spans in these blocks and are not deleted yet. */
  findLongLivedTraces(payloads: readonly Uint8Array[]): readonly string[] {
    const presentKeys = new Set(this.#isEnabled ? payloads.flatMap(scanTraceKeys) : []);
    const longLived = this.#traces.filter(
      ({ key, isLongLived, deletedBy }) => isLongLived && deletedBy === null && presentKeys.has(key),
    );
    return longLived.slice(0, 2).map(({ key }) => key);
  }

  /** Deletes these traces through `node`, if it is running. */
  deleteNow(node: string, keys: readonly string[]): void {
    const target = this.#options.getTargets().find(({ id }) => id === node);
    if (target !== undefined) this.#delete(target, this.#findTraces(keys));
  }

  /** Sends more spans of these traces through `node`, if it is running, as a collector's retry queue would. */
  resend(node: string, keys: readonly string[]): void {
    const { getTargets, reportViolation } = this.#options;
    const target = getTargets().find(({ id }) => id === node);
    if (target === undefined) return;
    for (const trace of this.#findTraces(keys))
      this.#write('a queue', target, trace).catch((error: unknown) =>
        reportViolation(`L6: a client received an unexpected error: ${toError(error).stack}`),
      );
  }

  #findTraces(keys: readonly string[]): readonly TrackedTrace[] {
    return this.#traces.filter(({ key }) => keys.includes(key));
  }

  /** Picks an existing trace, which may be deleted. Returns undefined if a new trace should be started. */
  #pickExisting(): TrackedTrace | undefined {
    const { random } = this.#options;
    return this.#traces.length === 0 || random.below(2) === 0 ? undefined : random.pick(this.#traces);
  }

  /** Sends more spans or log records of an existing trace, or starts a new one. */
  async #write(client: string, target: ClientTarget, existing: TrackedTrace | undefined): Promise<void> {
    const { random, records, tenants, awaitResponse, recordOperation, reportViolation, scheduler } = this.#options;
    const key = existing?.key ?? tenants.createTrace(this.#spanRandom.bytes(traceIdBytes).toString('hex'));
    const request = tenants.createExport(this.#spanRandom, key, 1 + random.below(3));
    const { spanIds } = request;
    const trace = existing ?? {
      key,
      attributes: [],
      isLongLived: random.chance(longLivedShare),
      isCommitted: false,
      mayBeDeleted: false,
      deletedBy: null,
      hiddenOn: new Set(),
    };
    if (existing === undefined) this.#traces.push(trace);
    const logs = records !== null && random.below(2) === 0 ? records.createExport(trace.key, spanIds) : null;
    for (const id of logs?.spanIds ?? spanIds) trace.attributes.push({ key: logs === null ? 'span' : 'record', id });
    const isDeleted = trace.deletedBy !== null;
    const startMs = scheduler.nowMs;
    const result = await awaitResponse(target, sendExport(target.store, logs ?? request, tenants.getWriter(client)));
    if (result?.mode === 'cp' && result.accepted > 0) trace.isCommitted = true;
    if (logs !== null && isDeleted && result?.mode === 'cp' && result.accepted > 0)
      reportViolation(
        `Y1: ${target.id} accepted log records of trace ${trace.key}, which entry ${trace.deletedBy} deleted`,
      );
    recordOperation({
      client,
      node: target.id,
      action: 'write',
      startMs,
      outcome: result === null ? 'unknown' : 'ok',
    });
  }

  #deleteRandomTraces(target: ClientTarget): void {
    const candidates = this.#traces.filter(({ deletedBy, isLongLived }) => deletedBy === null && !isLongLived);
    const { random, reportViolation } = this.#options;
    const traces = random.shuffle(candidates).slice(0, 3);
    if (random.below(2) === 0) return this.#delete(target, traces);
    for (const [tenant, group] of Map.groupBy(traces, ({ key }) => parseTraceKey(key).tenant))
      this.#deleteByQuery(target, tenant, group).catch((error: unknown) => {
        if (!target.process.alive) return;
        // Simulated nodes cannot search an archive, for example.
        if (error instanceof QuorateError) this.#deleteInTenant(target, tenant, group);
        else reportViolation(`L6: a deletion by query on ${target.id} failed with ${toError(error).stack}`);
      });
  }

  /** Selects `traces` by the attributes of their spans and log records. The query also matches in other tenants. */
  async #deleteByQuery(target: ClientTarget, tenant: string, traces: readonly TrackedTrace[]): Promise<void> {
    const { tenants, reportViolation } = this.#options;
    const { store, process, id } = target;
    const decoys = this.#traces.filter(({ key }) => parseTraceKey(key).tenant !== tenant).slice(-3);
    const operands = [...traces, ...decoys].flatMap(({ attributes }) =>
      attributes.map(({ key, id: text }) => matchAttribute(key, { kind: 'equals', text, isString: true })),
    );
    const query = { traces: { kind: 'some', spans: { kind: 'or', operands } }, lastMs: null } as const;
    const committed = traces.filter(({ isCommitted }) => isCommitted);
    const { archive, cluster, deletions } = store;
    const backend = createNodeDeletionBackend({
      store,
      archive,
      cluster,
      deletions,
      redaction: null,
      isNamedTenant: () => true,
    });
    const client = { services: null, ...(tenants.isEnabled && { tenants: new Set([tenant]) }) };
    const batches: DeletionMatches[] = [];
    for await (const batch of backend.find({ query, time: allTime }, client, new AbortController().signal))
      batches.push(batch);
    if (!process.alive) return;
    const keys = batches.flatMap(({ traceIds }) => traceIds.map((traceId) => toTraceKey({ tenant, traceId })));
    const wrongKey = keys.find((key) => !traces.some((trace) => trace.key === key));
    if (wrongKey !== undefined)
      return reportViolation(`Y6: a deletion on ${id} selected trace ${wrongKey}, which does not match`);
    const missed = committed.find(({ key, mayBeDeleted }) => !mayBeDeleted && !keys.includes(key));
    const hasGap = batches
      .at(-1)
      ?.gaps?.some(({ reason, mayRemainReadable }) => mayRemainReadable || reason === 'expired');
    if (missed !== undefined && hasGap !== true)
      return reportViolation(`Y6: a deletion on ${id} missed trace ${missed.key} without reporting a gap`);
    if (keys.length > 0) this.#deleteInTenant(target, tenant, this.#findTraces(keys));
  }

  /** A deletion applies to one tenant. */
  #delete(target: ClientTarget, traces: readonly TrackedTrace[]): void {
    for (const [tenant, group] of Map.groupBy(traces, ({ key }) => parseTraceKey(key).tenant))
      this.#deleteInTenant(target, tenant, group);
  }

  #deleteInTenant({ store, process, id }: ClientTarget, tenant: string, traces: readonly TrackedTrace[]): void {
    const { reportViolation } = this.#options;
    const traceIds = Buffer.from(traces.map(({ key }) => parseTraceKey(key).traceId).join(''), 'hex');
    for (const trace of traces) trace.mayBeDeleted = true;
    store.deletions.deleteTraces({ tenant, traceIds, spans: traces.length, ticket: null, by: id }).then(
      (deletion) => {
        const index = store.deletions.completedDeletions.find((record) => record.deletion === deletion)?.index;
        if (!process.alive) return;
        if (index === undefined)
          return reportViolation(`Y1: ${id} has no record of deletion ${deletion}, which it just acknowledged`);
        for (const trace of traces) trace.deletedBy = index;
        this.counts.deleted += traces.length;
      },
      (error: unknown) => {
        if (process.alive && !(error instanceof QuorateError))
          reportViolation(
            `L6: a deletion on ${id} failed with ${error instanceof Error ? error.stack : String(error)}`,
          );
      },
    );
  }

  /** Records which replicas must hide the trace by now. */
  #updateHiddenOn({ deletedBy, hiddenOn }: TrackedTrace): void {
    for (const { id, store } of this.#options.getTargets()) {
      const disk = this.#options.getDurableState(id);
      const applied = store.cluster.replicaStatus?.applied ?? 0;
      if (disk !== null && deletedBy !== null && Math.min(applied, disk.commit) >= deletedBy)
        hiddenOn.add(disk.replica);
    }
  }

  /** Checks that a deleted trace is hidden. Resolves to null if the node rejects the read. */
  async #checkHidden(client: string, target: ClientTarget, trace: TrackedTrace): Promise<true | null> {
    const { random, awaitResponse, apObserver, reportViolation, recordOperation, scheduler, getDurableState } =
      this.#options;
    this.#updateHiddenOn(trace);
    const startMs = scheduler.nowMs;
    const isHidden = trace.hiddenOn.has(getDurableState(target.id)?.replica ?? '');
    // In the final check, every node has the whole log, and the cluster may be in AP mode.
    const isFinalCheck = client === finalCheckClient;
    const isStale = (isHidden || isFinalCheck) && (apObserver !== null || random.below(2) === 0);
    const consistency = isStale ? 'stale' : 'linearizable';
    // The final check counts once for all traces of a tenant.
    const method = random.pick(
      isFinalCheck ? (['lookup', 'lookup', 'search'] as const) : (['lookup', 'search', 'count'] as const),
    );
    const { tenant, traceId } = parseTraceKey(trace.key);
    const reader = this.#options.tenants.getReadApi(target.store, tenant);
    const queries = {
      lookup: () => this.#lookUp(reader, traceId, consistency),
      search: () => this.#search(reader, random.pick(trace.attributes), consistency),
      count: () => this.#count(reader, trace, consistency),
    };
    const isVisible = await awaitResponse(target, queries[method]());
    recordOperation({
      client,
      node: target.id,
      action: 'read',
      startMs,
      outcome: isVisible === null ? 'refused' : 'ok',
    });
    if (isVisible === null) return null;
    this.counts.lookups += 1;
    if (isVisible)
      reportViolation(
        `Y1: a ${consistency} ${method} on ${target.id} returned trace ${trace.key}, which entry ${trace.deletedBy} deleted`,
      );
    return true;
  }

  async #lookUp(reader: NodeReadApi, traceId: string, consistency: Consistency): Promise<boolean> {
    const page = await reader.read(Buffer.from(traceId, 'hex'), consistency, { contents: 'both' });
    page.release();
    return page.trace !== null;
  }

  /** Scans all spans of the tenant, so that the index cannot rule out the blocks of the trace. */
  async #count(reader: NodeReadApi, { attributes }: TrackedTrace, consistency: Consistency): Promise<boolean> {
    const { countsById } = await groupBySpanId(reader, consistency);
    return attributes.some(({ id }) => countsById.has(id));
  }

  async #search(
    reader: NodeReadApi,
    { key, id }: TrackedTrace['attributes'][number],
    consistency: Consistency,
  ): Promise<boolean> {
    const test = { kind: 'equals', text: id, isString: true } as const;
    const traces = { kind: 'some', spans: { kind: 'attribute', key, test } } as const;
    const request = { query: { traces, lastMs: null }, time: allTime, limit: 2, after: null, timeBudgetMs: 400 };
    return (await reader.searches.readPage(request, consistency)).traces.length > 0;
  }

  /** Returns the IDs of the spans and log records that these clients have sent to the trace. */
  listSentIds(key: string): readonly string[] {
    return this.#findTraces([key]).flatMap(({ attributes }) => attributes.map(({ id }) => id));
  }

  get deletedKeys(): readonly string[] {
    return this.#deleted.map(({ key }) => key);
  }

  /** The final check: queries the node for every deleted trace. Resolves to null if the node rejects a read. */
  async checkAllHidden(target: ClientTarget): Promise<true | null> {
    const deleted = this.#deleted;
    for (const trace of deleted) if ((await this.#checkHidden(finalCheckClient, target, trace)) === null) return null;
    const { awaitResponse, reportViolation, tenants } = this.#options;
    for (const [tenant, traces] of Map.groupBy(deleted, ({ key }) => parseTraceKey(key).tenant)) {
      const groups = await awaitResponse(target, groupBySpanId(tenants.getReadApi(target.store, tenant), 'stale'));
      if (groups === null) return null;
      for (const { key, attributes, deletedBy } of traces)
        if (attributes.some(({ id }) => groups.countsById.has(id)))
          reportViolation(`Y1: a stale count on ${target.id} included trace ${key}, which entry ${deletedBy} deleted`);
    }
    return true;
  }
}
