/**
 * The worker's part of a statistic. It groups the selected spans by class and time step in a `GroupTable`, and returns
 * one partial span to represent each class. The aggregator then maps the classes to the groups of its response.
 */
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
import type { SpanProjection } from '../../store/segments/class-column.ts';
import { decodeUtf8 } from '../filter/string-predicates.ts';
import type { StepGrid } from '../time/step-grid.ts';
import { defineColumnTask } from '../tasks/column-task.ts';
import type { PartCollector, PartSelection } from '../tasks/part-collector.ts';
import { type SpanBatch, SpanBatchWriter } from '../tasks/span-batch.ts';
import { GroupTable } from '../vector/group-table.ts';
import type { Kernel } from '../vector/kernel.ts';
import { Fields } from '../vector/part.ts';
import { ScopeClassifier } from '../vector/scope-classifier.ts';
import { rejected } from '../vector/vector-constants.ts';
import { type Aggregator, createSummary, type SpanSummary } from './aggregator.ts';

export interface SummaryParams extends Pick<Aggregator<unknown>, 'measure' | 'scopeKeys'> {
  readonly projection: SpanProjection;
  readonly grid: StepGrid;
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

class SummaryCollector implements PartCollector<ClassSummaries> {
  readonly #measure: SummaryParams['measure'];
  readonly #fields: Fields;
  readonly #classifier;
  readonly #table: GroupTable;
  /** Each scope that represents others, by the number that precedes a partial span in the dictionary. */
  readonly #scopes: BlockScope[] = [];
  readonly #scopeNumbers = new Map<string, number>();

  constructor({ measure, projection, scopeKeys, grid }: SummaryParams, kernel: Kernel) {
    const keysId = JSON.stringify(scopeKeys);
    const numbers = measure === 'count' ? [] : [{ hasDistribution: measure === 'durations' }];
    this.#measure = measure;
    this.#fields = new Fields(projection);
    this.#classifier = new ScopeClassifier((scope) => {
      let last = lastSignatures.get(scope);
      if (last?.keysId !== keysId) {
        last = { keysId, signature: computeScopeSignature(scope, scopeKeys) };
        lastSignatures.set(scope, last);
      }
      return { key: last.signature, scope };
    });
    this.#table = new GroupTable(kernel, { keyCount: 1, hasSteps: grid.count > 1, numbers, distinctCount: 0 });
  }

  get memoryBytes(): number {
    return this.#table.rowBytes;
  }

  *add({ part, mask, steps }: PartSelection): WaitingJob<void> {
    const { kernel, slotCount } = part;
    const { op } = kernel;
    const table = this.#table;
    const classes = yield* part.readClasses(this.#fields, yield* this.#classifier.classify(part));
    const scopeNumbers = classes.scopes.map(({ key, scope }) => {
      const number = this.#scopeNumbers.get(key) ?? this.#scopes.push(scope) - 1;
      this.#scopeNumbers.set(key, number);
      return number;
    });
    const { codes, used } = classes.select(mask);
    const values = op.numberClasses(classes.address, used, kernel.putVector(scopeNumbers), table.getDictionary(0));
    const rows = table.addRows(slotCount, mask, [op.gather(codes, slotCount, values, rejected)], steps);
    op.countSlots(table.address, rows, slotCount, false);
    if (this.#measure === 'count') return;
    const amounts =
      this.#measure === 'durations'
        ? yield* part.readDurations()
        : op.gatherDoubles(yield* part.readEntries(), slotCount, yield* part.readEntryTimes());
    op.addAmounts(table.address, 0, rows, amounts, slotCount);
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
      const stream = kernel.op.writeSummaries(address, start, Math.min(rowCount, start + rowsPerChunk));
      chunks.push(new Float64Array(kernel.copyStream(stream).bytes.buffer));
      kernel.op.releaseScratch(mark);
      yield;
    }
    return { classes: classes.finish(), chunks };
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
