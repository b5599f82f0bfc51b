/** The columns of a segment that hold one number per span or trace, and the text of its dictionaries. */
import { toFineBucket } from '../../common/duration-buckets.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../blocks/scope-table.ts';
import { FieldBuffer } from '../packs/field-buffer.ts';
import { type ColumnText, mayHoldAttribute } from '../packs/pack-column.ts';
import { scopeLevel, verbatimLevel } from '../packs/pack-constants.ts';
import type { Pack } from '../packs/pack.ts';
import type { Column, ColumnSpec } from './segment.ts';

/** Defines a column that takes too little time to build to need a yield. */
const defineColumn = <Value extends Column>(key: string, build: (pack: Pack) => Value): ColumnSpec<Value> => ({
  key,
  *build(pack) {
    yield;
    return build(pack);
  },
});

/** Visits the spans that a pack stores whole. Their rows have no span ID, parent or times. */
function visitVerbatimRows(pack: Pack, visit: (row: number, bytes: Buffer, fields: SpanFields) => void): void {
  if (!pack.hasVerbatimSpans) return;
  const { rowCount, rowShape } = pack.rows;
  const [buffer, fields] = [new FieldBuffer(256), new SpanFields()];
  for (let row = 0; row < rowCount; row += 1) {
    if (!pack.isVerbatim(rowShape[row] as number)) continue;
    buffer.length = 0;
    pack.assembler.writeSpan(row, buffer);
    fields.read(buffer.bytes, 0, buffer.length);
    visit(row, buffer.bytes, fields);
  }
}

export interface ScopeColumn extends Column {
  /** Interned, and indexed by scope number. */
  readonly scopes: readonly BlockScope[];
}

const scopesPerYield = 256;

export const scopeColumn: ColumnSpec<ScopeColumn> = {
  key: 'scope',
  *build(pack, { internScope }) {
    const scopes: BlockScope[] = [];
    // Scopes are usually shared between segments, so this is an upper bound.
    let memoryBytes = 0;
    for (const scope of pack.scopes) {
      if (scopes.push(internScope(scope)) % scopesPerYield === 0) yield;
      memoryBytes += scope.resourceBytes.length + scope.scopeBytes.length;
    }
    return { scopes, memoryBytes };
  },
};

export interface StartColumn extends Column {
  /** Per slot: the low and the high 32 bits of the start time in ns. */
  readonly words: Uint32Array;
  /** Bounds on the start times, which may be up to 4 µs too wide. */
  readonly minNs: bigint;
  readonly maxNs: bigint;
}

/** The largest distance between adjacent doubles below 2^64. */
const roundingErrorNs = 2_048n;

export const startColumn = defineColumn('start', (pack): StartColumn => {
  const { rowCount, rowSlot, startTimes } = pack.rows;
  const words = new Uint32Array(2 * rowCount);
  for (let row = 0; row < rowCount; row += 1) {
    const slot = rowSlot[row] as number;
    words[2 * slot] = startTimes[2 * row] as number;
    words[2 * slot + 1] = startTimes[2 * row + 1] as number;
  }
  visitVerbatimRows(pack, (row, _, { startLow, startHigh }) =>
    words.set([startLow, startHigh], 2 * (rowSlot[row] as number)),
  );
  let min = 2 ** 64;
  let max = 0;
  for (let word = 0; word < words.length; word += 2) {
    const startNs = (words[word + 1] as number) * 2 ** 32 + (words[word] as number);
    if (startNs < min) min = startNs;
    if (startNs > max) max = startNs;
  }
  const [minNs, maxNs] = [BigInt(min) - roundingErrorNs, BigInt(max) + roundingErrorNs];
  return { words, minNs, maxNs, memoryBytes: words.byteLength };
});

export interface DurationColumn extends Column {
  /** Per slot, as `SpanFields.durationNs`. */
  readonly durationsNs: Float64Array;
  /** Per slot: the fine bucket of the duration. */
  readonly buckets: Uint16Array;
}

export const durationColumn = defineColumn('duration', (pack): DurationColumn => {
  const { rowCount, rowSlot, startTimes, endTimes } = pack.rows;
  const [durationsNs, buckets] = [new Float64Array(rowCount), new Uint16Array(rowCount)];
  for (let row = 0; row < rowCount; row += 1) {
    const high = (endTimes[2 * row + 1] as number) - (startTimes[2 * row + 1] as number);
    const durationNs = high * 2 ** 32 + (endTimes[2 * row] as number) - (startTimes[2 * row] as number);
    durationsNs[rowSlot[row] as number] = durationNs > 0 ? durationNs : 0;
  }
  visitVerbatimRows(pack, (row, _, { durationNs }) => (durationsNs[rowSlot[row] as number] = durationNs));
  for (let slot = 0; slot < rowCount; slot += 1) buckets[slot] = toFineBucket(durationsNs[slot] as number);
  return { durationsNs, buckets, memoryBytes: durationsNs.byteLength + buckets.byteLength };
});

export interface EntryColumn extends Column {
  /** Per slot: the position of its entry in the segment. */
  readonly entries: Uint16Array;
  /** Per entry: its timestamp. */
  readonly timesMs: Float64Array;
}

export const entryColumn = defineColumn('entry', (pack): EntryColumn => {
  const { timesMs, entryFirstFrame, frameFirstRow } = pack.frameTable;
  const { rowCount, rowSlot } = pack.rows;
  const entries = new Uint16Array(rowCount);
  for (let entry = 0, row = 0; entry < timesMs.length; entry += 1) {
    for (const end = frameFirstRow[entryFirstFrame[entry + 1] as number] as number; row < end; row += 1)
      entries[rowSlot[row] as number] = entry;
  }
  return { entries, timesMs, memoryBytes: entries.byteLength + timesMs.byteLength };
});

export interface TraceColumn extends Column {
  /** The fingerprints of the segment's traces, in no particular order. */
  readonly fingerprints: Float64Array;
}

export const toTraceColumn = (fingerprints: Float64Array): TraceColumn => ({
  fingerprints,
  memoryBytes: fingerprints.byteLength,
});

export const traceColumn = defineColumn('trace', (pack) => toTraceColumn(pack.fingerprints));

/**
 * The concatenated dictionaries that can hold an attribute or, if `key` is null, any field. One search of them rules
 * out a substring for the whole segment.
 */
export const defineTextColumn = (key: string | null): ColumnSpec<ColumnText & Column> =>
  defineColumn(key === null ? 'text' : `text ${key}`, (pack) => {
    const keyBytes = key === null ? null : Buffer.from(key);
    const parts = pack.columns
      .filter((column) =>
        keyBytes === null
          ? column.level !== scopeLevel
          : column.level === verbatimLevel || mayHoldAttribute(column, keyBytes),
      )
      .map((column) => ({ key: column.key, ...column.text }));
    const texts = concatUnpooled(parts.flatMap((part) => (part.key === null ? part.texts : [part.key, part.texts])));
    const binary = concatUnpooled(parts.map((part) => part.binary));
    return { texts, binary, memoryBytes: texts.length + binary.length };
  });

/** A small result of `Buffer.concat` would retain a whole slab of Node's buffer pool. */
export function concatUnpooled(parts: readonly Uint8Array[]): Buffer {
  const result = Buffer.allocUnsafeSlow(parts.reduce((sum, { length }) => sum + length, 0));
  let offset = 0;
  for (const part of parts) {
    result.set(part, offset);
    offset += part.length;
  }
  return result;
}
