/**
 * Divides an aggregation into passes whose tables fit in memory (docs/explore.md). Most need only one.
 *
 * 1. With too many groups, a ranking finds the top ones, and a final pass computes all values for those.
 * 2. A long query can repeat a pass for each hash partition of the groups or of the distinct values. Partitions are
 *    disjoint, so their top groups can be merged and their distinct counts added. That requires one snapshot, which
 *    short queries lack. They keep sketches beside their values, and fall back to the marked estimate.
 */
import type { AggregateResponse, AggregateRow, MeasureValue, UnsearchedRange } from '../common/aggregate-response.ts';
import { mergeGaps } from '../common/gaps.ts';
import { limits } from '../common/limits.ts';
import { MiB, nsPerMs } from '../common/units.ts';
import type { Executor } from '../platform/executor.ts';
import { allKeys, type KeyPartition, splitPartition } from '../query/budget/key-partition.ts';
import { listRootOperandCaveats } from '../query/measure/caveats.ts';
import { type GroupKeyValues, hashGroupKey } from '../query/measure/group-keys.ts';
import { GroupRanking, type MeasureRequest } from '../query/measure/report/group-ranking.ts';
import { isDistinctCount } from '../query/measure/measure-plan.ts';
import { MeasureReport, type MeasureResult } from '../query/measure/report/measure-report.ts';
import { type MeasureTable, type TableOverflow, TableOverflowError } from '../query/measure/measure-table.ts';
import { rankGroups } from '../query/measure/report/rank-groups.ts';
import type { TabulationRequest } from '../query/measure/tabulate-spans.ts';
import type { QueryProgress } from '../query/budget/progress.ts';
import type { TimeRangeNs } from '../query/time/time-range.ts';
import type { RetainedTabulation, StatisticsService } from './statistics.ts';
import type { Consistency, Freshness } from './views/consistency.ts';

export interface MeasureReads {
  readonly statistics: Pick<StatisticsService, 'tabulateSpans'>;
  readonly executor: Pick<Executor, 'run'>;
  /** Present only in a long query. */
  readonly progress?: QueryProgress | undefined;
}

type Coverage = Pick<RetainedTabulation, 'completeFromMs' | 'retainedFromMs'>;

export interface Measurement {
  readonly result: MeasureResult;
  readonly freshness: Freshness;
  readonly notSearched: readonly UnsearchedRange[];
  readonly maxDuplicates: number;
  readonly caveats: ReadonlySet<string>;
}

export const isOverflow = (error: unknown, cause: TableOverflow['cause']): boolean =>
  error instanceof TableOverflowError && error.overflow.cause === cause;

/** What can be partitioned, named after the overflow that calls for it. */
type Dimension = 'tallies' | 'values';

/** The share of a table's memory that a partition is planned to use. */
const targetLoad = 0.85;
/** Larger tables take too long to summarize every second. */
const maxPartialTableBytes = 8 * MiB;

export class MeasurePasses {
  readonly #reads: MeasureReads;
  readonly #consistency: Consistency | null;
  #request: MeasureRequest;
  /** The number of partitions to try first. Null if one is known to be too few. */
  readonly #partitionCounts: Record<Dimension, number | null> = { tallies: 1, values: 1 };
  /** Passes that have been announced to the progress, but have not started. */
  #announcedPasses = 1;
  // These combine all passes that did not overflow.
  #freshness: Freshness | null = null;
  #coverage: Coverage = { completeFromMs: 0, retainedFromMs: 0 };
  #maxDuplicates = 0;
  readonly #caveats = new Set<string>();

  constructor(reads: MeasureReads, consistency: Consistency | null, request: MeasureRequest) {
    const exactState = reads.progress === undefined ? 'both' : 'values';
    this.#reads = reads;
    this.#consistency = consistency;
    this.#request = { ...request, distinctState: request.isEstimate === true ? 'sketches' : exactState };
  }

  /** Rejects with a `TableOverflowError` if the aggregation does not fit, and with the errors of any read. */
  async run(): Promise<Measurement> {
    const first = await this.#runFirstPass().catch((error: unknown) => {
      const hasGroups = (this.#request.by ?? []).length > 0;
      // An export needs all groups, so it divides its partition instead.
      if (hasGroups && this.#request.rowPartition != null) throw error;
      if (isOverflow(error, 'values') && !hasGroups) this.#partitionCounts.values = null;
      else if (hasGroups && (isOverflow(error, 'values') || isOverflow(error, 'tallies'))) return this.#rankGroups();
      else throw error;
      return null;
    });
    const result = first === null || first instanceof GroupRanking ? await this.#measureTopGroups(first) : first;
    const maxDuplicates = Math.min(this.#maxDuplicates, result.total.spans);
    const rootCaveats =
      result.total.spans > 0 ? listRootOperandCaveats(this.#request.measures, result.total.values) : [];
    return {
      result,
      freshness: this.#freshness as Freshness,
      notSearched: this.#notSearched,
      maxDuplicates,
      caveats: new Set([...this.#caveats, ...rootCaveats]),
    };
  }

  /** Resolves with only a ranking if there are too many groups to keep a series for each. */
  #runFirstPass(): Promise<MeasureResult | GroupRanking> {
    return this.#withTable<MeasureResult | GroupRanking>(this.#withPartials(this.#request, null), (table) => {
      // If estimates have ranked the groups, the result must be marked as an estimate too.
      if (!table.hasValues) this.#request = { ...this.#request, distinctState: 'sketches' };
      if (!table.hasSteps) return rankGroups(table, this.#request, new GroupRanking(this.#request));
      return new MeasureReport(table, this.#request).build(this.#notSearched, null);
    });
  }

  #rankGroups(): Promise<GroupRanking> {
    const { measures, sortPosition = 0, isEstimate } = this.#request;
    const request: MeasureRequest = {
      ...this.#request,
      measures: measures.slice(sortPosition, sortPosition + 1),
      sortPosition: 0,
      stepMs: null,
      heatmap: null,
      distinctState: isEstimate === true ? 'sketches' : 'values',
    };
    // The final pass follows.
    this.#reads.progress?.expectScans(1);
    return this.#runPartitioned('tallies', request, async (partitions) => {
      const ranking = new GroupRanking(request);
      for (const groupPartition of partitions) await this.#rankPartition({ ...request, groupPartition }, ranking);
      this.#announcedPasses += 1;
      return ranking;
    });
  }

  #rankPartition(request: MeasureRequest, ranking: GroupRanking): Promise<GroupRanking> {
    return this.#runPartitioned('values', request, async ([first = allKeys, ...rest]) => {
      const table = await this.#tabulate({ ...request, valuePartition: first });
      try {
        if (rest.length > 0) table.discardValues();
        for (const valuePartition of rest)
          await this.#withTable({ ...request, valuePartition }, (part) => table.addValueCounts(part));
        return await this.#reads.executor.run(rankGroups(table, request, ranking));
      } finally {
        table.release();
      }
    });
  }

  /** All values come from this pass, so they agree with each other even if spans arrive during a short query. */
  #measureTopGroups(ranking: GroupRanking | null): Promise<MeasureResult> {
    const selectedGroups = ranking?.listTopIds().map((id) => hashGroupKey(JSON.parse(id) as GroupKeyValues)) ?? null;
    const request = { ...this.#request, selectedGroups };
    const isDistinct = request.measures.map(isDistinctCount);
    // Without a snapshot, the order of the groups may have changed since their ranking.
    const order = this.#reads.progress === undefined ? null : ranking;
    return this.#runPartitioned('values', request, async (partitions) => {
      let sum: MeasureResult | null = null;
      for (const valuePartition of partitions) {
        const query = partitions.length === 1 ? this.#withPartials(request, order) : { ...request, valuePartition };
        const part = await this.#withTable(query, (table) =>
          new MeasureReport(table, request).build(this.#notSearched, order),
        );
        sum = sum === null ? part : addDistinctCounts(sum, part, isDistinct);
      }
      return { ...(sum as MeasureResult), groupCount: ranking?.groupCount ?? 0 };
    });
  }

  /** Calls `run` with more partitions each time it overflows in this dimension. */
  async #runPartitioned<Result>(
    dimension: Dimension,
    request: MeasureRequest,
    run: (partitions: readonly KeyPartition[]) => Promise<Result>,
  ): Promise<Result> {
    const maxCount = this.#reads.progress === undefined ? 1 : limits.queryPartitionsMax;
    for (;;) {
      const count = (this.#partitionCounts[dimension] ??= await this.#predictPartitionCount(dimension, request));
      try {
        this.#announcePasses(count);
        return await run(splitPartition(allKeys, count));
      } catch (error) {
        if (!isOverflow(error, dimension) || count >= maxCount) throw error;
        this.#partitionCounts[dimension] = count === 1 ? null : Math.min(maxCount, 2 * count);
      }
    }
  }

  /**
   * Measures the smallest allowed partition. If even that overflows, the query is refused after less than one scan,
   * and as soon as it is certain to exceed the limit.
   */
  async #predictPartitionCount(dimension: Dimension, request: MeasureRequest): Promise<number> {
    const sample = { index: 0, count: limits.queryPartitionsMax };
    const table = await this.#tabulate({
      ...request,
      valuePartition: sample,
      ...(dimension === 'tallies' && { groupPartition: sample }),
    });
    const { tallyBytes, valueBytes, maxBytes, hasValues } = table;
    table.release();
    // Groups leave half of the table for their values.
    const load =
      dimension === 'values'
        ? valueBytes / Math.max(1, maxBytes - tallyBytes)
        : ((hasValues ? 2 : 1) * tallyBytes) / maxBytes;
    return Math.min(sample.count, Math.max(2, Math.ceil((sample.count * load) / targetLoad)));
  }

  async #withTable<Result>(
    query: TabulationRequest,
    read: (table: MeasureTable) => Generator<void, Result, void>,
  ): Promise<Result> {
    const table = await this.#tabulate(query);
    try {
      return await this.#reads.executor.run(read(table));
    } finally {
      table.release();
    }
  }

  /** Runs one pass. The caller must release the table. */
  async #tabulate(query: TabulationRequest): Promise<MeasureTable> {
    const { statistics, progress } = this.#reads;
    this.#announcePasses(1);
    this.#announcedPasses -= 1;
    const { result, ...freshness } = await statistics
      .tabulateSpans(this.#consistency, query)
      .finally(() => progress?.setPartial(null));
    const { table } = result;
    if (table.overflow !== null) {
      table.release();
      throw new TableOverflowError(table.overflow, table.plan);
    }
    this.#freshness = { ...freshness, gaps: mergeGaps(this.#freshness?.gaps ?? [], freshness.gaps) };
    for (const caveat of table.caveats) this.#caveats.add(caveat);
    this.#maxDuplicates = Math.max(this.#maxDuplicates, result.maxDuplicates);
    this.#coverage = {
      completeFromMs: Math.max(this.#coverage.completeFromMs, result.completeFromMs),
      retainedFromMs: Math.max(this.#coverage.retainedFromMs, result.retainedFromMs),
    };
    return table;
  }

  #announcePasses(count: number): void {
    if (count <= this.#announcedPasses) return;
    this.#reads.progress?.expectScans(count - this.#announcedPasses);
    this.#announcedPasses = count;
  }

  get #notSearched(): UnsearchedRange[] {
    return listUnsearchedRanges(this.#request.time, this.#coverage);
  }

  /** Offers the table's contents as a partial response while it is being filled. */
  #withPartials(request: MeasureRequest, ranking: GroupRanking | null): TabulationRequest {
    if (request.shape === 'groups') return request;
    const { progress, executor } = this.#reads;
    const notSearched = listUnsearchedRanges(request.time, { completeFromMs: Infinity, retainedFromMs: 0 });
    const buildPartial = async (table: MeasureTable): Promise<AggregateResponse | null> => {
      if (!table.hasSteps || table.hasOverflowed || table.tallyBytes + table.valueBytes > maxPartialTableBytes)
        return null;
      const result = await executor.run(new MeasureReport(table, request).build(notSearched, ranking));
      return { ...result, counted: 'all', isComplete: false, notSearched, warnings: ['The query is still running.'] };
    };
    return { ...request, onScan: (table) => progress?.setPartial(() => buildPartial(table)) };
  }
}

/** Adds the results of two partitions of the distinct values, whose other measures are equal. */
function addDistinctCounts(sum: MeasureResult, part: MeasureResult, isDistinct: readonly boolean[]): MeasureResult {
  const add = (position: number, a: MeasureValue, b: MeasureValue | undefined): MeasureValue =>
    isDistinct[position] === true && a !== null ? Number(a) + Number(b ?? 0) : a;
  // After a timeout or expiry, which the response reports, a later pass can lack rows.
  const addRows = <Row extends AggregateRow>(a: Row, b: AggregateRow | null | undefined): Row => ({
    ...a,
    values: a.values.map((value, i) => add(i, value, b?.values[i])),
    ...(a.series && {
      series: a.series.map((values, i) => values.map((value, step) => add(i, value, b?.series?.[i]?.[step]))),
    }),
  });
  const partGroups = new Map(part.groups.map((group) => [JSON.stringify(group.key), group]));
  return {
    ...sum,
    groups: sum.groups.map((group) => addRows(group, partGroups.get(JSON.stringify(group.key)))),
    others: sum.others && addRows(sum.others, part.others),
    total: addRows(sum.total, part.total),
  };
}

function listUnsearchedRanges(time: TimeRangeNs, { retainedFromMs, completeFromMs }: Coverage): UnsearchedRange[] {
  const [fromMs, toMs] = [Number(time.fromNs / nsPerMs), Number((time.toNs + nsPerMs - 1n) / nsPerMs)];
  const ranges: UnsearchedRange[] = [
    { fromMs, toMs: Math.min(toMs, retainedFromMs), reason: 'expired' },
    // Imported and late spans can be in the log although their time has expired.
    {
      fromMs: retainedFromMs < Math.min(toMs, completeFromMs) ? Math.max(fromMs, retainedFromMs) : fromMs,
      toMs: Math.min(toMs, completeFromMs),
      reason: 'timeout',
    },
  ];
  return ranges.filter((range) => range.fromMs < range.toMs);
}
