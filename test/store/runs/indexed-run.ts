/** A run index in memory, beside its packs. */
import { expect } from 'vitest';
import { readFields } from '../../../src/otlp/encoded-fields.ts';
import { kindTag, linksTag, nameTag, SpanFields, statusTag } from '../../../src/otlp/span-fields.ts';
import { runSync, synchronousExecutor } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { runWaitingJob, type WaitingJob, waitFor } from '../../../src/platform/waiting-job.ts';
import type { Kernel } from '../../../src/query/vector/kernel.ts';
import { PackPart } from '../../../src/query/vector/pack-part.ts';
import { Fields, type Part } from '../../../src/query/vector/part.ts';
import { RunBatch, type RunReader } from '../../../src/query/vector/run-batch.ts';
import { RunPart } from '../../../src/query/vector/run-part.ts';
import { rejected, unresolved } from '../../../src/query/vector/vector-constants.ts';
import type { Entry } from '../../../src/raft/types.ts';
import { Pack } from '../../../src/store/packs/pack.ts';
import { buildRunIndex } from '../../../src/store/runs/run-builder.ts';
import type { RunLayout } from '../../../src/store/runs/run-format.ts';
import { Segment, SegmentReader } from '../../../src/store/segments/segment.ts';
import { acquireKernel, readVector } from '../../query/vector/kernel-fixtures.ts';
import { packEntries } from '../packs/pack-fixtures.ts';
import { collectValues } from './collect-values.ts';

const noCache = {
  internScope: <Scope>(scope: Scope) => scope,
  get: () => undefined,
  hasRoom: () => false,
  add: () => false,
};
export const run = <Result>(job: WaitingJob<Result>): Promise<Result> => runWaitingJob(synchronousExecutor, job);

export class IndexedRun {
  readonly records: Uint8Array[];
  readonly chunks: Uint8Array[];
  readonly packReaders: SegmentReader[];
  readonly reader: RunReader;
  readonly first: number;

  constructor(entries: readonly Entry[], entriesPerPack = 2) {
    const groups = Map.groupBy(entries, (_, position) => Math.floor(position / entriesPerPack));
    this.records = Array.from(groups.values(), (group) => packEntries(group));
    this.chunks = runSync(buildRunIndex(this.records, realCodec));
    const packs = this.records.map((record) => new Pack(record, realCodec));
    this.packReaders = packs.map(
      (pack) =>
        new SegmentReader(new Segment(pack, pack), {
          columns: noCache,
          openPack: () => waitFor(Promise.resolve(pack)),
        }),
    );
    const range = { first: (packs[0] as Pack).first, last: (packs.at(-1) as Pack).last };
    this.first = range.first;
    const batch = new RunBatch([new Segment(range, range)], {
      codec: realCodec,
      columns: noCache,
      readChunks: async (requests) => requests.map(({ chunks }) => chunks.map((n) => this.chunks[n] as Uint8Array)),
    });
    this.reader = batch.runs[0] as RunReader;
  }

  async readLayout(): Promise<RunLayout> {
    return (await run(this.reader.readDirectory())).layout;
  }

  async listParts(kernel = acquireKernel()): Promise<RunPart[]> {
    await this.readLayout();
    const scopes = await run(this.reader.readScopes());
    return scopes.map((partScopes, number) => new RunPart(kernel, this.reader, number, partScopes));
  }

  async listPackParts(kernel = acquireKernel()): Promise<PackPart[]> {
    const parts = await Promise.all(this.packReaders.map((reader) => run(PackPart.open(kernel, reader))));
    return parts.filter((part) => part !== null);
  }

  /** Describes every span that the index covers, in a canonical order. */
  async describe(
    source: 'index' | 'packs',
    keys: readonly string[],
    kernel: Kernel = acquireKernel(),
  ): Promise<string[]> {
    const uncovered = Array.from((await this.readLayout()).uncoveredEntries, (entry) => this.first + entry);
    const spans: [entry: number, description: string][] = [];
    const mark = kernel.op.markScratch();
    for (const part of source === 'index' ? await this.listParts(kernel) : await this.listPackParts(kernel))
      spans.push(
        ...(await run(describeSlots(part, part instanceof PackPart ? part.reader.segment.first : this.first, keys))),
      );
    kernel.op.releaseScratch(mark);
    return spans
      .filter(([entry]) => source === 'index' || !uncovered.includes(entry))
      .map(String)
      .toSorted();
  }
}

/** Links come last in a run index. No reader depends on their position among the other owners of attributes. */
function moveLinksLast(span: Uint8Array): Buffer {
  const fields = readFields(span).map(({ tag, fieldOffset }, position, all) => ({
    rank: tag === linksTag ? 1 : 0,
    bytes: span.subarray(fieldOffset, all[position + 1]?.fieldOffset),
  }));
  return Buffer.concat(fields.toSorted((a, b) => a.rank - b.rank).map(({ bytes }) => bytes));
}

function* describeSlots(part: Part, firstEntry: number, keys: readonly string[]): WaitingJob<[number, string][]> {
  const { kernel, slotCount, scopes } = part;
  const projection = { fieldTags: [nameTag, kindTag, statusTag], attributeKeys: keys, readsRoot: true };
  const classes = yield* part.readClasses(new Fields(projection), { distinct: scopes, positions: [...scopes.keys()] });
  const descriptions: string[] = [];
  const positions = kernel.op.createVector(unresolved, classes.count);
  yield* classes.resolve(positions, (scope, span, fields) => {
    const orderedSpan = moveLinksLast(span.subarray(fields.start, fields.end));
    const orderedFields = new SpanFields();
    orderedFields.read(orderedSpan, 0, orderedSpan.length);
    const values: string[] = [];
    for (const key of keys) collectValues(key, values).matchesSpan(orderedSpan, orderedFields);
    const name = span.toString('latin1', fields.nameOffset, fields.nameOffset + fields.nameLength);
    const scopeText = Object.values(scope).map((bytes) => Buffer.from(bytes as Uint8Array).toString('base64'));
    return (
      descriptions.push(
        JSON.stringify([scopeText, name, fields.kind, fields.statusCode, fields.isRoot(span), values]),
      ) - 1
    );
  });
  const codes = readVector(kernel, classes.expand(positions), slotCount);
  expect(new Set(codes).size, 'every class has a slot').toBe(classes.count);
  const entries = yield* part.readEntries();
  const timesMs = yield* part.readEntryTimes();
  const starts = yield* part.readStarts();
  const ends = yield* part.readEnds();
  const spanIds = yield* part.readSpanIds();
  const parentIds = yield* part.readParentIds();
  const durationsNs = yield* part.readDurations();
  const { ids, slotTraces } = yield* part.readTraces();
  return codes.map((code, slot) => {
    const entry = kernel.getWord(entries, slot);
    const readHex = (address: number, length: number): string =>
      address === rejected ? 'none' : kernel.bytes.toString('hex', address, address + length);
    const columns = [
      descriptions[code],
      kernel.getDouble(timesMs, entry),
      kernel.bytes.readBigUInt64LE(starts + 8 * slot),
      kernel.bytes.readBigUInt64LE(ends + 8 * slot),
      kernel.getDouble(durationsNs, slot),
      readHex(kernel.getWord(ids, kernel.getWord(slotTraces, slot)), 16),
      readHex(spanIds + 8 * slot, 8),
      readHex(kernel.getWord(parentIds, slot), 8),
    ];
    return [firstEntry + entry, columns.join()];
  });
}
