/**
 * What clients of a simulated cluster see of its searches (invariants Q3 and Q4): a search for a span that was acknowledged
 * finds its trace, and pages from changing nodes hold every trace once. Spans that have expired may be missing.
 */
import type { TraceCondition } from '../../src/query/language/query.ts';
import type { TraceSummary } from '../../src/query/filter/trace-matcher.ts';
import type { Consistency } from '../../src/service/consistency.ts';
import type { Searches, SearchRequest } from '../../src/service/searches.ts';
import type { ClientOptions, ClientTarget } from './client.ts';
import type { SimRandom } from './platform/random.ts';

export interface SearchClientsOptions extends ClientOptions {
  readonly random: SimRandom;
  /** Waits for an answer as long as a client does; null if there is none, or if the node refused. */
  readonly ask: <Answer>(target: ClientTarget, answer: Promise<Answer>) => Promise<Answer | null>;
  /** All spans that were sent, by trace. */
  readonly sent: ReadonlyMap<string, readonly string[]>;
  /** Those of these spans that have expired by now. */
  readonly expired: (spanIds: readonly string[]) => readonly string[];
}

type SearchPage = Awaited<ReturnType<Searches['page']>>;

interface Found {
  readonly traces: readonly TraceSummary[];
  readonly pages: number;
  /** By trace: how many spans had been sent when the first page came. */
  readonly sentBefore: ReadonlyMap<string, number>;
  /** `stale` if any page is. */
  readonly consistency: Consistency;
  readonly unsettled: ReadonlySet<string>;
  /** Of the mode, as the node says it that answered last. */
  readonly epoch: number;
}

const always = { fromNs: 0n, toNs: (1n << 64n) - 1n };
const everything: TraceCondition = { kind: 'some', spans: { kind: 'and', of: [] } };
/** Every page gets further than the one before, so a search for a few dozen traces is over long before. */
const pagesMax = 500;

export class SearchClients {
  readonly #options: SearchClientsOptions;
  /** By trace: the spans that every linearizable search must find from now on. */
  readonly #committed = new Map<string, Set<string>>();
  readonly counts = { searches: 0, pagedSearches: 0 };

  constructor(options: SearchClientsOptions) {
    this.#options = options;
  }

  /** A client was told that these spans are stored, or a linearizable read has shown them. */
  committed(trace: string, spanIds: Iterable<string>): void {
    const committed = this.#committed.get(trace) ?? new Set();
    this.#committed.set(trace, committed);
    for (const spanId of spanIds) committed.add(spanId);
  }

  /** Whether a client should search now. It draws from a stream of its own, so reads and writes stay as they are. */
  get isDue(): boolean {
    return this.#options.random.below(8) === 0;
  }

  /** One search of either kind, through any node. */
  async searchSome(name: string): Promise<void> {
    const { random, getTargets } = this.#options;
    const target = this.#pick(getTargets());
    if (target === undefined) return;
    await (random.below(4) === 0 ? this.listAll(name, target, getTargets) : this.#findSpan(name, target));
  }

  #pick(targets: readonly ClientTarget[]): ClientTarget | undefined {
    return targets[this.#options.random.below(Math.max(1, targets.length))];
  }

  /** Searches for a span by an attribute that no other span has. */
  async #findSpan(name: string, target: ClientTarget): Promise<void> {
    const { random, apObserver, sent, expired, reportViolation } = this.#options;
    // Mostly a trace that still grows.
    const traces = [...sent.keys()].slice(random.below(3) === 0 ? 0 : -4);
    const trace = traces[random.below(Math.max(1, traces.length))] ?? '';
    const spanIds = sent.get(trace) ?? [];
    if (spanIds.length === 0) return;
    const spanId = random.pick(spanIds);
    const isCommitted = this.#committed.get(trace)?.has(spanId) === true;
    const start = apObserver?.reads();
    const test = { kind: 'equals', text: spanId, isString: true } as const;
    const condition: TraceCondition = { kind: 'some', spans: { kind: 'attribute', key: 'span', test } };
    const asked = apObserver === null || random.below(4) === 0 ? 'linearizable' : null;
    const found = await this.#search(name, target, condition, { asked, others: () => [], limit: 2 });
    if (found === null) return;
    const [one, ...others] = found.traces;
    const where = `a search for span ${spanId} of trace ${trace} on ${target.id}`;
    if (others.length > 0 || (one !== undefined && one.traceId !== trace))
      return reportViolation(`Q1: ${where} finds ${found.traces.map(({ traceId }) => traceId).join(', ')}`);
    const { consistency, unsettled, epoch } = found;
    const isFound = one !== undefined || expired([spanId]).length > 0;
    if (consistency === 'linearizable') {
      if (!isFound && isCommitted)
        return reportViolation(`Q4: ${where} finds nothing, but the span was acknowledged before`);
      if (one !== undefined) this.committed(trace, [spanId]);
    }
    // A block can leave the own log between two pages, and then it is above the entry up to which they go (rule S3).
    if (start === undefined || (consistency === 'stale' && found.pages > 1)) return;
    // The rules for reads in mode ap, about this span alone.
    const shown = new Set((sent.get(trace) ?? []).filter((each) => each !== spanId || isFound));
    apObserver?.shown({ trace, node: target.id, start, consistency, spanIds: shown, unsettled, epoch });
  }

  /** Lists all traces, in pages from `first` and then from any of `others`. Resolves with null if a node refused. */
  async listAll(name: string, first: ClientTarget, others: () => readonly ClientTarget[]): Promise<true | null> {
    const { random, expired, reportViolation, sent, apObserver } = this.#options;
    // At last the cluster may be in mode ap, and then all nodes have copied what they took.
    const asked = name === 'at last' && apObserver !== null ? null : 'linearizable';
    const before = new Map([...this.#committed].map(([trace, spanIds]) => [trace, [...spanIds]]));
    const limit = 1 + random.below(8);
    const found = await this.#search(name, first, everything, { asked, others, limit });
    if (found === null) return null;
    const where = `a search for all traces, in ${found.pages} pages,`;
    const times = Map.groupBy(found.traces, ({ traceId }) => traceId);
    for (const [trace, { length }] of times) {
      // If the newest spans of a trace expire between two pages, the rest of it can come again.
      const spanIds = sent.get(trace);
      if (length > 1 && spanIds !== undefined && expired(spanIds).length === 0)
        reportViolation(`Q3: ${where} finds trace ${trace} twice`);
    }
    if (found.consistency === 'linearizable')
      for (const { traceId, spans } of found.traces) {
        const most = found.sentBefore.get(traceId) ?? 0;
        if (sent.has(traceId) && spans > most)
          reportViolation(
            `Q3: ${where} finds ${spans} spans of trace ${traceId}, but ${most} were sent before the first page came`,
          );
      }
    for (const [trace, spanIds] of before) {
      const spans = Math.max(0, ...(times.get(trace) ?? []).map((summary) => summary.spans));
      if (spans >= spanIds.length) continue;
      const left = spanIds.length - expired(spanIds).length;
      if (spans < left)
        reportViolation(`Q3: ${where} finds ${spans} spans of trace ${trace}, but ${left} were acknowledged before`);
    }
    return true;
  }

  /** All pages of a search; null if a node refused one, or did not answer. */
  async #search(
    name: string,
    first: ClientTarget,
    traces: TraceCondition,
    how: { readonly asked: Consistency | null; readonly others: () => readonly ClientTarget[]; readonly limit: number },
  ): Promise<Found | null> {
    const { random, scheduler, recordOperation, ask, reportViolation, sent } = this.#options;
    const startMs = scheduler.nowMs;
    const all: TraceSummary[] = [];
    const unsettled = new Set<string>();
    let sentBefore: Found['sentBefore'] = new Map();
    let consistency: Consistency = 'linearizable';
    let after: SearchRequest['after'] = null;
    let target = first;
    for (let pages = 1; pages <= pagesMax; pages += 1) {
      const workMs = random.pick([0, 10, 400, 400]);
      const request: SearchRequest = { query: { traces, lastMs: null }, time: always, limit: how.limit, after, workMs };
      const page: SearchPage | null = await ask(target, target.store.searches.page(request, how.asked));
      if (page === null || page.end.next === null)
        recordOperation({
          client: name,
          node: target.id,
          action: 'search',
          startMs,
          outcome: page === null ? 'refused' : 'ok',
        });
      if (page === null) return null;
      if (pages === 1) sentBefore = new Map([...sent].map(([trace, { length }]) => [trace, length]));
      all.push(...page.traces);
      if (page.consistency === 'stale') consistency = 'stale';
      for (const node of page.undrainedMembers) unsettled.add(node);
      after = page.end.next;
      if (after === null) {
        this.counts.searches += 1;
        if (pages > 1) this.counts.pagedSearches += 1;
        const { epoch } = target.store.cluster.mode;
        return { traces: all, pages, sentBefore, consistency, unsettled, epoch };
      }
      // Others write meanwhile.
      await new Promise<void>((resolve) => void scheduler.after(random.pick([0, 30]), resolve));
      target = this.#pick(how.others()) ?? target;
    }
    reportViolation(`Q5: a search on ${first.id} does not end within ${pagesMax} pages`);
    return null;
  }
}
