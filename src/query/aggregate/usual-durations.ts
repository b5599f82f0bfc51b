/**
 * How long calls usually take, by operation: what a slow one is compared with. It comes from the rows of the index, so only
 * the labels of spans can choose which operations count, and minutes count whole.
 */
import { type CountedDurations, DurationSum, withinNs } from '../../common/duration-quantile.ts';
import type { UsualCalls } from '../../common/http-answers.ts';
import { limits } from '../../common/limits.ts';
import { tellingAddress } from '../../otlp/called-address.ts';
import { isAmong, type Services } from '../../otlp/services.ts';
import type { RowLabels, SpanRow, SpanRows } from '../../store/blocks/span-rows.ts';
import { countedSpans } from '../language/counted-spans.ts';
import { formatQuery } from '../language/format-query.ts';
import { compilePruner, type Pruner } from '../filter/pruning.ts';
import type { SpanCondition, TraceCondition } from '../language/query.ts';
import { spanKinds } from '../language/query-words.ts';
import { durationsOf, sumOf } from './statistics.ts';

/** Whole minutes since the Unix epoch: [first, end). */
export interface Minutes {
  readonly first: number;
  readonly end: number;
}

/** Operations in an answer. */
const operationsMax = 200;
const rowsPerStep = 64;

interface OpenCalls extends UsualCalls {
  calls: number;
  readonly fineDurations: DurationSum;
}

export class UsualDurations {
  readonly #pruner: Pruner;
  readonly #minutes: Minutes;
  readonly #services: Services;
  readonly #operations = new Map<string, OpenCalls>();
  #hasMore = false;
  /** Of all spans that can match, also those of operations that are not listed. */
  readonly all = new DurationSum();

  /** Throws a PatternError if the query has a pattern that is wrong or too large. */
  constructor(query: TraceCondition, minutes: Minutes, services: Services) {
    this.#pruner = compilePruner(countedSpans(query));
    this.#minutes = minutes;
    this.#services = services;
  }

  /** There are more operations than those that are listed. */
  get hasMore(): boolean {
    return this.#hasMore || this.#operations.size > operationsMax;
  }

  /** Those of `all`. */
  get calls(): number {
    return sumOf(this.all.counts);
  }

  get operations(): UsualCalls[] {
    return busiest([...this.#operations.values()]);
  }

  /** A job that can pause. */
  *add({ labels, rows }: SpanRows): Generator<void, boolean, void> {
    const byNumber = labels.map((each) => this.#callsOf(each));
    let seen = 0;
    for (const row of rows) {
      seen += 1;
      if (seen % rowsPerStep === 0) yield;
      if (row.minute < this.#minutes.first || row.minute >= this.#minutes.end) continue;
      const calls = byNumber[row.series];
      if (calls === undefined) continue;
      const durations = durationsOf(row);
      this.all.add(durations);
      if (calls === null) this.#hasMore = true;
      else addRow(calls, row, durations);
    }
    return true;
  }

  /** undefined: such spans do not count. null: nobody knows their operation. */
  #callsOf(labels: RowLabels | null): OpenCalls | null | undefined {
    // Spans of any labels could be those of other services.
    if (labels === null) return this.#services === null ? null : undefined;
    if (!isAmong(this.#services, labels.service)) return undefined;
    const { service, operation: name, isOthers, isCut, to } = labels;
    if (this.#pruner.decide(isOthers ? { ...labels, isCut: true } : labels) === false) return undefined;
    if (isOthers || isCut) return null;
    const kind = spanKinds[labels.kind] ?? 'unknown';
    const key = keyOf({ service, name, kind, to });
    const known = this.#operations.get(key);
    if (known !== undefined) return known;
    if (this.#operations.size >= limits.statisticsSeriesMax) return null;
    const calls = { service, name, kind, to, calls: 0, fineDurations: new DurationSum() };
    this.#operations.set(key, calls);
    return calls;
  }
}

function addRow(calls: OpenCalls, { counts }: SpanRow, durations: CountedDurations): void {
  calls.calls += sumOf(counts);
  calls.fineDurations.add(durations);
}

/** The same for the same calls. */
export const keyOf = ({ service, name, kind, to }: Pick<UsualCalls, 'service' | 'name' | 'kind' | 'to'>): string =>
  [service, name, kind, to].join('\0');

/** Those that are listed, the ones with the most calls first. */
export const busiest = (operations: readonly UsualCalls[]): UsualCalls[] =>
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
export function slowForTheirKind(operations: readonly UsualCalls[]): SpanCondition {
  const ofKnownKinds = operations.filter(({ kind }) => spanKinds.some((one) => one === kind));
  const byName = Map.groupBy(ofKnownKinds, ({ service, name, kind }) => keyOf({ service, name, kind, to: '' }));
  const slow: SpanCondition[] = [];
  let characters = 0;
  const alikeCalls = [...byName.values()].flatMap((calls) => {
    const byAddress = Map.groupBy(calls, ({ name, to }) => tellingAddress(name, to));
    return Array.from(byAddress, ([address, alike]) => ({ alike, went: wentTo(address, [...byAddress.keys()]) }));
  });
  for (const { alike, went } of alikeCalls) {
    const [{ service, name, kind }] = alike as [UsualCalls, ...UsualCalls[]];
    const durations = new DurationSum();
    for (const { fineDurations } of alike) durations.add(fineDurations);
    const usualNs = withinNs(durations, usualShare);
    if (usualNs === null || sumOf(durations.counts) < callsMin || durations.longestNs <= usualNs) continue;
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
