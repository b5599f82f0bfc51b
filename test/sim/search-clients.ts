/**
 * Simulated clients that check searches (invariants Q3 and Q4 in invariants.ts): a search for an acknowledged span or
 * log record finds its trace, and pages fetched from different nodes contain every trace once. Expired spans may be
 * missing. No search finds a trace of another tenant (invariant R14). A scan of the same spans counts each of
 * them once (invariants Q6 and Q8).
 */
import { selectGaps } from '../../src/common/gaps.ts';
import type { SpanCondition, TraceCondition } from '../../src/query/language/query.ts';
import type { Consistency } from '../../src/service/views/consistency.ts';
import type { SearchService, SearchPageRequest } from '../../src/service/searches.ts';
import { parseTraceKey, toTraceKey } from '../support/trace-keys.ts';
import { type ClientOptions, type ClientTarget, finalCheckClient } from './client.ts';
import { findAccuracyError } from './count-accuracy.ts';
import { type Contents, toSetName } from './export-request.ts';
import type { RecordGenerator } from './log-records.ts';
import type { SimRandom } from './platform/random.ts';
import { groupBySpanId } from './span-id-groups.ts';
import { readSpanTenant, type SimTenants } from './tenants.ts';

export interface SearchClientsOptions extends ClientOptions {
  readonly random: SimRandom;
  /** Waits for a response until the client's timeout. Resolves to null on a timeout or a rejection. */
  readonly awaitResponse: <Result>(target: ClientTarget, response: Promise<Result>) => Promise<Result | null>;
  /** The IDs of all spans that were sent, by trace. */
  readonly sent: ReadonlyMap<string, readonly string[]>;
  /** The IDs of all log records that were sent, by trace. */
  readonly sentRecords: ReadonlyMap<string, readonly string[]>;
  readonly records: RecordGenerator | null;
  readonly tenants: SimTenants;
  /** Returns those of the given spans that have expired by now. */
  readonly filterExpired: (spanIds: readonly string[]) => readonly string[];
}

type SearchPage = Awaited<ReturnType<SearchService['readPage']>>;

interface FoundTrace {
  /** See `toTraceKey`. */
  readonly key: string;
  readonly spans: number;
}

interface SearchResult {
  readonly traces: readonly FoundTrace[];
  readonly pages: number;
  /** Number of spans of each trace that had been sent when the first page arrived. */
  readonly sentBefore: ReadonlyMap<string, number>;
  /** `stale` if any page is stale. */
  readonly consistency: Consistency;
  readonly undrainedMembers: ReadonlySet<string>;
  /** The mode epoch reported by the node that served the last page. */
  readonly epoch: number;
}

const allTime = { fromNs: 0n, toNs: (1n << 64n) - 1n };
const anyTrace: TraceCondition = { kind: 'some', spans: { kind: 'and', operands: [] } };
const hasId = (key: string, id: string): SpanCondition => ({
  kind: 'attribute',
  key,
  test: { kind: 'equals', text: id, isString: true },
});
/** Every page makes progress, so a search over a few dozen traces ends well before this. */
const maxPages = 500;

export class SearchClients {
  readonly #options: SearchClientsOptions;
  /** The spans and records that every linearizable search must find from now on, by trace. */
  readonly #committed = { spans: new Map<string, Set<string>>(), records: new Map<string, Set<string>>() };
  readonly counts = { searches: 0, pagedSearches: 0 };

  constructor(options: SearchClientsOptions) {
    this.#options = options;
  }

  /** Records spans that were acknowledged to a client, or returned by a linearizable read. */
  recordCommitted(trace: string, spanIds: Iterable<string>, contents: Contents): void {
    const committedIds = this.#committed[contents].get(trace) ?? new Set();
    this.#committed[contents].set(trace, committedIds);
    for (const spanId of spanIds) committedIds.add(spanId);
  }

  /** Whether a client should search now. Uses a separate random stream, so it does not affect reads and writes. */
  get isDue(): boolean {
    return this.#options.random.below(8) === 0;
  }

  /** Runs a search for one span, a listing of all traces or a count of all spans, on a random node. */
  async runRandomSearch(client: string): Promise<void> {
    const { random, getTargets, tenants } = this.#options;
    const target = this.#pick(getTargets());
    if (target === undefined) return;
    const choice = random.below(5);
    if (choice === 0) await this.listAll(client, tenants.pickTenant(), target, getTargets);
    else if (choice === 1) await this.groupAll(client, tenants.pickTenant(), target);
    else await this.#findSpan(client, target);
  }

  #pick(targets: readonly ClientTarget[]): ClientTarget | undefined {
    return targets[this.#options.random.below(Math.max(1, targets.length))];
  }

  /** Searches for a span by an attribute that only this span, or only one of its log records, has. */
  async #findSpan(client: string, target: ClientTarget): Promise<void> {
    const { random, apObserver, records, tenants, filterExpired, reportViolation } = this.#options;
    const contents = records !== null && random.below(2) === 0 ? 'records' : 'spans';
    const [sent, key] = contents === 'spans' ? [this.#options.sent, 'span'] : [this.#options.sentRecords, 'record'];
    // Prefer a trace that is still growing.
    const traces = [...sent.keys()].slice(random.below(3) === 0 ? 0 : -4);
    const trace = traces[random.below(Math.max(1, traces.length))] ?? '';
    const spanIds = sent.get(trace) ?? [];
    if (spanIds.length === 0) return;
    const spanId = random.pick(spanIds);
    const isCommitted = this.#committed[contents].get(trace)?.has(spanId) === true;
    const start = apObserver?.beginRead(target.id);
    const requestedConsistency = apObserver === null || random.below(4) === 0 ? 'linearizable' : null;
    // If the log record belongs to a committed span, also match that span's attribute, which tests the join of the two.
    const ownerId = requestedConsistency === null ? undefined : records?.getSpanId(spanId);
    const ownerIds = ownerId !== undefined && this.#committed.spans.get(trace)?.has(ownerId) === true ? [ownerId] : [];
    const operands = [hasId(key, spanId), ...ownerIds.map((id) => hasId('span', id))];
    const condition: TraceCondition = {
      kind: 'some',
      spans: ownerIds.length === 0 ? hasId(key, spanId) : { kind: 'and', operands },
    };
    const { tenant } = parseTraceKey(trace);
    const options = { requestedConsistency, getOtherTargets: () => [], limit: 2 } as const;
    const result = await this.#search(client, target, condition, { ...options, tenant });
    if (result === null) return;
    const [match, ...extraMatches] = result.traces;
    const description = `a search for ${key} ${spanId} of trace ${trace} on ${target.id}`;
    // If the matching span expires between two pages, the rest of the trace can be returned again (invariant Q3).
    const isRepeatedAfterExpiry = (repeat: FoundTrace, previous: FoundTrace | undefined): boolean =>
      repeat.spans < (previous?.spans ?? 0) && filterExpired(this.#options.sent.get(trace) ?? []).length > 0;
    if (
      result.traces.some((found) => found.key !== trace) ||
      extraMatches.some((repeat, index) => !isRepeatedAfterExpiry(repeat, result.traces[index]))
    )
      return reportViolation(`Q1: ${description} returned ${result.traces.map((found) => found.key).join(', ')}`);
    const { consistency, undrainedMembers, epoch } = result;
    const isFound = match !== undefined || filterExpired([spanId, ...ownerIds]).length > 0;
    if (consistency === 'linearizable') {
      if (!isFound && isCommitted)
        return reportViolation(`Q4: ${description} returned nothing, but the ${key} was already acknowledged`);
      if (match !== undefined) this.recordCommitted(trace, [spanId], contents);
    }
    if (start !== undefined) {
      // Apply the AP read checks to this span only.
      const visibleIds = new Set((sent.get(trace) ?? []).filter((id) => id !== spanId || isFound));
      apObserver?.checkRead({
        trace: toSetName(trace, contents),
        node: target.id,
        start,
        consistency,
        spanIds: visibleIds,
        undrainedMembers,
        epoch,
      });
    }
    const otherTenant = tenants.pickTenant();
    if (otherTenant === tenant) return;
    const leaked = await this.#search(client, target, condition, { ...options, tenant: otherTenant });
    if (leaked !== null && leaked.traces.length > 0)
      reportViolation(`R14: ${description} returned a match in tenant ${otherTenant}`);
  }

  /**
   * Lists all traces of a tenant, with the first page from `first` and later pages from random nodes. Resolves to
   * null if a node rejects a page.
   */
  async listAll(
    client: string,
    tenant: string,
    first: ClientTarget,
    getOtherTargets: () => readonly ClientTarget[],
    minPageSize = 1,
  ): Promise<true | null> {
    const { random, filterExpired, reportViolation, sent, apObserver, tenants } = this.#options;
    // In the final check, the cluster may be in AP mode, but every local log has been replicated.
    const requestedConsistency = client === finalCheckClient && apObserver !== null ? null : 'linearizable';
    const committedBefore = this.#copyCommittedSpans(tenant);
    const limit = minPageSize + random.below(8);
    const result = await this.#search(client, first, anyTrace, {
      tenant,
      requestedConsistency,
      getOtherTargets,
      limit,
    });
    if (result === null) return null;
    const description = `a search for all traces (${result.pages} pages)`;
    const matchesByTrace = Map.groupBy(result.traces, ({ key }) => key);
    for (const [trace, { length }] of matchesByTrace) {
      if (tenants.isForeign(trace))
        reportViolation(`R14: ${description} returned trace ${trace}, which belongs to another tenant`);
      // If a trace's newest spans expire between two pages, the rest of the trace can be returned again.
      const spanIds = sent.get(trace);
      if (length > 1 && spanIds !== undefined && filterExpired(spanIds).length === 0)
        reportViolation(`Q3: ${description} returned trace ${trace} twice`);
    }
    if (result.consistency === 'linearizable')
      for (const { key, spans } of result.traces) {
        const maxSpans = result.sentBefore.get(key) ?? 0;
        if (sent.has(key) && spans > maxSpans)
          reportViolation(
            `Q3: ${description} returned ${spans} spans of trace ${key}, but only ${maxSpans} were sent before the first page arrived`,
          );
      }
    for (const [trace, spanIds] of committedBefore) {
      const spans = Math.max(0, ...(matchesByTrace.get(trace) ?? []).map((summary) => summary.spans));
      if (spans >= spanIds.length) continue;
      const minSpans = spanIds.length - filterExpired(spanIds).length;
      if (spans < minSpans)
        reportViolation(
          `Q3: ${description} returned ${spans} spans of trace ${trace}, but ${minSpans} were already acknowledged`,
        );
    }
    return true;
  }

  /**
   * Counts each span of a tenant. Unlike those of count-clients.ts, these spans are resent by other writers, and share
   * trace IDs with other tenants. Resolves to null if the node rejects the query, or does not finish it.
   */
  async groupAll(client: string, tenant: string, target: ClientTarget): Promise<true | null> {
    const { awaitResponse, filterExpired, reportViolation, recordOperation, apObserver, scheduler, tenants } =
      this.#options;
    const startMs = scheduler.nowMs;
    const consistency = client === finalCheckClient && apObserver !== null ? null : 'linearizable';
    const committedIds = [...this.#copyCommittedSpans(tenant).values()].flat();
    const result = await awaitResponse(target, groupBySpanId(tenants.getReadApi(target.store, tenant), consistency));
    const isComplete = result?.isComplete === true;
    recordOperation({ client, node: target.id, action: 'count', startMs, outcome: isComplete ? 'ok' : 'refused' });
    if (!isComplete) return null;
    const { countsById, counted } = result;
    const description = `a scan of tenant ${tenant} on ${target.id}`;
    for (const spanId of committedIds)
      if (!countsById.has(spanId) && filterExpired([spanId]).length === 0)
        reportViolation(`Q6: ${description} did not count span ${spanId}, which was already acknowledged`);
    for (const spanId of countsById.keys())
      if (readSpanTenant(Buffer.from(spanId, 'hex'), 0) !== tenant)
        reportViolation(`R14: ${description} counted span ${spanId}, which belongs to another tenant`);
    const total = countsById.values().reduce((sum, count) => sum + count, 0);
    const error = findAccuracyError(counted, total, total - countsById.size);
    if (error !== null) reportViolation(`Q8: ${description} ${error}`);
    return true;
  }

  #copyCommittedSpans(tenant: string): Map<string, string[]> {
    return new Map(
      [...this.#committed.spans]
        .filter(([trace]) => parseTraceKey(trace).tenant === tenant)
        .map(([trace, spanIds]) => [trace, [...spanIds]]),
    );
  }

  /** Fetches all pages of a search. Returns null if a node rejects a page or times out. */
  async #search(
    client: string,
    first: ClientTarget,
    traces: TraceCondition,
    options: {
      readonly tenant: string;
      readonly requestedConsistency: Consistency | null;
      readonly getOtherTargets: () => readonly ClientTarget[];
      readonly limit: number;
    },
  ): Promise<SearchResult | null> {
    const { random, scheduler, recordOperation, awaitResponse, reportViolation, sent, tenants } = this.#options;
    const { tenant } = options;
    const startMs = scheduler.nowMs;
    const foundTraces: FoundTrace[] = [];
    const undrainedMembers = new Set<string>();
    let sentBefore: SearchResult['sentBefore'] = new Map();
    let consistency: Consistency = 'linearizable';
    let after: SearchPageRequest['after'] = null;
    let target = first;
    for (let pages = 1; pages <= maxPages; pages += 1) {
      const timeBudgetMs = random.pick([0, 10, 400, 400]);
      const request: SearchPageRequest = {
        query: { traces, lastMs: null },
        time: allTime,
        limit: options.limit,
        after,
        timeBudgetMs,
      };
      const page: SearchPage | null = await awaitResponse(
        target,
        tenants.getReadApi(target.store, tenant).searches.readPage(request, options.requestedConsistency),
      );
      if (page === null || page.end.next === null)
        recordOperation({
          client,
          node: target.id,
          action: 'search',
          startMs,
          outcome: page === null ? 'refused' : 'ok',
        });
      if (page === null) return null;
      if (pages === 1) sentBefore = new Map([...sent].map(([trace, { length }]) => [trace, length]));
      for (const { traceId, spans } of page.traces) foundTraces.push({ key: toTraceKey({ tenant, traceId }), spans });
      if (page.consistency === 'stale') consistency = 'stale';
      for (const { member } of selectGaps(page.gaps, 'unreplicated')) undrainedMembers.add(member);
      after = page.end.next;
      if (after === null) {
        this.counts.searches += 1;
        if (pages > 1) this.counts.pagedSearches += 1;
        const { epoch } = target.store.cluster.mode;
        return { traces: foundTraces, pages, sentBefore, consistency, undrainedMembers, epoch };
      }
      // Let other clients write between pages.
      await new Promise<void>((resolve) => void scheduler.after(random.pick([0, 30]), resolve));
      target = this.#pick(options.getOtherTargets()) ?? target;
    }
    reportViolation(`Q5: a search on ${first.id} did not finish within ${maxPages} pages`);
    return null;
  }
}
