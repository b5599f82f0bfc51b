/** The columns of a segment that hold one number per span or trace, and the text of its dictionaries. */
import { toFineBuckets } from '../../common/duration-buckets.ts';
import { nsPerSecond } from '../../common/units.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { decodeScopes } from '../blocks/frame-writer.ts';
import type { BlockScope } from '../blocks/scope-table.ts';
import { FieldBuffer } from '../packs/field-buffer.ts';
import { type ColumnText, mayHoldAttribute } from '../packs/pack-column.ts';
import { scopeLevel, verbatimLevel } from '../packs/pack-constants.ts';
import type { Pack } from '../packs/pack.ts';
import { toDataView } from '../record.ts';
import { VarintReader } from '../varint.ts';
import * as format from './scan-index-format.ts';
import type { Column, ColumnSpec, SegmentReader, StoredColumn } from './segment.ts';
import { decodeAscending, decodeDurations, decodeSeconds } from './slot-encodings.ts';
import { decodeClasses } from './stored-classes.ts';

/** Defines a column that takes too little time to build to need a yield. */
const defineColumn = <Value extends Column>(
  key: string,
  build: (pack: Pack) => Value,
  stored?: StoredColumn<Value>,
): ColumnSpec<Value> => ({
  key,
  stored,
  *build(pack) {
    yield;
    return build(pack);
  },
});

const defineStored = <Value>(
  sections: readonly format.SectionId[],
  decode: (...sections: Uint8Array[]) => Value,
): StoredColumn<Value> => ({
  sections,
  *decode(bytes) {
    yield;
    return decode(...bytes);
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

function* toScopeColumn(
  packScopes: readonly BlockScope[],
  { internScope }: SegmentReader,
): Generator<void, ScopeColumn, void> {
  const scopes: BlockScope[] = [];
  // Scopes are usually shared between segments, so this is an upper bound.
  let memoryBytes = 0;
  for (const scope of packScopes) {
    if (scopes.push(internScope(scope)) % scopesPerYield === 0) yield;
    memoryBytes += scope.resourceBytes.length + scope.scopeBytes.length;
  }
  return { scopes, memoryBytes };
}

export const scopeColumn: ColumnSpec<ScopeColumn> = {
  key: 'scope',
  build: (pack, reader) => toScopeColumn(pack.scopes, reader),
  stored: {
    sections: [format.scopesSection],
    decode: ([bytes], reader) => toScopeColumn(decodeScopes(new VarintReader(bytes as Uint8Array)), reader),
  },
};

/** Bounds on the start times, which may be up to 4 µs too wide. */
export interface StartRange extends Column {
  readonly minNs: bigint;
  readonly maxNs: bigint;
}

export interface StartColumn extends StartRange {
  /** Per slot: the low and the high 32 bits of the start time in ns. */
  readonly words: Uint32Array;
}

/** The largest distance between adjacent doubles below 2^64. */
const roundingErrorNs = 2_048n;

export function buildStartColumn(pack: Pack): StartColumn {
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
}

export const startColumn = defineColumn('start', buildStartColumn);

export function encodeStartRange({ minNs, maxNs }: StartRange): Uint8Array {
  const bytes = new Uint8Array(16);
  toDataView(bytes).setFloat64(0, Number(minNs + roundingErrorNs));
  toDataView(bytes).setFloat64(8, Number(maxNs - roundingErrorNs));
  return bytes;
}

const decodeStartRange = (bytes: Uint8Array): StartRange => ({
  minNs: BigInt(toDataView(bytes).getFloat64(0)) - roundingErrorNs,
  maxNs: BigInt(toDataView(bytes).getFloat64(8)) + roundingErrorNs,
  memoryBytes: 0,
});

export const startRangeColumn = defineColumn(
  'start range',
  (pack): StartRange => {
    const { minNs, maxNs } = buildStartColumn(pack);
    return { minNs, maxNs, memoryBytes: 0 };
  },
  defineStored([format.startRangeSection], decodeStartRange),
);

/** Like `startColumn`, but a fraction of a second may be replaced by 1 ns, and `minNs` may be a second lower. */
export const startSecondsColumn = defineColumn(
  'start seconds',
  buildStartColumn,
  defineStored([format.startRangeSection, format.startSecondsSection], (range, seconds) => {
    const { minNs, maxNs } = decodeStartRange(range);
    const words = decodeSeconds(seconds);
    return { words, minNs: minNs - nsPerSecond, maxNs, memoryBytes: words.byteLength };
  }),
);

export interface DurationColumn extends Column {
  /** Per slot, as `SpanFields.durationNs`. */
  readonly durationsNs: Float64Array;
  /** Per slot: the fine bucket of the duration. */
  readonly buckets: Uint16Array;
}

export function listDurations(pack: Pack): Float64Array {
  const { rowCount, rowSlot, startTimes, endTimes } = pack.rows;
  const durationsNs = new Float64Array(rowCount);
  for (let row = 0; row < rowCount; row += 1) {
    const high = (endTimes[2 * row + 1] as number) - (startTimes[2 * row + 1] as number);
    const durationNs = high * 2 ** 32 + (endTimes[2 * row] as number) - (startTimes[2 * row] as number);
    durationsNs[rowSlot[row] as number] = durationNs > 0 ? durationNs : 0;
  }
  visitVerbatimRows(pack, (row, _, { durationNs }) => (durationsNs[rowSlot[row] as number] = durationNs));
  return durationsNs;
}

function toDurationColumn(durationsNs: Float64Array): DurationColumn {
  const buckets = toFineBuckets(durationsNs);
  return { durationsNs, buckets, memoryBytes: durationsNs.byteLength + buckets.byteLength };
}

export const durationColumn = defineColumn(
  'duration',
  (pack) => toDurationColumn(listDurations(pack)),
  defineStored([format.durationSizesSection, format.durationBitsSection], (sizes, bits) =>
    toDurationColumn(decodeDurations({ sizes, bits })),
  ),
);

export interface EntryColumn extends Column {
  /** Per slot: the position of its entry in the segment. */
  readonly entries: Uint16Array;
  /** Per entry: its timestamp. */
  readonly timesMs: Float64Array;
}

export function buildEntryColumn(pack: Pack): EntryColumn {
  const { timesMs, entryFirstFrame, frameFirstRow } = pack.frameTable;
  const { rowCount, rowSlot } = pack.rows;
  const entries = new Uint16Array(rowCount);
  for (let entry = 0, row = 0; entry < timesMs.length; entry += 1) {
    for (const end = frameFirstRow[entryFirstFrame[entry + 1] as number] as number; row < end; row += 1)
      entries[rowSlot[row] as number] = entry;
  }
  return { entries, timesMs, memoryBytes: entries.byteLength + timesMs.byteLength };
}

export const entryColumn = defineColumn(
  'entry',
  buildEntryColumn,
  defineStored([format.entriesSection], (bytes) => {
    const { codes, values } = decodeAscending(bytes);
    return { entries: codes, timesMs: values, memoryBytes: codes.byteLength + values.byteLength };
  }),
);

export interface TraceColumn extends Column {
  /** The fingerprints of the segment's traces, in no particular order. */
  readonly fingerprints: Float64Array;
}

const toTraceColumn = (fingerprints: Float64Array): TraceColumn => ({
  fingerprints,
  memoryBytes: fingerprints.byteLength,
});

export const traceColumn = defineColumn('trace', (pack) => toTraceColumn(pack.fingerprints));

/**
 * The concatenated dictionaries that can hold an attribute or, if `key` is null, any field. One search of them rules
 * out a substring for the whole segment.
 */
export function defineTextColumn(key: string | null): ColumnSpec<ColumnText & Column> {
  if (key === null) return defineColumn('text', (pack) => buildTextColumn(pack, null));
  const keyBytes = Buffer.from(key);
  const stored = defineStored([format.defineAttributeSection(keyBytes)], (bytes) => {
    const texts = bytes.length === 0 ? noBytes : decodeClasses(bytes).spans;
    return { texts, binary: noBytes, memoryBytes: texts.length };
  });
  return defineColumn(`text ${key}`, (pack) => buildTextColumn(pack, keyBytes), stored);
}

const noBytes = new Uint8Array(0);

function buildTextColumn(pack: Pack, keyBytes: Uint8Array | null): ColumnText & Column {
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
}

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
