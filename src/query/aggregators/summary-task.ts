/**
 * The worker's part of a statistic. It groups the selected spans by class and time step in a `GroupTable`, and returns
 * one partial span to represent each class. The aggregator then maps the classes to the groups of its response.
 */
import { subBucketBits } from '../../common/duration-buckets.ts';
import { recordWriterKey } from '../../otlp/logs/record-event.ts';
import { readTenant, readWriter } from '../../otlp/provenance.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { SpanProjection } from '../../store/segments/class-column.ts';
import type { StepGrid } from '../time/step-grid.ts';
import { defineColumnTask } from '../tasks/column-task.ts';
import type { PartCollector, PartSelection } from '../tasks/part-collector.ts';
import { type SpanBatch, SpanBatchWriter } from '../tasks/span-batch.ts';
import { GroupTable } from '../vector/group-table.ts';
import type { Kernel } from '../vector/kernel.ts';
import type { Doubles, Vector } from '../vector/operators.ts';
import { PlainForm } from '../vector/part-classes.ts';
import { Fields, type Part } from '../vector/part.ts';
import { ignoreScopes, type PartScopes, ScopeClassifier } from '../vector/scope-classifier.ts';
import { testPlainValues } from '../vector/value-test.ts';
import {
  bitwiseOr,
  minimum,
  no,
  numberCompared,
  numberNever,
  rejected,
  textNever,
  yes,
} from '../vector/vector-constants.ts';
import {
  type BucketResolution,
  createSummary,
  type Measure,
  type SpanSummary,
  type SummarizedAmount,
} from './aggregator.ts';
import { ScopeReducer } from './reduced-scope.ts';

export interface SummaryParams {
  readonly projection: SpanProjection;
  readonly scopeKeys: readonly string[];
  readonly measure: Measure;
  readonly resolution: BucketResolution;
  readonly amount: SummarizedAmount | null;
  readonly grid: StepGrid;
}

export interface SummaryOutput {
  readonly spans: ClassSummaries;
  /** The spans whose amounts are summarized. `spans` has all others. */
  readonly amounts: ClassSummaries | null;
}

export interface ClassSummaries {
  readonly classes: SpanBatch;
  /** Streams of `writeSummaries` in vector/wasm/histograms.ts. The value of a row is the number of its class plus one. */
  readonly chunks: readonly Float64Array[];
}

/** The positions of the numbers in the header of a summary. */
const header = { value: 0, step: 1, spans: 2, sum: 3, min: 4, max: 5, bucketCount: 6, length: 7 };
const workPerYield = 128;
const rowsPerChunk = 512;

/** A scope that represents all those with its key. */
interface ClassScope {
  readonly key: string;
  readonly scope: BlockScope;
}

/** Accumulates one summary for each class of a projection and each step. */
class SummaryTable {
  readonly #fields: Fields;
  readonly #table: GroupTable;
  readonly #mergedBucketBits: number;
  /** By the number that precedes a partial span in the dictionary. */
  readonly #scopes: BlockScope[] = [];
  readonly #scopeNumbers = new Map<string, number>();

  /** `resolution` is null if the table only counts. */
  constructor(kernel: Kernel, projection: SpanProjection, grid: StepGrid, resolution: BucketResolution | null) {
    const numbers = resolution === null ? [] : [{ hasDistribution: resolution !== 'none' }];
    this.#fields = new Fields(projection);
    this.#table = new GroupTable(kernel, { keyCount: 1, hasSteps: grid.count > 1, numbers, distinctCount: 0 });
    this.#mergedBucketBits = resolution === 'coarse' ? subBucketBits : 0;
  }

  get memoryBytes(): number {
    return this.#table.rowBytes;
  }

  readonly #numberScope = ({ key, scope }: ClassScope): number =>
    this.#scopeNumbers.getOrInsertComputed(key, () => this.#scopes.push(scope) - 1);

  *add(
    { part, mask, steps }: PartSelection,
    scopes: PartScopes<ClassScope>,
    amounts: Doubles | null,
  ): WaitingJob<void> {
    const { kernel, slotCount } = part;
    const { op } = kernel;
    const table = this.#table;
    const classes = yield* part.readClasses(this.#fields, scopes);
    const scopeNumbers = kernel.putVector(classes.scopes.map(this.#numberScope));
    const { codes, used } = classes.select(mask);
    const values = op.numberClasses(classes.address, used, scopeNumbers, table.getDictionary(0));
    const rows = table.addRows(slotCount, mask, [op.gather(codes, slotCount, values, rejected)], steps);
    op.countSlots(table.address, rows, slotCount, false);
    if (amounts !== null) op.addAmounts(table.address, 0, rows, amounts, slotCount);
  }

  *finish(): WaitingJob<ClassSummaries> {
    const { kernel, address, rowCount } = this.#table;
    const dictionary = this.#table.getDictionary(0);
    const classes = new SpanBatchWriter();
    for (let value = 1; value < kernel.op.countKeys(dictionary); value += 1) {
      const key = kernel.getKey(dictionary, value);
      classes.add(this.#scopes[key.readInt32LE(0)] as BlockScope, key, 4, key.length);
      if (value % workPerYield === 0) yield;
    }
    const chunks: Float64Array[] = [];
    for (let start = 0; start < rowCount; start += rowsPerChunk) {
      const mark = kernel.op.markScratch();
      const end = Math.min(rowCount, start + rowsPerChunk);
      const stream = kernel.op.writeSummaries(address, start, end, this.#mergedBucketBits);
      chunks.push(new Float64Array(kernel.copyStream(stream).bytes.buffer));
      kernel.op.releaseScratch(mark);
      yield;
    }
    return { classes: classes.finish(), chunks };
  }
}

/** The exclusive bounds of the summarized amounts. Buckets do not tell 0 from 1, and sums of larger values are rounded. */
const amountRange = { above: 1, below: 2 ** 31 };

/** Finds the spans whose amount can be summarized. */
class AmountReader {
  readonly #fields: Fields;
  readonly #form: PlainForm;
  readonly #tests;

  constructor({ key, values }: SummarizedAmount) {
    const test = {
      text: textNever,
      integer: numberCompared,
      double: values === 'numbers' ? numberCompared : numberNever,
    };
    this.#fields = new Fields({ attributeKeys: [key] });
    this.#form = PlainForm.ofSpanAttribute(key);
    this.#tests = [
      { ...test, limit: amountRange.above, verdicts: [no, no, yes, no] },
      { ...test, limit: amountRange.below, verdicts: [yes, no, no, no] },
    ];
  }

  /** Moves those spans from `mask` to the mask of the result. Returns null if there are none. */
  *extract(part: Part, mask: Vector): WaitingJob<{ readonly mask: Vector; readonly amounts: Doubles } | null> {
    const { kernel, slotCount } = part;
    const { op } = kernel;
    const classes = yield* part.readClasses(this.#fields, ignoreScopes(part));
    const { address, count } = classes;
    const form = this.#form.put(kernel);
    const verdicts = op.createVector(yes, count);
    for (const test of this.#tests) op.combine(verdicts, testPlainValues(kernel, classes, form, test), count, minimum);
    if (op.countEqual(verdicts, count, yes) === 0) return null;
    const classMask = op.choose(verdicts, count, yes, 0, rejected);
    const extracted = op.combine(classes.expand(classMask), mask, slotCount, bitwiseOr);
    op.combine(mask, op.choose(extracted, slotCount, 0, rejected, 0), slotCount, bitwiseOr);
    const { codes } = classes.select(extracted);
    return { mask: extracted, amounts: op.gatherDoubles(codes, slotCount, op.readAmounts(address, classMask, form)) };
  }
}

class SummaryCollector implements PartCollector<SummaryOutput> {
  readonly #measure: Measure;
  readonly #classifier: ScopeClassifier<ClassScope>;
  readonly #spans: SummaryTable;
  readonly #amounts: { readonly reader: AmountReader; readonly table: SummaryTable } | null;

  constructor({ measure, resolution, amount, projection, scopeKeys, grid }: SummaryParams, kernel: Kernel) {
    const reducer = new ScopeReducer(scopeKeys);
    const readsWriter = scopeKeys.includes(recordWriterKey);
    const resolutions = { count: null, durations: resolution, 'entry-times': 'none' } as const;
    this.#measure = measure;
    this.#classifier = new ScopeClassifier(
      (stored) => {
        const { scope, signature } = reducer.reduce(stored);
        return { key: JSON.stringify([readTenant(stored), readsWriter && readWriter(stored)]) + signature, scope };
      },
      `summary ${JSON.stringify(scopeKeys)}`,
    );
    this.#spans = new SummaryTable(kernel, projection, grid, resolutions[measure]);
    this.#amounts = amount && {
      reader: new AmountReader(amount),
      table: new SummaryTable(kernel, amount.projection, grid, resolution),
    };
  }

  get memoryBytes(): number {
    return this.#spans.memoryBytes + (this.#amounts?.table.memoryBytes ?? 0);
  }

  *add(selection: PartSelection): WaitingJob<void> {
    const { part, mask } = selection;
    const scopes = yield* this.#classifier.classify(part);
    const extracted = this.#amounts && (yield* this.#amounts.reader.extract(part, mask));
    if (this.#amounts !== null && extracted !== null) {
      yield* this.#amounts.table.add({ ...selection, mask: extracted.mask }, scopes, extracted.amounts);
      if (part.kernel.op.countEqual(mask, part.slotCount, 0) === 0) return;
    }
    yield* this.#spans.add(selection, scopes, yield* this.#readMeasure(part));
  }

  *#readMeasure(part: Part): WaitingJob<Doubles | null> {
    if (this.#measure === 'count') return null;
    if (this.#measure === 'durations') return yield* part.readDurations();
    return part.kernel.op.gatherDoubles(yield* part.readEntries(), part.slotCount, yield* part.readEntryTimes());
  }

  *finish(): WaitingJob<SummaryOutput> {
    return { spans: yield* this.#spans.finish(), amounts: this.#amounts && (yield* this.#amounts.table.finish()) };
  }
}

export const summarizeTask = defineColumnTask(
  'summarize',
  (params: SummaryParams, kernel) => new SummaryCollector(params, kernel),
  { isCached: true },
);

/** Returns the number of spans in each class. */
export function countClassSpans({ classes, chunks }: ClassSummaries): Float64Array {
  const sizes = new Float64Array(classes.spans.length / 3);
  for (const chunk of chunks)
    for (
      let offset = 0;
      offset < chunk.length;
      offset += header.length + 2 * (chunk[offset + header.bucketCount] as number)
    ) {
      const spanClass = (chunk[offset + header.value] as number) - 1;
      sizes[spanClass] = (sizes[spanClass] as number) + (chunk[offset + header.spans] as number);
    }
  return sizes;
}

/** The summary is valid only during the call. */
export function* visitSummaries(
  { chunks }: ClassSummaries,
  visit: (spanClass: number, step: number, summary: SpanSummary) => void,
): Generator<void, void, void> {
  const summary = createSummary();
  let count = 0;
  for (const chunk of chunks)
    for (let offset = 0; offset < chunk.length;) {
      const bucketCount = chunk[offset + header.bucketCount] as number;
      const bucketStart = offset + header.length;
      summary.count = chunk[offset + header.spans] as number;
      summary.sumNs = chunk[offset + header.sum] as number;
      // The amount is either the duration or the time of the entry.
      summary.shortestNs = summary.firstMs = chunk[offset + header.min] as number;
      summary.longestNs = summary.lastMs = chunk[offset + header.max] as number;
      if (bucketCount > 0) {
        summary.buckets = chunk.subarray(bucketStart, bucketStart + bucketCount);
        summary.counts = chunk.subarray(bucketStart + bucketCount, bucketStart + 2 * bucketCount);
      }
      visit((chunk[offset + header.value] as number) - 1, chunk[offset + header.step] as number, summary);
      offset = bucketStart + 2 * bucketCount;
      count += 1;
      if (count % workPerYield === 0) yield;
    }
}
