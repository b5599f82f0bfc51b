/**
 * The worker's part of an aggregation. It summarizes the selected spans of several segments by class and time step, and
 * returns one partial span to represent each class. The aggregator itself stays on the main thread, where its cost
 * follows the number of classes instead of the number of spans.
 */
import { HistogramAccumulator } from '../../common/duration-histogram.ts';
import { decodeLatin1 } from '../../otlp/encoded-fields.ts';
import { recordWriterKey } from '../../otlp/logs/record-event.ts';
import { readTenant, readWriter } from '../../otlp/provenance.ts';
import {
  type AttributeRanges,
  getResourceAttributes,
  getScopeAttributes,
  readStringAttribute,
} from '../../otlp/span-fields.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { type ClassColumn, defineClassColumn, type SpanProjection } from '../../store/segments/class-column.ts';
import { durationColumn, entryColumn, readScopes } from '../../store/segments/columns.ts';
import type { ColumnSpec } from '../../store/segments/segment.ts';
import { decodeUtf8 } from '../filter/string-predicates.ts';
import { readSegmentSteps } from '../scan/segment-steps.ts';
import type { StepGrid } from '../scan/step-grid.ts';
import { type ColumnCollector, defineColumnTask } from '../tasks/column-task.ts';
import type { ColumnSelection } from '../tasks/selection.ts';
import { type SpanBatch, SpanBatchWriter } from '../tasks/span-batch.ts';
import type { Aggregator, SpanSummary } from './aggregator.ts';
import { TallySummarizer, createSummary } from './tally-summarizer.ts';

export interface SummaryParams extends Pick<Aggregator<unknown>, 'measure' | 'scopeKeys'> {
  readonly projection: SpanProjection;
  readonly grid: StepGrid;
}

export interface ClassSummaries {
  readonly classes: SpanBatch;
  /** Per class: its number of spans. */
  readonly sizes: Float64Array;
  /** `numbersPerTally` numbers for each class and step that has spans. */
  readonly tallies: Float64Array;
  /** The histograms of all tallies. */
  readonly buckets: Uint16Array;
  readonly counts: Uint32Array;
}

const numbersPerTally = 9;
const workPerYield = 128;
/** The approximate heap size of a tally or a class. */
const objectBytes = 250;

class Tally extends HistogramAccumulator {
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
    keys.includes(recordWriterKey) && readWriter(scope),
    select(resourceBytes, getResourceAttributes(resourceBytes)),
    select(scopeBytes, getScopeAttributes(scopeBytes)),
  ]);
}

class SummaryCollector implements ColumnCollector<ClassSummaries> {
  readonly #params: SummaryParams;
  readonly #keysId: string;
  readonly #classColumn: ColumnSpec<ClassColumn>;
  readonly #summarizer = new TallySummarizer();
  readonly #summary = createSummary();
  readonly #classes = new SpanBatchWriter();
  /** By the signature of the scope, and then by partial span. */
  readonly #classNumbers = new Map<string, Map<string, number>>();
  /** Keyed by class number × number of steps + step. */
  readonly #tallies = new Map<number, Tally>();
  #classCount = 0;

  constructor(params: SummaryParams) {
    this.#params = params;
    this.#keysId = JSON.stringify(params.scopeKeys);
    this.#classColumn = defineClassColumn(params.projection);
  }

  get memoryBytes(): number {
    return this.#classes.byteLength + objectBytes * this.#tallies.size;
  }

  *add({ reader, verdicts }: ColumnSelection): WaitingJob<void> {
    const { grid, measure } = this.#params;
    const steps = yield* readSegmentSteps(grid, reader);
    if (steps === null) return;
    const scopes = yield* readScopes(reader);
    const classes = yield* reader.read(this.#classColumn);
    const durations = measure === 'durations' ? yield* reader.read(durationColumn) : null;
    const entries = measure === 'entry-times' ? yield* reader.read(entryColumn) : null;
    const [tallies, summary] = [this.#summarizer, this.#summary];
    const isWhole = typeof verdicts === 'number' && steps.write === null;
    const needsTallies = steps.count > 1 || measure !== 'count';
    if (!isWhole || needsTallies) {
      tallies.begin(classes.slotCount);
      if (steps.write === null) tallies.slotTallies.fill(0, 0, classes.slotCount);
      else steps.write(tallies.slotTallies);
      if (typeof verdicts !== 'number') tallies.applyVerdicts(verdicts);
    }
    const classSizes = isWhole ? classes.sizes : tallies.countClasses(classes.codes, classes.classCount);
    const { groups, sizes, classGroups } = yield* this.#mergeClasses(scopes, classes, classSizes);
    if (!needsTallies) {
      for (const [position, group] of groups.entries()) {
        summary.count = sizes[position] as number;
        this.#addSummary(group, steps.first);
      }
      return;
    }
    tallies.assignTallies(classes.codes, classGroups, groups.length, steps.count);
    if (measure !== 'count') tallies.sortSlots();
    for (let tally = 0, tallyCount = 0; tally < tallies.sizes.length; tally += 1) {
      if (tallies.sizes[tally] === 0) continue;
      summary.count = tallies.sizes[tally] as number;
      if (durations !== null) tallies.summarizeDurations(tally, durations, summary);
      if (entries !== null) tallies.summarizeEntryTimes(tally, entries, summary);
      this.#addSummary(groups[tallies.getGroup(tally)] as number, steps.first + tallies.getStep(tally));
      tallyCount += 1;
      if (tallyCount % workPerYield === 0) yield;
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
    let tally = this.#tallies.get(key);
    if (tally === undefined) this.#tallies.set(key, (tally = new Tally()));
    tally.addSummary(this.#summary);
  }

  *finish(): WaitingJob<ClassSummaries> {
    const stepCount = this.#params.grid.count;
    const bucketCount = this.#tallies.values().reduce((sum, tally) => sum + tally.buckets.length, 0);
    const [sizes, tallies] = [
      new Float64Array(this.#classCount),
      new Float64Array(numbersPerTally * this.#tallies.size),
    ];
    const [buckets, counts] = [new Uint16Array(bucketCount), new Uint32Array(bucketCount)];
    let [tallyCount, bucketEnd] = [0, 0];
    for (const [key, tally] of this.#tallies) {
      const spanClass = Math.floor(key / stepCount);
      const { count, sumNs, shortestNs, longestNs, firstMs, lastMs } = tally;
      sizes[spanClass] = (sizes[spanClass] as number) + count;
      buckets.set(tally.buckets, bucketEnd);
      counts.set(tally.counts, bucketEnd);
      bucketEnd += tally.buckets.length;
      const numbers = [spanClass, key % stepCount, count, sumNs, shortestNs, longestNs, firstMs, lastMs, bucketEnd];
      tallies.set(numbers, numbersPerTally * tallyCount);
      tallyCount += 1;
      if (tallyCount % workPerYield === 0) yield;
    }
    return { classes: this.#classes.finish(), sizes, tallies, buckets, counts };
  }
}

export const summarizeTask = defineColumnTask('summarize', (params: SummaryParams) => new SummaryCollector(params), {
  isCached: true,
});

/** The summary is valid only during the call. */
export function* visitSummaries(
  { tallies, buckets, counts }: ClassSummaries,
  visit: (spanClass: number, step: number, summary: SpanSummary) => void,
): Generator<void, void, void> {
  const summary = createSummary();
  for (let offset = 0, bucketStart = 0; offset < tallies.length; offset += numbersPerTally) {
    summary.count = tallies[offset + 2] as number;
    summary.sumNs = tallies[offset + 3] as number;
    summary.shortestNs = tallies[offset + 4] as number;
    summary.longestNs = tallies[offset + 5] as number;
    summary.firstMs = tallies[offset + 6] as number;
    summary.lastMs = tallies[offset + 7] as number;
    const bucketEnd = tallies[offset + 8] as number;
    if (buckets.length > 0) {
      summary.buckets = buckets.subarray(bucketStart, bucketEnd);
      summary.counts = counts.subarray(bucketStart, bucketEnd);
    }
    bucketStart = bucketEnd;
    visit(tallies[offset] as number, tallies[offset + 1] as number, summary);
    if ((offset / numbersPerTally) % workPerYield === workPerYield - 1) yield;
  }
}
