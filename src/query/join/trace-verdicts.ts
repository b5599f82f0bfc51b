/**
 * Decides a query for a table of candidate traces, with one search per group: the probe side of a hash join.
 *
 * The logic is three-valued (Kleene). A group is unknown if its search did not finish, or if a log record can change
 * its result. A group that tests relatives can only be refuted. The caller must read a trace whole if that leaves its verdict unknown, so no verdict is ever a guess.
 */
import { applyComparison } from '../filter/value-predicates.ts';
import { everySpan, type SpanCondition, type TraceCondition } from '../language/query.ts';
import { toRecordCondition } from '../language/record-condition.ts';
import type { ReadView } from '../read-view.ts';
import { allTime, type TimeRangeNs } from '../time/time-range.ts';
import type { FindRequest, JoinSource, RowVisitor } from './join-source.ts';
import { createRowSink, roundingErrorNs, type TraceTable } from './trace-table.ts';
import { listImpliedGroups, testsRelatives, withoutRelativeTests } from '../language/relatives.ts';

export interface JoinQuery {
  readonly traces: TraceCondition;
  /** Every candidate has a span that meets this condition, apart from its tests of relatives. */
  readonly driver: SpanCondition;
  /** Where the spans of positive groups must start. Negated groups and durations always cover the whole log. */
  readonly groupTime: TimeRangeNs;
}

/** Returns null if the result is unknown. With `isPartial`, the trace may have had further spans. */
type RowTest = (row: number, isPartial: boolean) => boolean | null;
type Group = Extract<TraceCondition, { readonly spans: SpanCondition }>;
type Probe = Pick<FindRequest, 'condition' | 'contents' | 'time' | 'times'>;

/** The results of a probe for a row. A row that it did not cover has 0. */
const [absent, present] = [1, 2];

const listLeaves = (query: TraceCondition): TraceCondition[] =>
  'operands' in query ? query.operands.flatMap(listLeaves) : [query];

/** One search for the traces that have a matching span. */
interface GroupSearch {
  readonly group: Group;
  /** The group's own condition or, if that tests relatives, one that it implies. */
  readonly spans: SpanCondition;
  readonly time: TimeRangeNs;
}

function listSearches({ traces, driver, groupTime }: JoinQuery): GroupSearch[] {
  return listLeaves(traces)
    .filter((leaf) => 'spans' in leaf)
    .flatMap((group) => {
      const spans = withoutRelativeTests(group.spans);
      const isDriver = group.kind === 'some' && group.spans === driver;
      const own = isDriver ? [] : [{ group, spans, time: group.kind === 'some' ? groupTime : allTime }];
      return [...own, ...listImpliedGroups(group.spans).map((implied) => ({ group, spans: implied, time: allTime }))];
    });
}

const hasDuration = ({ traces }: JoinQuery): boolean => listLeaves(traces).some(({ kind }) => kind === 'duration');

export const countProbes = (query: JoinQuery): number => listSearches(query).length + Number(hasDuration(query));

/** Returns the memory that the verdicts take per candidate. */
export const measureVerdictBytes = (query: JoinQuery): number => 2 + countProbes(query) + (hasDuration(query) ? 16 : 0);

export class TraceVerdicts {
  readonly #executor: ReadView['executor'];
  readonly #source: JoinSource;
  readonly #table: TraceTable;
  readonly #query: JoinQuery;
  readonly #groupStates: ReadonlyMap<GroupSearch, Uint8Array>;
  readonly #recordStates: Uint8Array;
  readonly #mayBePartial: Uint8Array;
  readonly #test: RowTest;
  /** Per row: the first start and the last end. Null until they are complete. */
  #extentsNs: Float64Array | null = null;

  constructor({ executor }: ReadView, source: JoinSource, table: TraceTable, query: JoinQuery) {
    this.#executor = executor;
    this.#source = source;
    this.#table = table;
    this.#query = query;
    this.#groupStates = new Map(listSearches(query).map((search) => [search, new Uint8Array(table.size)]));
    this.#recordStates = new Uint8Array(table.size);
    this.#mayBePartial = new Uint8Array(table.size);
    this.#test = this.#compile(query.traces);
  }

  /** Returns whether the trace matches, or null if that is unknown. */
  get(row: number): boolean | null {
    return this.#test(row, this.#mayBePartial[row] === 1);
  }

  /** Each search covers only the undecided traces. None is started if there are at most `fewTraces` of them. */
  async decide(deadlineMs: number, fewTraces: number): Promise<void> {
    const probe = async (request: Probe, visit: RowVisitor): Promise<Uint32Array | null> => {
      const table = this.#table;
      const rows = await this.#executor.run(table.selectRows((row) => this.get(row) === null));
      if (rows.length <= fewTraces) return null;
      const among = await this.#executor.run(table.selectIds(rows));
      const near = request.times === undefined ? table.getTimeRange(rows) : undefined;
      const options = { among, near, deadlineMs, isTracked: request.contents === 'spans' };
      const sink = createRowSink(among, (position, firstNs, lastNs) =>
        visit(rows[position] as number, firstNs, lastNs),
      );
      const { state } = await this.#source.find({ ...request, ...options }, sink);
      return state === 'complete' ? rows : null;
    };
    const fill = async (states: Uint8Array, request: Probe): Promise<void> => {
      const rows = (await probe(request, (found) => (states[found] = present))) ?? [];
      for (let position = 0; position < rows.length; position += 1) states[rows[position] as number] ||= absent;
    };
    const operands = Array.from(this.#groupStates.keys(), ({ spans }) => spans);
    const records = toRecordCondition({ kind: 'or', operands }, { includesNegated: true });
    if (records !== null) await fill(this.#recordStates, { condition: records, contents: 'records', time: allTime });
    for (const [{ spans, time }, states] of this.#groupStates)
      await fill(states, { condition: spans, contents: 'spans', time });
    if (!hasDuration(this.#query)) return;
    const extentsNs = new Float64Array(2 * this.#table.size).fill(Number.NaN);
    const request = { condition: everySpan, contents: 'spans', time: allTime, times: 'extent' } as const;
    const rows = await probe(request, (row, startNs, endNs) => {
      if (!((extentsNs[2 * row] as number) <= startNs)) extentsNs[2 * row] = startNs;
      if (!((extentsNs[2 * row + 1] as number) >= endNs)) extentsNs[2 * row + 1] = endNs;
    });
    if (rows !== null) this.#extentsNs = extentsNs;
  }

  /** Withdraws the verdicts that an expired span could change. */
  async checkExpiry(deadlineMs: number): Promise<void> {
    const [table, mayBePartial] = [this.#table, this.#mayBePartial];
    const rows = await this.#executor.run(table.selectRows((row) => this.#test(row, true) !== this.get(row)));
    if (rows.length === 0) return;
    const sink = createRowSink(table.ids, (row) => (mayBePartial[row] = 1));
    const among = await this.#executor.run(table.selectIds(rows));
    if (!(await this.#source.findExpired(among, sink, deadlineMs))) mayBePartial.fill(1);
  }

  #compile(condition: TraceCondition): RowTest {
    if ('spans' in condition) return this.#compileGroup(condition);
    if (condition.kind === 'duration') {
      const limitNs = Number(condition.ns);
      return (row, isPartial) => {
        const startNs = this.#extentsNs?.[2 * row] ?? 0;
        const excessNs = (this.#extentsNs?.[2 * row + 1] ?? 0) - startNs - limitNs;
        // Spans without a start time have rules of their own (see `extendInterval`).
        const isKnown = startNs > 0 && (excessNs > roundingErrorNs || (excessNs < -roundingErrorNs && !isPartial));
        return isKnown ? applyComparison(excessNs, condition.operator, 0) : null;
      };
    }
    const [tests, decisive] = [condition.operands.map((operand) => this.#compile(operand)), condition.kind === 'or'];
    return (row, isPartial) => {
      let result: boolean | null = !decisive;
      for (const test of tests) {
        const verdict = test(row, isPartial);
        if (verdict === decisive) return decisive;
        if (verdict === null) result = null;
      }
      return result;
    };
  }

  #compileGroup(group: Group): RowTest {
    const isSome = group.kind === 'some';
    const tests = [...this.#groupStates]
      .filter(([search]) => search.group === group)
      .map(([{ spans }, states]) => this.#compileSearch(spans, states, isSome));
    if (!testsRelatives(group)) return tests[0] ?? (() => true);
    return (row, isPartial) => (tests.some((test) => test(row, isPartial) === !isSome) ? !isSome : null);
  }

  #compileSearch(spans: SpanCondition, states: Uint8Array, isSome: boolean): RowTest {
    const canRecordMatch = toRecordCondition(spans) !== null;
    const canRecordRefute = toRecordCondition({ kind: 'not', operands: spans }) !== null;
    return (row, isPartial) => {
      const mayHaveRecords = this.#recordStates[row] !== absent;
      if (states[row] === present) return canRecordRefute && mayHaveRecords ? null : isSome;
      return states[row] !== absent || isPartial || (canRecordMatch && mayHaveRecords) ? null : !isSome;
    };
  }
}
