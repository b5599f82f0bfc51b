/**
 * Checks that a pack can replace its entries (rule P2 in docs/protocol.md). All nodes run the same writer, so a bug in
 * it would otherwise destroy every copy of the data. Both ways of reading a pack are compared with the original
 * entries:
 *
 * - Reconstruction: each rebuilt entry must equal the original, apart from differences in compression. The only other
 *   exception is a summary that did not match its spans in the first place.
 * - Direct reads by queries: these assemble spans with the same code as reconstruction. In addition, the values that
 *   scans take from the rows must be those of the spans, each column must describe its values correctly, and lookups
 *   must find exactly the rows of each trace.
 */
import { isDeepStrictEqual } from 'node:util';
import { limits } from '../../common/limits.ts';
import { KiB } from '../../common/units.ts';
import { spanIdBytes, traceIdBytes } from '../../otlp/constants.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { Codec } from '../../platform/codec.ts';
import { crc32 } from '../../platform/digest.ts';
import type { Entry } from '../../raft/types.ts';
import { headerOffsets } from '../blocks/block-format.ts';
import { BlockReader, type SliceRange, type SpanBlock } from '../blocks/block-reader.ts';
import type { BlockSummary } from '../blocks/block-summary.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import { getScope } from '../blocks/scope-table.ts';
import { SpanCursor } from '../blocks/span-cursor.ts';
import { Summarizer } from '../blocks/summarizer.ts';
import { checksumBytes, toDataView } from '../record.ts';
import { EntryRebuilder, type FrameListener } from './entry-rebuilder.ts';
import { FieldBuffer } from './field-buffer.ts';
import {
  eventEndStep,
  eventLevel,
  eventStartStep,
  firstColumnStep,
  scopeLevel,
  spanLevel,
  verbatimLevel,
} from './pack-constants.ts';
import { Pack } from './pack.ts';
import { PackedBlock } from './packed-block.ts';

/** A trace lookup is verified only at every Nth entry, because it costs as much as rebuilding a small block. */
const lookupInterval = 16;
const checksPerYield = 256;

/** Yields after each frame. Throws, usually a `CorruptionError`, unless the pack reproduces exactly these entries. */
export function* verifyPack(record: Uint8Array, entries: readonly Entry[], codec: Codec): Generator<void, void, void> {
  const pack = new Pack(record, codec);
  if (pack.first !== entries[0]?.index || pack.last !== entries.at(-1)?.index)
    pack.throwCorrupt('wrong range of entries');
  const rebuilder = new EntryRebuilder(codec);
  const checkRows = createRowChecker(pack);
  const scratch = new Uint8Array(limits.frameRawBytesTarget + 1);
  yield;
  for (const [position, original] of entries.entries()) {
    const reader = original.kind === 'block' ? new BlockReader(original.payload, codec) : null;
    let contentChecksum = 0;
    const rebuilt = yield* rebuilder.rebuild(pack, original.index, (frame) => {
      checkRows(frame);
      contentChecksum = crc32(frame.raw, contentChecksum);
      // Decompressing the original frame is several times faster than compressing the rebuilt one.
      const { frameIndex, raw } = frame;
      const isSame =
        reader !== null && frameIndex < reader.frameCount && isEqual(raw, reader.frame(frameIndex, scratch).raw);
      return isSame ? reader.getClosedFrame(frameIndex).compressed : undefined;
    });
    // The rebuilder checks this checksum only if the payload hash differs, as after a zstd upgrade. Verify it now,
    // while the original still exists.
    const tableEntry = (yield* pack.readEntryTable())[position];
    if (tableEntry !== undefined && 'block' in tableEntry && tableEntry.block.contentChecksum !== contentChecksum)
      pack.throwCorrupt(`entry ${original.index} has the wrong content checksum`);
    if (!(yield* isSameEntry(rebuilt, original, codec)))
      pack.throwCorrupt(`entry ${original.index} differs from the original`);
    const block = PackedBlock.open(pack, original.index);
    if ((block !== null) !== (original.kind === 'block'))
      pack.throwCorrupt(`entry ${original.index} has the wrong kind`);
    if (block !== null && reader !== null && position % lookupInterval === 0) checkLookup(block, reader);
  }
  checkRowsByTrace(pack);
  yield* checkColumnLevels(pack);
  yield* checkColumnTags(pack);
}

function* isSameEntry(rebuilt: Entry, original: Entry, codec: Codec): Generator<void, boolean, void> {
  // The hash covers all fields of the header.
  if (rebuilt.hash !== original.hash || (rebuilt.rewritten?.cleanTo ?? 0) !== (original.rewritten?.cleanTo ?? 0))
    return false;
  if (isEqual(rebuilt.payload, original.payload))
    return rebuilt.rewritten?.payloadHash === original.rewritten?.payloadHash;
  return original.kind === 'block' && (yield* hasSameContent(rebuilt.payload, original.payload, codec));
}

/** Whether the rebuilt block `left` differs from `right` only in how it is compressed, or by a corrected summary. */
function* hasSameContent(left: Uint8Array, right: Uint8Array, codec: Codec): Generator<void, boolean, void> {
  const describe = (payload: Uint8Array, reader: BlockReader): unknown => ({
    header: Buffer.from(payload.subarray(checksumBytes, headerOffsets.directoryBytes)),
    fingerprints: [...reader.fingerprints()],
    sections: reader.otherSections.map(([tag, bytes]) => [tag, Buffer.from(bytes)]),
    frameCount: reader.frameCount,
  });
  const [leftReader, rightReader] = [new BlockReader(left, codec), new BlockReader(right, codec)];
  if (!isDeepStrictEqual(describe(left, leftReader), describe(right, rightReader))) return false;
  for (let frame = 0; frame < leftReader.frameCount; frame += 1) {
    const getSliceEnds = (reader: BlockReader): number[] => Array.from(reader.frameSlices(frame), ({ end }) => end);
    if (!isEqual(leftReader.frame(frame).raw, rightReader.frame(frame).raw)) return false;
    if (!isDeepStrictEqual(getSliceEnds(leftReader), getSliceEnds(rightReader))) return false;
    yield;
  }
  const [rebuiltSummary, storedSummary] = [describeSummary(leftReader.storedSummary), rightReader.storedSummary];
  if (isDeepStrictEqual(rebuiltSummary, describeSummary(storedSummary))) return true;
  if (storedSummary === null) return false;
  // Releases before 1.0 summarized some attributes wrongly. Such a block must not stop packing on every node.
  const { blockTimeMs, format } = storedSummary;
  const correctSummary = yield* rightReader.summarizeIncrementally(new Summarizer(), blockTimeMs, format);
  return isDeepStrictEqual(rebuiltSummary, describeSummary(correctSummary));
}

const describeSummary = (summary: BlockSummary | null): unknown =>
  summary && [summary.format, Buffer.from(summary.table), summary.filter.salt, Buffer.from(summary.filter.bytes)];

const isEqual = (left: Uint8Array, right: Uint8Array): boolean => Buffer.compare(left, right) === 0;

/** Returns a listener that compares the rows with the spans of each rebuilt frame. */
function createRowChecker(pack: Pack): FrameListener {
  const fields = new SpanFields();
  const { startTimes, endTimes, rowShape, rowTrace, rowParent } = pack.rows;
  const [traceIds, spanIds] = [toDataView(pack.traceIds), toDataView(pack.spanIds)];
  return ({ raw, end, firstRow }) => {
    const view = toDataView(raw);
    const hasId = (offset: number, ids: DataView, position: number, idBytes: number): boolean => {
      for (let byte = 0; byte < idBytes; byte += 4)
        if (view.getInt32(offset + byte) !== ids.getInt32(position * idBytes + byte)) return false;
      return true;
    };
    const hasRowValues = (row: number): boolean =>
      fields.startLow === startTimes[2 * row] &&
      fields.startHigh === startTimes[2 * row + 1] &&
      fields.endLow === endTimes[2 * row] &&
      fields.endHigh === endTimes[2 * row + 1] &&
      hasId(fields.spanIdOffset, spanIds, row, spanIdBytes) &&
      (rowParent[row] === -1
        ? fields.parentSpanIdLength === 0
        : hasId(fields.parentSpanIdOffset, spanIds, rowParent[row] as number, spanIdBytes));
    for (let row = firstRow, cursor = new SpanCursor(raw, 0, end); cursor.next(); row += 1) {
      fields.read(raw, cursor.start, cursor.end);
      const isCorrect =
        hasId(fields.traceIdOffset, traceIds, rowTrace[row] as number, traceIdBytes) &&
        (pack.isVerbatim(rowShape[row] as number) || hasRowValues(row));
      if (!isCorrect) pack.throwCorrupt(`row ${row} does not match its span`);
    }
  };
}

/** Each row must be listed exactly once, under its own trace. */
function checkRowsByTrace(pack: Pack): void {
  const { rowCount, rowTrace, traceFirstRow, rowsByTrace } = pack.rows;
  let isCorrect = traceFirstRow[0] === 0 && traceFirstRow.at(-1) === rowCount;
  isCorrect &&= pack.frameTable.frameFirstRow.at(-1) === rowCount;
  for (let trace = 0; trace < traceFirstRow.length - 1; trace += 1) {
    let previousRow = -1;
    for (
      let position = traceFirstRow[trace] as number;
      position < (traceFirstRow[trace + 1] as number);
      position += 1
    ) {
      const row = rowsByTrace[position] as number;
      isCorrect &&= row > previousRow && rowTrace[row] === trace;
      previousRow = row;
    }
  }
  if (!isCorrect) pack.throwCorrupt('trace index does not match the rows');
}

/** Queries select columns by their level and tag, which the assembly of spans does not always use. */
function* checkColumnLevels(pack: Pack): Generator<void, void, void> {
  const { shapeCount, shapeFirstStep, steps } = pack.shapes;
  for (let shape = 0; shape < shapeCount; shape += 1) {
    const shapeSteps = steps.subarray(shapeFirstStep[shape], shapeFirstStep[shape + 1]);
    // A span that was split has at least its scope and two IDs.
    const outerLevel = shapeSteps.length === 2 ? verbatimLevel : spanLevel;
    let level = scopeLevel;
    for (const step of shapeSteps) {
      if (step >= firstColumnStep && pack.columns[step - firstColumnStep]?.level !== level)
        pack.throwCorrupt(`column ${step - firstColumnStep} has the wrong level`);
      if (step === eventStartStep) level = eventLevel;
      else if (step === eventEndStep || level === scopeLevel) level = outerLevel;
    }
    if (shape % checksPerYield === 0) yield;
  }
}

function* checkColumnTags(pack: Pack): Generator<void, void, void> {
  const field = new FieldBuffer(KiB);
  for (const [position, column] of pack.columns.entries()) {
    if (column.key !== null) continue;
    const hasTags = column.level === spanLevel || column.level === eventLevel;
    for (let number = 0; number < column.valueCount; number += 1) {
      field.length = 0;
      if (hasTags) column.writeField(number, field);
      if (column.tag !== (hasTags ? field.bytes[0] : 0)) pack.throwCorrupt(`column ${position} has the wrong tag`);
      if (number % checksPerYield === checksPerYield - 1) yield;
    }
  }
}

function checkLookup(block: PackedBlock, original: BlockReader): void {
  const [fingerprint] = original.fingerprints();
  if (fingerprint === undefined) return;
  if (!isEqual(readTrace(block, fingerprint), readTrace(original, fingerprint)))
    block.pack.throwCorrupt('a lookup returns different spans');
}

/** Returns the concatenated scopes and spans of a trace. */
const readTrace = (block: SpanBlock, fingerprint: Fingerprint): Uint8Array =>
  Buffer.concat([...block.traceSlices(fingerprint)].flatMap(listParts));

function listParts({ raw, start, end, scopes }: SliceRange): Uint8Array[] {
  const parts: Uint8Array[] = [];
  let previousScope = -1;
  for (const cursor = new SpanCursor(raw, start, end); cursor.next(); previousScope = cursor.scope) {
    const { resourceBytes, scopeBytes } = getScope(scopes, cursor.scope);
    if (cursor.scope !== previousScope) parts.push(resourceBytes, scopeBytes);
    parts.push(raw.subarray(cursor.start, cursor.end));
  }
  return parts;
}
