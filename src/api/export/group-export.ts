/**
 * Lists all groups of an aggregation as a table. Each step is an aggregation of its own. If its groups do not fit in one
 * table, each hash partition of them is. Counts show which of many steps can be skipped.
 */
import type { AggregateResponse, AggregateRow, MeasureValue } from '../../common/aggregate-response.ts';
import { toRowLabels } from '../../common/aggregate-table.ts';
import { othersLabel, toKeyLabel } from '../../common/key-labels.ts';
import { durationOperand, formatMeasure, type SpanMeasure } from '../../common/measures.ts';
import { nsPerMs } from '../../common/units.ts';
import type { TableColumn, TableEncoder, TableRow } from '../../query/export/table-encoder.ts';
import { allKeys, type KeyPartition, splitPartition } from '../../query/budget/key-partition.ts';
import { widenQuery } from '../../query/measure/amounts/amount-conditions.ts';
import type { MeasureRequest } from '../../query/measure/report/group-ranking.ts';
import { createMeasureGrid, needsJoin } from '../../query/measure/measure-plan.ts';
import { findGridStep, getStepRange, getStepStartNs } from '../../query/time/step-grid.ts';
import type { TimeRangeNs } from '../../query/time/time-range.ts';
import { type MeasuredSpans, measurePartition } from '../../service/measure-spans.ts';
import type { Consistency } from '../../service/views/consistency.ts';
import { chartStepBounds } from '../parameters/measure-steps.ts';
import type { ExportPart, RunQuery } from './export-part.ts';
import { GroupLedger } from './group-ledger.ts';
import { countSpans } from './span-counts.ts';
import { type ArchiveMode, readFromSources } from '../../service/read-sources.ts';

export interface GroupExportRequest extends MeasureRequest {
  readonly consistency: Consistency | null;
  readonly archive: ArchiveMode;
}

const partitionFanOut = 4;
const rowsPerPart = 2_048;
/** Up to this number of steps, counting their spans first would cost more than it saves. */
const maxUncountedSteps = 40;

export const listGroupColumns = ({ stepMs = null, by = [], measures }: MeasureRequest): TableColumn[] => [
  ...(stepMs === null ? [] : [{ name: 'time', kind: 'time' } as const]),
  ...by.map((name) => ({ name, kind: 'label' }) as const),
  ...measures.map((measure) => ({ name: formatMeasure(measure), kind: 'amount' }) as const),
];

export class GroupExport {
  readonly #run: RunQuery;
  readonly #request: GroupExportRequest;
  readonly #encoder: TableEncoder;
  readonly #grid;
  readonly #ledger: GroupLedger;
  /** The steps before this one are done. */
  #nextStep = 0;
  /** The result of a step without spans, once one has been measured. */
  #emptyResult: AggregateResponse | null = null;

  constructor(run: RunQuery, request: GroupExportRequest, encoder: TableEncoder) {
    this.#run = run;
    this.#request = request;
    this.#encoder = encoder;
    this.#grid = createMeasureGrid(request);
    this.#ledger = new GroupLedger(request);
  }

  async *listParts(): AsyncGenerator<ExportPart> {
    const { time, by = [], measures } = this.#request;
    const { count } = this.#grid;
    if (by.length === 0) yield { minTotalRows: count };
    // A call counts in the step of the span that reports it, which need not be a measured one.
    if (count <= maxUncountedSteps || measures.some(({ kind }) => kind === 'cost')) yield* this.#measureSteps(count);
    else {
      // The first step is always measured, so that an invalid query fails before the response starts.
      yield* this.#measureSteps(1);
      yield* this.#measureOccupiedSteps(time);
      yield* this.#skipSteps(count);
    }
    yield { warnings: this.#ledger.listWarnings() };
  }

  async *#measureOccupiedSteps(time: TimeRangeNs): AsyncGenerator<ExportPart> {
    const { traces, stepMs } = this.#request;
    const sliceMs = Math.max(stepMs ?? 0, chartStepBounds.unitMs);
    // A span that does not match can still contribute amounts, and so can a log record without a span.
    const probes = this.#request.measures.flatMap((measure): SpanMeasure[] => {
      if (!('operand' in measure) || measure.operand === durationOperand) return [];
      return [measure.kind === 'distinct' ? measure : { kind: 'max', operand: measure.operand }];
    });
    const query = { ...this.#request, traces: widenQuery(traces), probes };
    const { slices, hasTimedOut, gaps } = await countSpans(this.#run, query, time, sliceMs);
    yield { gaps };
    for (const { count, ...slice } of slices) {
      if (count === 0 && !hasTimedOut) continue;
      const isDivisible = slices.length > 1 && slice.toNs - slice.fromNs > 2n * BigInt(sliceMs) * nsPerMs;
      if (isDivisible) yield* this.#measureOccupiedSteps(slice);
      else {
        yield* this.#skipSteps(findGridStep(this.#grid, slice.fromNs));
        yield* this.#measureSteps(findGridStep(this.#grid, slice.toNs) + 1);
      }
    }
  }

  /** Without keys, even an empty step has a row. */
  async *#skipSteps(end: number): AsyncGenerator<ExportPart> {
    if ((this.#request.by ?? []).length > 0) this.#nextStep = Math.max(this.#nextStep, end);
    while (this.#nextStep < end && this.#emptyResult === null) yield* this.#measureSteps(this.#nextStep + 1);
    while (this.#nextStep < end) {
      const steps = Array.from({ length: Math.min(rowsPerPart, end - this.#nextStep) }, (_, n) => this.#nextStep + n);
      this.#nextStep += steps.length;
      yield* this.#encode(steps.map((step) => this.#toRow(step, [], (this.#emptyResult as AggregateResponse).total)));
    }
  }

  async *#measureSteps(end: number): AsyncGenerator<ExportPart> {
    const { by = [] } = this.#request;
    for (; this.#nextStep < end; this.#nextStep += 1) {
      const step = this.#nextStep;
      const request = { ...this.#request, time: getStepRange(this.#grid, step), stepMs: null, limit: Infinity };
      let doneShare = 0;
      for await (const [partition, measured] of this.#listPartitions(request, allKeys)) {
        const { result, gaps } = measured;
        const { groups, others, total } = result;
        const data = step === 0 && doneShare === 0 ? this.#encoder.encodeHeader() : '';
        doneShare += 1 / partition.count;
        this.#ledger.addPartition(measured, partition);
        yield { data, fraction: (step + doneShare) / this.#grid.count, gaps, warnings: result.warnings };
        if (total.spans === 0 && total.values.every((value) => (value ?? 0) === 0)) this.#emptyResult ??= result;
        const rows = groups.map((group) => this.#toRow(step, group.key.map(toKeyLabel), group));
        // In a partition, this row also has the groups of the other partitions.
        if (others !== null && partition.count === 1)
          rows.push(this.#toRow(step, toRowLabels(othersLabel, by), others));
        yield* this.#encode(by.length === 0 ? [this.#toRow(step, [], total)] : rows);
      }
      this.#ledger.finishStep();
    }
  }

  async *#listPartitions(
    request: GroupExportRequest,
    rowPartition: KeyPartition,
  ): AsyncGenerator<readonly [KeyPartition, MeasuredSpans]> {
    const sources = { ...request, dependsOnWholeTraces: needsJoin(request) };
    const result = await this.#run((reads) =>
      readFromSources(reads.searches, sources, (includesArchive) =>
        measurePartition(reads, request.consistency, { ...request, includesArchive, rowPartition }),
      ),
    );
    if (result !== null) yield [rowPartition, result];
    else for (const part of splitPartition(rowPartition, partitionFanOut)) yield* this.#listPartitions(request, part);
  }

  #toRow(step: number, labels: readonly string[], { values }: AggregateRow): TableRow {
    const time = (this.#request.stepMs ?? null) === null ? [] : [Number(getStepStartNs(this.#grid, step) / nsPerMs)];
    return [...time, ...labels, ...values].map((value: MeasureValue) => (value === null ? null : [value]));
  }

  *#encode(rows: readonly TableRow[]): Generator<ExportPart> {
    for (let start = 0; start < rows.length; start += rowsPerPart) {
      const part = rows.slice(start, start + rowsPerPart);
      const { text, notes } = this.#encoder.encode(part);
      yield { data: text, rows: part.length, notes };
    }
  }
}
