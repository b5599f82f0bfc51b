/**
 * How long calls usually take, by operation: what a slow one is compared with. It comes from the rows of the index, so only
 * the labels of spans can choose which operations count, and minutes count whole.
 */
import {
  type DurationHistogram,
  HistogramAccumulator,
  joinedDurations,
  computeQuantileNs,
} from '../../common/duration-histogram.ts';
import type { CountAccuracy, OperationBaseline } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { minuteMs } from '../../common/units.ts';
import { getDistinguishingAddress } from '../../otlp/peer-address.ts';
import type { RollupLabels, Rollup, Rollups } from '../../store/blocks/rollups.ts';
import { toDurationHistogram, sumCounts } from '../counts.ts';
import { compilePruner, type Pruner } from '../filter/pruning.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import { formatQuery } from '../language/format-query.ts';
import { spanKinds } from '../language/keywords.ts';
import { everySpan, type SpanCondition, type TraceCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { computeCompleteFromMs } from '../scan/rollups.ts';
import { type TimeRangeMs, toTimeRangeNs } from '../time-range.ts';
import { aggregate, type Aggregator } from './aggregate.ts';
import { mergeByKey, mergeMore, mergeSummarisedFrom, moreIf, type Summarised } from './merge.ts';
import { countedOnce, mayBeTwice } from './repeated-spans.ts';

/** Operations in an answer. */
const operationsMax = 200;

interface OpenCalls extends OperationBaseline {
  calls: number;
  readonly fineDurations: HistogramAccumulator;
}

interface Baselines {
  readonly operations: readonly OperationBaseline[];
  /** The durations of all calls that can match, including those of unlisted operations. */
  readonly all: DurationHistogram;
  readonly hasMore: boolean;
}

export interface UsualAnswer extends Summarised, TimeRangeMs, Omit<Baselines, 'hasMore'> {
  readonly counted: CountAccuracy;
}

/** Covers every minute that `time` touches. Throws a PatternError if the query has an invalid or oversized pattern. */
export async function computeBaselines(view: ReadView, time: TimeRangeMs, query: TraceCondition): Promise<UsualAnswer> {
  const range = {
    fromMs: Math.floor(time.fromMs / minuteMs) * minuteMs,
    toMs: Math.ceil(time.toMs / minuteMs) * minuteMs,
  };
  const request = { condition: everySpan, time: toTimeRangeNs(range) };
  const { operations, all, hasMore, counted, uncounted } = await aggregate(
    view,
    request,
    () => new UsualDurations(query),
  );
  return { ...range, operations, all, counted, summarisedFrom: computeCompleteFromMs(uncounted), ...moreIf(hasMore) };
}

/** All results must cover the same time range. */
export function mergeBaselines(results: readonly UsualAnswer[]): Omit<UsualAnswer, 'fromMs' | 'toMs'> {
  const merged = mergeByKey(
    results.flatMap(({ operations }) => operations),
    keyOf,
    (a, b) => ({
      ...a,
      calls: a.calls + b.calls,
      fineDurations: joinedDurations([a.fineDurations, b.fineDurations]),
    }),
  );
  const operations = busiest(merged);
  const all = joinedDurations(results.map((result) => result.all));
  return {
    operations,
    all,
    counted: countedOnce(sumCounts(all.counts), sumCounts(results.map(mayBeTwice))),
    summarisedFrom: mergeSummarisedFrom(results),
    ...mergeMore(results, operations.length < merged.length),
  };
}

class UsualDurations implements Aggregator<Baselines> {
  readonly #pruner: Pruner;
  readonly #operations = new Map<string, OpenCalls>();
  readonly #all = new HistogramAccumulator();
  /** By series number in the current batch. See `#callsOf`. */
  #batch: (OpenCalls | null | undefined)[] = [];
  #hasUnlisted = false;

  constructor(query: TraceCondition) {
    this.#pruner = compilePruner(getPrimarySpanCondition(query));
  }

  get spans(): number {
    return sumCounts(this.#all.counts);
  }

  selects(labels: RollupLabels | null): boolean {
    return labels === null || this.#pruner.evaluate(labels.isOthers ? { ...labels, isCut: true } : labels) !== false;
  }

  beginRollups({ labels }: Rollups): Iterable<void> {
    this.#batch = labels.map((series) => this.#callsOf(series));
    return [];
  }

  addRollup(_: RollupLabels | null, row: Rollup): void {
    const calls = this.#batch[row.series];
    if (calls === undefined) return;
    const durations = toDurationHistogram(row);
    this.#all.add(durations);
    if (calls === null) this.#hasUnlisted = true;
    else {
      calls.calls += sumCounts(row.counts);
      calls.fineDurations.add(durations);
    }
  }

  addUnlabeled(row: Rollup): void {
    this.addRollup(null, row);
  }

  result(): Baselines {
    const hasMore = this.#hasUnlisted || this.#operations.size > operationsMax;
    return { operations: busiest([...this.#operations.values()]), all: this.#all, hasMore };
  }

  /** Returns undefined if such spans do not count, and null if their operation cannot be listed. */
  #callsOf(labels: RollupLabels | null): OpenCalls | null | undefined {
    if (!this.selects(labels)) return undefined;
    if (labels === null || labels.isOthers || labels.isCut) return null;
    const { service, operation: name, to } = labels;
    const kind = spanKinds[labels.kind] ?? 'unknown';
    const key = keyOf({ service, name, kind, to });
    const known = this.#operations.get(key);
    if (known !== undefined) return known;
    if (this.#operations.size >= limits.statisticsSeriesMax) return null;
    const calls = { service, name, kind, to, calls: 0, fineDurations: new HistogramAccumulator() };
    this.#operations.set(key, calls);
    return calls;
  }
}

/** The same for the same calls. */
const keyOf = ({ service, name, kind, to }: Pick<OperationBaseline, 'service' | 'name' | 'kind' | 'to'>): string =>
  [service, name, kind, to].join('\0');

/** Those that are listed, the ones with the most calls first. */
const busiest = (operations: readonly OperationBaseline[]): OperationBaseline[] =>
  operations
    .filter(({ calls }) => calls > 0)
    .toSorted((one, other) => other.calls - one.calls || (keyOf(one) < keyOf(other) ? -1 : 1))
    .slice(0, operationsMax);

/** Of fewer calls, a twentieth is none. */
const callsMin = 20;
const usualShare = 0.95;

/**
 * The slowest twentieth of the calls of each operation, and to each address: requests to a slow server always take long. The
 * busiest operations come first: a gateway sends the condition to its cells as text, and a query has a limit.
 */
export function slowForTheirKind(operations: readonly OperationBaseline[]): SpanCondition {
  const ofKnownKinds = operations.filter(({ kind }) => spanKinds.some((one) => one === kind));
  const byName = Map.groupBy(ofKnownKinds, ({ service, name, kind }) => keyOf({ service, name, kind, to: '' }));
  const slow: SpanCondition[] = [];
  let characters = 0;
  const alikeCalls = [...byName.values()].flatMap((calls) => {
    const byAddress = Map.groupBy(calls, ({ name, to }) => getDistinguishingAddress(name, to));
    return Array.from(byAddress, ([address, alike]) => ({ alike, went: wentTo(address, [...byAddress.keys()]) }));
  });
  for (const { alike, went } of alikeCalls) {
    const [{ service, name, kind }] = alike as [OperationBaseline, ...OperationBaseline[]];
    const durations = new HistogramAccumulator();
    for (const { fineDurations } of alike) durations.add(fineDurations);
    const usualNs = computeQuantileNs(durations, usualShare);
    if (usualNs === null || sumCounts(durations.counts) < callsMin || durations.longestNs <= usualNs) continue;
    const condition: SpanCondition = {
      kind: 'and',
      of: [
        { kind: 'service', test: { kind: 'equals', text: service } },
        { kind: 'operation', test: { kind: 'equals', text: name } },
        { kind: 'span-kind', value: spanKinds.findIndex((one) => one === kind) },
        ...went,
        { kind: 'duration', compare: '>', ns: BigInt(usualNs) },
      ],
    };
    characters += formatQuery({ traces: { kind: 'some', spans: condition }, lastMs: null }).length;
    if (characters > limits.suggestedQueryCharactersMax) break;
    slow.push(condition);
  }
  return { kind: 'or', of: slow };
}

/** What tells the calls to one of several addresses from the others; empty: all that no address tells apart. */
function wentTo(address: string, all: readonly string[]): readonly SpanCondition[] {
  const to = (text: string): SpanCondition => ({ kind: 'to', test: { kind: 'equals', text } });
  if (all.length === 1) return [];
  return address === '' ? all.flatMap((one) => (one === '' ? [] : [{ kind: 'not', of: to(one) }])) : [to(address)];
}
