/**
 * The concurrent clients of a simulated cluster. Writers and readers use all nodes, and share a few traces at a time so
 * that they conflict. They run in bursts, and whenever a fault has just been injected. All results go into one history
 * for the linearizability check. An operation that times out has an unknown outcome.
 *
 * Violations are named after the invariants in invariants.ts.
 */
import { toError, QuorateError } from '../../src/common/errors.ts';
import { selectGaps, hasGap } from '../../src/common/gaps.ts';
import { type Provenance, readProvenance } from '../../src/otlp/provenance.ts';
import { mergeTraceSync } from '../../src/otlp/trace-merge.ts';
import { walkExportSync } from '../../src/otlp/walk.ts';
import { limits } from '../../src/common/limits.ts';
import { asIndex, type LogIndex } from '../../src/raft/types.ts';
import type { PageCursor } from '../../src/service/lookup.ts';
import type { Consistency } from '../../src/service/views/consistency.ts';
import type { TraceReadResult } from '../../src/service/trace-store.ts';
import type { HistoryRecorder } from '../support/history.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { parseTraceKey } from '../support/trace-keys.ts';
import { type ClientOptions, type ClientTarget, finalCheckClient } from './client.ts';
import { type Contents, type ExportRequest, sendExport, toSetName } from './export-request.ts';
import type { SimRandom } from './platform/random.ts';
import { CountClients, type CountClientsOptions } from './count-clients.ts';
import type { CountedSpans } from './counted-spans.ts';
import { DeletionClients, type DeletionClientsOptions } from './deletion-clients.ts';
import { HoldClients, type HoldClientsOptions } from './hold-clients.ts';
import { ChangeClients } from './change-clients.ts';
import { readRecordId, RecordGenerator } from './log-records.ts';
import { SearchClients } from './search-clients.ts';
import { readSpanTenant, SimTenants } from './tenants.ts';

export interface WorkloadOptions
  extends
    ClientOptions,
    Pick<DeletionClientsOptions, 'getDurableState' | 'hasDeletions'>,
    Pick<CountClientsOptions, 'hasLongQueries'> {
  readonly random: SimRandom;
  readonly history: HistoryRecorder;
  /** Called when a write of these spans has been acknowledged as committed. */
  readonly onAcknowledged: (spanIds: readonly string[], node: string) => void;
  /** Returns those of the given spans that a read at `base` need not return. `base` defaults to the latest trim. */
  readonly filterExpired: (spanIds: readonly string[], base?: LogIndex) => readonly string[];
  readonly countedSpans: CountedSpans;
  readonly hasHolds: boolean;
  readonly holdHistory: HoldClientsOptions['holdHistory'];
  readonly hasRecords: boolean;
  readonly hasTenants: boolean;
  /** Whether the nodes use the production block size. */
  readonly hasLargeBlocks: boolean;
}

/** A whole trace, assembled from its pages. */
interface AssembledTrace {
  readonly items: readonly ReturnedItem[];
  readonly pages: number;
  /** The highest log base of any page. */
  readonly base: LogIndex;
  readonly expired: boolean;
  /** `stale` if any page is stale. */
  readonly consistency: Consistency;
  readonly undrainedMembers: ReadonlySet<string>;
}

/** The longer of the write and read deadlines, plus a margin. No response can arrive after this. */
const timeoutMs = Math.max(limits.writeDeadlineMs, limits.readDeadlineMs) + 2_000;

/** After this many exports, a trace is replaced by a new one. */
const exportsPerTrace = 30;
/** Maximum pause between two operations of a burst, and between two bursts. */
const maxThinkTimeMs = 60;
const maxBurstGapMs = 12_000;

export class SimWorkload {
  readonly #options: WorkloadOptions;
  readonly #spanRandom: SeededRandom;
  /** The keys of all traces (see `toTraceKey`), oldest first. The last few are still growing. */
  readonly #traces: string[] = [];
  /** The IDs of the spans that were sent, by trace. */
  readonly #spanIds = new Map<string, string[]>();
  /** The IDs of the log records that were sent, by trace. */
  readonly #recordIds = new Map<string, string[]>();
  /** Null if the clients send no log records. */
  readonly #records: RecordGenerator | null;
  /** The clients that have sent each span or log record, by its ID. Empty if the seed has no tenants. */
  readonly #writers = new Map<string, Set<string>>();
  readonly #growing: { key: string; exports: number }[] = [];
  /** Exports with an unknown outcome, which clients will resend. */
  readonly #pendingRetries: ExportRequest[] = [];
  readonly tenants: SimTenants;
  readonly searches: SearchClients;
  readonly countClients: CountClients;
  readonly changes: ChangeClients;
  readonly deletions: DeletionClients;
  readonly #holds: HoldClients;
  /** Callbacks that wake the sleeping clients. */
  readonly #sleepers = new Set<() => void>();
  #isRunning = true;
  readonly counts = {
    acked: 0,
    unknown: 0,
    reads: 0,
    pagedReads: 0,
    expiredReads: 0,
    staleReads: 0,
    splitExports: 0,
    refusedForSpace: 0,
    recordsRead: 0,
    /** Lookups that returned spans of a trace whose ID is also in use in another tenant. */
    sharedIdReads: 0,
    /** Lookups that returned spans of a trace whose ID was deleted in another tenant. */
    deletedIdReads: 0,
  };

  constructor(options: WorkloadOptions) {
    this.#options = options;
    this.#spanRandom = new SeededRandom(options.random.below(2 ** 31));
    this.#records = options.hasRecords ? new RecordGenerator(options.random.fork('records')) : null;
    this.tenants = new SimTenants(options.hasTenants ? options.random.fork('tenants') : null);
    this.searches = new SearchClients({
      ...options,
      random: options.random.fork('searches'),
      awaitResponse: (target, response) => this.#withTimeout(response.catch(ignoreRejection), null, target),
      sent: this.#spanIds,
      sentRecords: this.#recordIds,
      records: this.#records,
      tenants: this.tenants,
    });
    this.countClients = new CountClients({
      ...options,
      random: options.random.fork('counters'),
      awaitResponse: (target, response, extraMs) =>
        this.#withTimeout(response.catch(ignoreRejection), null, target, extraMs),
      spans: options.countedSpans,
    });
    this.changes = new ChangeClients({
      ...options,
      random: options.random.fork('notices'),
      awaitResponse: (target, response) => this.#withTimeout(response.catch(ignoreRejection), null, target),
    });
    this.deletions = new DeletionClients({
      ...options,
      random: options.random.fork('hidden'),
      records: this.#records,
      tenants: this.tenants,
      awaitResponse: (target, response) => this.#withTimeout(response.catch(ignoreRejection), null, target),
    });
    this.#holds = new HoldClients({
      ...options,
      random: options.random.fork('holds'),
      isEnabled: options.hasHolds,
      traces: this.#traces,
      awaitResponse: (target, response) => this.#withTimeout(response.catch(ignoreRejection), null, target),
    });
    const growing = 1 + options.random.below(4);
    for (let n = 0; n < growing; n += 1) this.#growing.push(this.#createTrace());
  }

  get traces(): readonly string[] {
    return this.#traces;
  }

  #createTrace(): { key: string; exports: number } {
    const key = this.tenants.createTrace(createSmallExport(this.#spanRandom, { spans: 1 }).traceId);
    this.#traces.push(key);
    return { key, exports: 0 };
  }

  /** Starts clients that run until `stop`. */
  start(): void {
    const clientCount = 2 + this.#options.random.below(4);
    for (let clientNumber = 1; clientNumber <= clientCount; clientNumber += 1) {
      this.#runClient(`client ${clientNumber}`).catch((error: unknown) =>
        this.#options.reportViolation(`L6: a client received an unexpected error: ${toError(error).stack}`),
      );
    }
  }

  async #runClient(client: string): Promise<void> {
    const { random } = this.#options;
    const { searches, countClients, changes, deletions } = this;
    while (this.#isRunning) {
      for (let remaining = 1 + random.below(6); remaining > 0 && this.#isRunning; remaining -= 1) {
        await (random.below(3) === 0 ? this.#readRandom(client) : this.#writeRandom(client));
        // A response can arrive long after the stop. A request sent then would still be in flight during the final
        // checks.
        if (!this.#isRunning) return;
        if (searches.isDue) await searches.runRandomSearch(client);
        if (this.#isRunning && countClients.isDue) await countClients.sendOrCount(client);
        if (this.#isRunning && changes.isDue) this.#pollChanges();
        if (this.#isRunning && deletions.isDue) await deletions.runRandomOperation(client);
        if (this.#isRunning && this.#holds.isDue) await this.#holds.changeRandomHold();
        await this.#sleep(maxThinkTimeMs);
      }
      await this.#sleep(maxBurstGapMs);
    }
  }

  #pollChanges(): void {
    this.changes
      .pollRandomNode()
      .catch((error: unknown) =>
        this.#options.reportViolation(`L6: polling for changes failed with ${toError(error).stack}`),
      );
  }

  #sleep(maxMs: number): Promise<void> {
    const { scheduler, random } = this.#options;
    return new Promise((resolve) => {
      const wake = (): void => {
        cancel();
        if (this.#sleepers.delete(wake)) resolve();
      };
      const cancel = scheduler.after(1 + random.below(maxMs), wake);
      this.#sleepers.add(wake);
    });
  }

  /** Wakes all sleeping clients. Called when a fault has just been injected. */
  wakeClients(): void {
    for (const wake of this.#sleepers) wake();
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  stop(): void {
    this.#isRunning = false;
  }

  async #writeRandom(client: string): Promise<void> {
    const target = this.#pick();
    if (target === undefined) return;
    const { random } = this.#options;
    const retry = random.below(4) === 0 ? this.#pendingRetries.shift() : undefined;
    const request = retry ?? this.nextRequest();
    if (this.#records === null || retry !== undefined || random.below(3) > 0) await this.write(client, target, request);
    else
      await this.#writeWithRecords(client, target, request, this.#records.createExport(request.trace, request.spanIds));
  }

  /** Sends the records before, with or after their spans, or without them. An acknowledged export may be resent too. */
  async #writeWithRecords(
    client: string,
    target: ClientTarget,
    spans: ExportRequest,
    records: ExportRequest,
  ): Promise<void> {
    const { random } = this.#options;
    const rounds = random.pick([
      [[records], [spans]],
      [[spans, records]],
      [[spans], [records]],
      [[records]],
      [[records, spans], [records]],
    ]);
    for (const [round, requests] of rounds.entries()) {
      const roundTarget = round === 0 ? target : this.#pick();
      if (roundTarget === undefined || !this.#isRunning) return;
      await Promise.all(requests.map((request) => this.write(client, roundTarget, request)));
    }
  }

  #getSentIds(contents: Contents): Map<string, string[]> {
    return contents === 'spans' ? this.#spanIds : this.#recordIds;
  }

  /** Returns the next export of a growing trace. Some exports are too large for a single block. */
  nextRequest(): ExportRequest {
    const { random } = this.#options;
    const index = random.below(this.#growing.length);
    const growing = this.#growing[index] ?? this.#createTrace();
    growing.exports += 1;
    if (growing.exports > exportsPerTrace) this.#growing[index] = this.#createTrace();
    const isLarge = random.below(24) === 0;
    const spans = isLarge ? 30 + random.below(60) : 1 + random.below(3);
    return this.tenants.createExport(this.#spanRandom, growing.key, spans);
  }

  /** Sends one export to one node. Returns true if it was acknowledged. */
  async write(client: string, target: ClientTarget, request: ExportRequest): Promise<boolean> {
    const { history, scheduler, onAcknowledged, recordOperation, reportViolation } = this.#options;
    const startMs = scheduler.nowMs;
    const { contents = 'spans' } = request;
    const setName = toSetName(request.trace, contents);
    const sent = this.#getSentIds(contents).get(request.trace) ?? [];
    this.#getSentIds(contents).set(request.trace, sent);
    sent.push(...request.spanIds.filter((spanId) => !sent.includes(spanId)));
    const pendingAdds = request.spanIds.map((span) => history.add(`${client} through ${target.id}`, setName, span));
    const writer = this.tenants.getWriter(client);
    if (writer !== undefined)
      for (const id of request.spanIds) this.#writers.set(id, new Set(this.#writers.get(id)).add(writer));
    const outcome = await this.#withTimeout(
      sendExport(target.store, request, writer).then(
        ({ mode, accepted }) => {
          if (accepted < request.spanIds.length)
            reportViolation(`Y4: ${target.id} rejected ${contents} of trace ${request.trace}, which was never deleted`);
          return mode === 'ap' ? ('local-ack' as const) : ('ok' as const);
        },
        (error: unknown) => {
          if (!(error instanceof QuorateError)) throw error;
          if (error.code === 'no-space') this.counts.refusedForSpace += 1;
          return error.code === 'not-ready' || error.code === 'no-space' ? ('fail' as const) : ('unknown' as const);
        },
      ),
      'unknown' as const,
      target,
    );
    // A linearizable read returns a locally acknowledged span eventually, but not necessarily at once (rule H7 in
    // docs/protocol.md).
    for (const add of pendingAdds) add.finish(outcome === 'local-ack' ? 'unknown' : outcome);
    const journalOutcome = outcome === 'fail' ? 'refused' : outcome === 'local-ack' ? 'ok' : outcome;
    recordOperation({ client, node: target.id, action: 'write', startMs, outcome: journalOutcome });
    if (outcome === 'ok' || outcome === 'local-ack') {
      this.counts.acked += 1;
      if (request.spanIds.length >= 30) this.counts.splitExports += 1;
      if (outcome === 'ok') {
        onAcknowledged(request.spanIds, target.id);
        this.searches.recordCommitted(request.trace, request.spanIds, contents);
      } else this.#options.apObserver?.onLocalAck(target.id, setName, request.spanIds);
    } else if (outcome === 'unknown') {
      this.counts.unknown += 1;
      this.#pendingRetries.push(request);
    }
    return outcome === 'ok' || outcome === 'local-ack';
  }

  async #readRandom(client: string): Promise<void> {
    const target = this.#pick();
    if (target === undefined) return;
    const { random } = this.#options;
    // Usually read a growing trace, and sometimes an old one whose blocks are no longer cached.
    const trace =
      random.below(6) === 0
        ? this.#traces[random.below(this.#traces.length)]
        : this.#growing[random.below(this.#growing.length)]?.key;
    const contents = this.#records !== null && random.below(3) === 0 ? 'records' : 'spans';
    if (trace !== undefined) await this.read(client, target, trace, contents);
  }

  /**
   * Reads a trace, linearizably if the mode allows. Returns the IDs of its spans or records, including expired ones, or
   * null if the read was rejected.
   */
  async read(
    client: string,
    target: ClientTarget,
    trace: string,
    contents: Contents,
  ): Promise<ReadonlySet<string> | null> {
    const { history, scheduler, recordOperation, apObserver, random } = this.#options;
    const startMs = scheduler.nowMs;
    const setName = toSetName(trace, contents);
    const pending = history.read(`${client} through ${target.id}`, setName, 'linearizable');
    const start = apObserver?.beginRead(target.id);
    const requestedConsistency = apObserver === null || random.below(4) === 0 ? 'linearizable' : null;
    const response = await this.#readPages(
      target,
      trace,
      client === finalCheckClient && apObserver ? null : requestedConsistency,
      contents,
    );
    this.counts.reads += 1;
    recordOperation({
      client,
      node: target.id,
      action: 'read',
      startMs,
      outcome: response === null ? 'refused' : 'ok',
    });
    if (response === null) return null;
    if (response.pages > 1) this.counts.pagedReads += 1;
    if (this.tenants.isEnabled) this.#checkProvenance(trace, response, target);
    const visibleIds = this.#includeExpired(trace, contents, response, target);
    const { consistency, undrainedMembers } = response;
    if (consistency === 'linearizable') {
      pending.complete(visibleIds);
      this.searches.recordCommitted(trace, visibleIds, contents);
    } else this.counts.staleReads += 1;
    const spanIds = new Set(visibleIds);
    const { epoch } = target.store.cluster.mode;
    if (start !== undefined)
      apObserver?.checkRead({ trace: setName, node: target.id, start, consistency, spanIds, undrainedMembers, epoch });
    return spanIds;
  }

  /** Checks that everything in a response was sent to the tenant of the trace, and by the recorded writer. */
  #checkProvenance(trace: string, { items }: AssembledTrace, target: ClientTarget): void {
    const { tenant } = parseTraceKey(trace);
    for (const { id, sentTenant, provenance } of items) {
      const isKnownWriter = this.#writers.get(id)?.has(provenance.writer ?? '') === true;
      if (sentTenant !== tenant || provenance.tenant !== tenant || !isKnownWriter)
        this.#options.reportViolation(
          `R14: a lookup of ${trace} on ${target.id} returned ${id}, which was sent to tenant ${sentTenant}, as ${JSON.stringify(provenance)}`,
        );
    }
    const sameIdTraces = items.length > 0 ? this.tenants.listTracesWithSameId(trace) : [];
    if (sameIdTraces.length > 0) this.counts.sharedIdReads += 1;
    if (this.deletions.deletedKeys.some((key) => sameIdTraces.includes(key))) this.counts.deletedIdReads += 1;
  }

  /**
   * Returns what the read would have returned without expiry: it adds the spans committed at or below the read's base
   * (rule D3).
   */
  #includeExpired(
    trace: string,
    contents: Contents,
    { items, base, expired }: AssembledTrace,
    target: ClientTarget,
  ): string[] {
    const { filterExpired, reportViolation } = this.#options;
    const visibleIds = items.filter((item) => item.contents === contents).map(({ id }) => id);
    if (new Set(visibleIds).size < items.length)
      reportViolation(
        `R13: a lookup of the ${contents} of ${trace} on ${target.id} returned duplicates or items of another type`,
      );
    if (contents === 'records') this.counts.recordsRead += visibleIds.length;
    const expiredIds = base === 0 ? [] : filterExpired(this.#getSentIds(contents).get(trace) ?? [], base);
    if (expired) this.counts.expiredReads += 1;
    // The index lists blocks by trace ID alone, so `expired` also covers other tenants (docs/security.md).
    const listSentIds = (key: string): readonly string[] =>
      [this.#spanIds.get(key), this.#recordIds.get(key), this.deletions.listSentIds(key)].flatMap((ids) => ids ?? []);
    if (
      expired &&
      filterExpired([trace, ...this.tenants.listTracesWithSameId(trace)].flatMap(listSentIds), base).length === 0
    )
      reportViolation(`R6: ${target.id} reports that part of ${trace} has expired, but none of it has`);
    return [...visibleIds, ...expiredIds.filter((spanId) => !visibleIds.includes(spanId))];
  }

  /**
   * Reads all pages of a trace, or returns null if one is rejected. Pages follow the log, so together they are the
   * trace as of the last page, which is still a single linearizable read.
   */
  async #readPages(
    target: ClientTarget,
    trace: string,
    requestedConsistency: Consistency | null,
    contents: Contents,
  ): Promise<AssembledTrace | null> {
    const { tenant, traceId: hexId } = parseTraceKey(trace);
    const [reader, traceId] = [this.tenants.getReadApi(target.store, tenant), Buffer.from(hexId, 'hex')];
    const pages: Uint8Array[] = [];
    const undrainedMembers = new Set<string>();
    let consistency: Consistency = 'linearizable';
    let after: PageCursor | null = null;
    let base = asIndex(0);
    let expired = false;
    do {
      const page: TraceReadResult | null = await this.#withTimeout(
        reader.read(traceId, requestedConsistency, { after, contents }).catch(ignoreRejection),
        null,
        target,
      );
      if (page === null) return null;
      if (page.trace !== null) pages.push(page.trace);
      page.release();
      after = page.next;
      base = asIndex(Math.max(base, page.base));
      expired ||= hasGap(page.gaps, 'expired');
      if (page.consistency === 'stale') consistency = 'stale';
      for (const { member } of selectGaps(page.gaps, 'unreplicated')) undrainedMembers.add(member);
    } while (after !== null);
    const items = listItems(mergeTraceSync(pages, traceId));
    return { items, pages: pages.length, base, expired, consistency, undrainedMembers };
  }

  #pick(): ClientTarget | undefined {
    const targets = this.#options.getTargets();
    return targets[this.#options.random.below(Math.max(1, targets.length))];
  }

  #withTimeout<Result>(
    operation: Promise<Result>,
    timeoutResult: Result,
    target: ClientTarget,
    extraMs = 0,
  ): Promise<Result> {
    const { scheduler, reportViolation } = this.#options;
    const startMs = scheduler.nowMs;
    return new Promise((resolve, reject) => {
      const cancel = scheduler.after(timeoutMs + extraMs, () => {
        if (target.process.hasRunSince(startMs))
          reportViolation(`L2: ${target.id} stayed up but did not respond within ${timeoutMs + extraMs} ms`);
        resolve(timeoutResult);
      });
      operation.then(
        (result) => {
          // Ignore a result that a process produces after it has crashed.
          if (!target.process.alive) return;
          cancel();
          resolve(result);
        },
        (error: unknown) => {
          if (target.process.alive) reject(toError(error));
        },
      );
    });
  }
}

/** Maps a rejection by the node to null, and rethrows any other error. */
function ignoreRejection(error: unknown): null {
  if (error instanceof QuorateError) return null;
  throw error;
}

/** A span or log record in a response. */
interface ReturnedItem {
  readonly id: string;
  readonly contents: Contents;
  readonly sentTenant: string;
  /** As the node reports it. */
  readonly provenance: Provenance;
}

/** TracesData and ExportTraceServiceRequest have the same wire format. */
function listItems(trace: Uint8Array): ReturnedItem[] {
  const { spanCount, spans, scopes } = walkExportSync(trace, limits);
  const bytes = Buffer.from(trace.buffer, trace.byteOffset, trace.length);
  const provenances = scopes.map(readProvenance);
  return Array.from(spans.spanIdOffset.subarray(0, spanCount), (offset, index) => {
    const recordId = readRecordId(bytes, offset);
    return {
      id: recordId ?? bytes.toString('hex', offset, offset + 8),
      contents: recordId === null ? 'spans' : 'records',
      sentTenant: readSpanTenant(bytes, offset),
      provenance: provenances[spans.scope[index] as number] as Provenance,
    };
  });
}
