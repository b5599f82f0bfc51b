/**
 * The worker's part of an aggregation. It summarizes the selected spans of several segments by class and time step, and
 * returns one partial span to represent each class. The aggregator itself stays on the main thread, where its cost
 * follows the number of classes instead of the number of spans.
 */
import { HistogramAccumulator } from '../../common/duration-histogram.ts';
import { decodeLatin1 } from '../../otlp/encoded-fields.ts';
import { readTenant } from '../../otlp/provenance.ts';
import {
  type AttributeRanges,
  getResourceAttributes,
  getScopeAttributes,
  readStringAttribute,
} from '../../otlp/span-fields.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { type ClassColumn, defineClassColumn, type SpanProjection } from '../../store/segments/class-column.ts';
import { durationColumn, entryColumn, scopeColumn } from '../../store/segments/columns.ts';
import type { ColumnSpec } from '../../store/segments/segment.ts';
import { decodeUtf8 } from '../filter/string-predicates.ts';
import { readSegmentSteps, type StepGrid } from '../scan/step-grid.ts';
import { type ColumnCollector, defineColumnTask } from '../tasks/scan-tasks.ts';
import { restrictToBlocks, type Selection } from '../tasks/selection.ts';
import { type SpanBatch, SpanBatchWriter } from '../tasks/span-batch.ts';
import type { Aggregator, SpanSummary } from './aggregator.ts';
import { CellSummarizer, createSummary } from './cell-summarizer.ts';

export interface SummaryParams extends Pick<Aggregator<unknown>, 'measure' | 'scopeKeys'> {
  readonly projection: SpanProjection;
  readonly grid: StepGrid;
}

export interface ClassSummaries {
  readonly classes: SpanBatch;
  /** Per class: its number of spans. */
  readonly sizes: Float64Array;
  /** `numbersPerCell` numbers for each class and step that has spans. */
  readonly cells: Float64Array;
  /** The histograms of all cells. */
  readonly buckets: Uint16Array;
  readonly counts: Uint32Array;
}

const numbersPerCell = 9;
const workPerYield = 128;
/** The approximate heap size of a cell or a class. */
const objectBytes = 250;

class Cell extends HistogramAccumulator {
  count = 0;
  sumNs = 0;
  shortestNs = Infinity;
  firstMs = Infinity;
  lastMs = -Infinity;

  addSummary(spans: SpanSummary): void {
    this.add(spans);
    this.count += spans.count;
    this.sumNs += spans.sumNs;
    this.shortestNs = Math.min(this.shortestNs, spans.shortestNs);
    this.firstMs = Math.min(this.firstMs, spans.firstMs);
    this.lastMs = Math.max(this.lastMs, spans.lastMs);
  }
}

/** Scopes are interned, so the tasks of a scan, and repeated scans, compute each signature once. */
const lastSignatures = new WeakMap<BlockScope, { readonly keysId: string; readonly signature: string }>();

/** Equal for the scopes that have the same tenant, and the same attributes with these keys. */
function computeScopeSignature(scope: BlockScope, keys: readonly string[]): string {
  const select = (bytes: Uint8Array, { length, start, end }: AttributeRanges): string[] =>
    Array.from({ length }, (_, index) => bytes.subarray(start[index], end[index]))
      .filter((attribute) => keys.includes(decodeUtf8(readStringAttribute(attribute, 0, attribute.length).key)))
      .map((attribute) => decodeLatin1(attribute));
  const { resourceBytes, scopeBytes } = scope;
  return JSON.stringify([
    readTenant(scope),
    select(resourceBytes, getResourceAttributes(resourceBytes)),
    select(scopeBytes, getScopeAttributes(scopeBytes)),
  ]);
}

class SummaryCollector implements ColumnCollector<ClassSummaries> {
  readonly #params: SummaryParams;
  readonly #keysId: string;
  readonly #classColumn: ColumnSpec<ClassColumn>;
  readonly #summarizer = new CellSummarizer();
  readonly #summary = createSummary();
  readonly #classes = new SpanBatchWriter();
  /** By the signature of the scope, and then by partial span. */
  readonly #classNumbers = new Map<string, Map<string, number>>();
  /** Keyed by class number × number of steps + step. */
  readonly #cells = new Map<number, Cell>();
  #classCount = 0;

  constructor(params: SummaryParams) {
    this.#params = params;
    this.#keysId = JSON.stringify(params.scopeKeys);
    this.#classColumn = defineClassColumn(params.projection);
  }

  get memoryBytes(): number {
    return this.#classes.byteLength + objectBytes * this.#cells.size;
  }

  *add(selection: Selection): WaitingJob<void> {
    const [{ reader }, { grid, measure }] = [selection, this.#params];
    const steps = yield* readSegmentSteps(grid, reader);
    if (steps === null) return;
    const { scopes } = yield* reader.read(scopeColumn);
    const classes = yield* reader.read(this.#classColumn);
    const verdicts = yield* restrictToBlocks(selection);
    const durations = measure === 'durations' ? yield* reader.read(durationColumn) : null;
    const entries = measure === 'entry-times' ? yield* reader.read(entryColumn) : null;
    const [cells, summary] = [this.#summarizer, this.#summary];
    const isWhole = typeof verdicts === 'number' && steps.write === null;
    const needsCells = steps.count > 1 || measure !== 'count';
    if (!isWhole || needsCells) {
      cells.begin(classes.codes.length);
      if (steps.write === null) cells.slotCells.fill(0, 0, classes.codes.length);
      else steps.write(cells.slotCells);
      if (typeof verdicts !== 'number') cells.applyVerdicts(verdicts);
    }
    const classSizes = isWhole ? classes.sizes : cells.countClasses(classes.codes, classes.classCount);
    const { groups, sizes, classGroups } = yield* this.#mergeClasses(scopes, classes, classSizes);
    if (!needsCells) {
      for (const [position, group] of groups.entries()) {
        summary.count = sizes[position] as number;
        this.#addSummary(group, steps.first);
      }
      return;
    }
    cells.assignCells(classes.codes, classGroups, groups.length, steps.count);
    if (measure !== 'count') cells.sortSlots();
    for (let cell = 0, cellCount = 0; cell < cells.sizes.length; cell += 1) {
      if (cells.sizes[cell] === 0) continue;
      summary.count = cells.sizes[cell] as number;
      if (durations !== null) cells.summarizeDurations(cell, durations, summary);
      if (entries !== null) cells.summarizeEntryTimes(cell, entries, summary);
      this.#addSummary(groups[cells.getGroup(cell)] as number, steps.first + cells.getStep(cell));
      cellCount += 1;
      if (cellCount % workPerYield === 0) yield;
    }
  }

  /**
   * Maps the segment's classes that have a selected span to the task's classes, which `groups` lists. `classGroups` has
   * the position of each in that list, or -1.
   */
  *#mergeClasses(
    scopes: readonly BlockScope[],
    { scopeNumbers, spans, offsets }: ClassColumn,
    classSizes: Uint32Array,
  ) {
    const [groups, sizes]: [number[], number[]] = [[], []];
    const [positions, tables] = [new Map<number, number>(), [] as Map<string, number>[]];
    const classGroups = new Int32Array(classSizes.length).fill(-1);
    for (let spanClass = 0; spanClass < classSizes.length; spanClass += 1) {
      if (spanClass % workPerYield === workPerYield - 1) yield;
      if (classSizes[spanClass] === 0) continue;
      const scopeNumber = scopeNumbers[spanClass] as number;
      const scope = scopes[scopeNumber] as BlockScope;
      const table = (tables[scopeNumber] ??= this.#getClassNumbers(scope));
      const start = offsets[spanClass] as number;
      const end = offsets[spanClass + 1] as number;
      const key = start === end ? '' : spans.toString('latin1', start, end);
      let group = table.get(key);
      if (group === undefined) {
        table.set(key, (group = this.#classes.add(scope, spans, start, end)));
        this.#classCount += 1;
      }
      let position = positions.get(group);
      if (position === undefined) positions.set(group, (position = groups.push(group) - 1));
      sizes[position] = (sizes[position] ?? 0) + (classSizes[spanClass] as number);
      classGroups[spanClass] = position;
    }
    return { groups, sizes, classGroups };
  }

  #getClassNumbers(scope: BlockScope): Map<string, number> {
    let last = lastSignatures.get(scope);
    if (last?.keysId !== this.#keysId) {
      last = { keysId: this.#keysId, signature: computeScopeSignature(scope, this.#params.scopeKeys) };
      lastSignatures.set(scope, last);
    }
    let table = this.#classNumbers.get(last.signature);
    if (table === undefined) this.#classNumbers.set(last.signature, (table = new Map<string, number>()));
    return table;
  }

  #addSummary(spanClass: number, step: number): void {
    const key = spanClass * this.#params.grid.count + step;
    let cell = this.#cells.get(key);
    if (cell === undefined) this.#cells.set(key, (cell = new Cell()));
    cell.addSummary(this.#summary);
  }

  *finish(): WaitingJob<ClassSummaries> {
    const stepCount = this.#params.grid.count;
    const bucketCount = this.#cells.values().reduce((sum, cell) => sum + cell.buckets.length, 0);
    const [sizes, cells] = [new Float64Array(this.#classCount), new Float64Array(numbersPerCell * this.#cells.size)];
    const [buckets, counts] = [new Uint16Array(bucketCount), new Uint32Array(bucketCount)];
    let [cellCount, bucketEnd] = [0, 0];
    for (const [key, cell] of this.#cells) {
      const spanClass = Math.floor(key / stepCount);
      const { count, sumNs, shortestNs, longestNs, firstMs, lastMs } = cell;
      sizes[spanClass] = (sizes[spanClass] as number) + count;
      buckets.set(cell.buckets, bucketEnd);
      counts.set(cell.counts, bucketEnd);
      bucketEnd += cell.buckets.length;
      const numbers = [spanClass, key % stepCount, count, sumNs, shortestNs, longestNs, firstMs, lastMs, bucketEnd];
      cells.set(numbers, numbersPerCell * cellCount);
      cellCount += 1;
      if (cellCount % workPerYield === 0) yield;
    }
    return { classes: this.#classes.finish(), sizes, cells, buckets, counts };
  }
}

export const summarizeTask = defineColumnTask('summarize', (params: SummaryParams) => new SummaryCollector(params));

/** The summary is valid only during the call. */
export function* visitSummaries(
  { cells, buckets, counts }: ClassSummaries,
  visit: (spanClass: number, step: number, summary: SpanSummary) => void,
): Generator<void, void, void> {
  const summary = createSummary();
  for (let offset = 0, bucketStart = 0; offset < cells.length; offset += numbersPerCell) {
    summary.count = cells[offset + 2] as number;
    summary.sumNs = cells[offset + 3] as number;
    summary.shortestNs = cells[offset + 4] as number;
    summary.longestNs = cells[offset + 5] as number;
    summary.firstMs = cells[offset + 6] as number;
    summary.lastMs = cells[offset + 7] as number;
    const bucketEnd = cells[offset + 8] as number;
    if (buckets.length > 0) {
      summary.buckets = buckets.subarray(bucketStart, bucketEnd);
      summary.counts = counts.subarray(bucketStart, bucketEnd);
    }
    bucketStart = bucketEnd;
    visit(cells[offset] as number, cells[offset + 1] as number, summary);
    if ((offset / numbersPerCell) % workPerYield === workPerYield - 1) yield;
  }
}
