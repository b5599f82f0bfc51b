/**
 * Removes traces from a stored block. Everything else is preserved: the block's IDs, exports and times, and the bytes
 * of all other spans. Removal is composable, byte for byte:
 *
 *   remove(remove(block, A), B) = remove(block, A + B)
 *
 * Every node therefore produces the same block, regardless of how many times it has purged that block before.
 * Unaffected frames keep their compressed bytes. Scope IDs are stable: a scope that is no longer used becomes empty.
 * The result may have no spans.
 */
import type { Codec } from '../../platform/codec.ts';
import { runSync } from '../../platform/executor.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { readTenant } from '../../otlp/provenance.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { digestSizeBytes } from '../../platform/digest.ts';
import { getUint64, toHex, toDataView } from '../record.ts';
import { encodeRecordCount, encodeBlock, type Uint64 } from './block-encoding.ts';
import { sectionTags, headerOffsets } from './block-format.ts';
import { BlockReader, type Slice } from './block-reader.ts';
import { encodeSummary } from './block-summary.ts';
import { type Fingerprint, FingerprintTable } from './fingerprint.ts';
import { type ClosedFrame, encodeScopes } from './frame-writer.ts';
import { type BlockScope, getScope } from './scope-table.ts';
import { SpanCursor } from './span-cursor.ts';
import { Summarizer } from './summarizer.ts';

/** The traces to remove. */
export interface TraceSet {
  /** Tests the 16-byte ID that starts at `offset` in `traceId`, within one tenant. */
  has(traceId: Uint8Array, offset: number, tenant: string): boolean;
  /** Returns false if no trace in the set has this fingerprint, in any tenant. */
  hasFingerprint(fingerprint: Fingerprint): boolean;
}

/** The slices of a frame that remain after the removal. */
interface FilteredFrame {
  readonly slices: readonly { readonly fingerprint: Fingerprint; readonly bytes: Uint8Array }[];
  readonly spanCount: number;
  readonly recordCount: number;
  readonly isChanged: boolean;
}

const emptyScope: BlockScope = { resourceBytes: new Uint8Array(0), scopeBytes: new Uint8Array(0) };

/**
 * Checks only the block's directory, without decompressing. Fingerprint collisions and other tenants' traces with the
 * same ID cause false positives.
 */
export function mayContainTraces(payload: Uint8Array, traces: TraceSet, codec: Codec): boolean {
  return new BlockReader(payload, codec).mayContainAny(traces);
}

/**
 * Returns the block without these traces, or `payload` itself if it contains none of them. Throws `CorruptionError`.
 */
export function removeTracesSync(payload: Uint8Array, traces: TraceSet, codec: Codec): Uint8Array {
  return runSync(removeTraces(payload, traces, codec));
}

/** Like `removeTracesSync`, but yields after each frame. */
export function* removeTraces(payload: Uint8Array, traces: TraceSet, codec: Codec): Generator<void, Uint8Array, void> {
  if (!mayContainTraces(payload, traces, codec)) return payload;
  const reader = new BlockReader(payload, codec);
  const usedScopes = new Set<number>();
  const filteredFrames: FilteredFrame[] = [];
  for (let frame = 0; frame < reader.frameCount; frame += 1) {
    filteredFrames.push(filterFrame(reader.frameSlices(frame), traces, usedScopes));
    yield;
  }
  if (!filteredFrames.some(({ isChanged }) => isChanged)) return payload;

  const scopes = reader.scopes.map((scope, id) => (usedScopes.has(id) ? scope : emptyScope));
  const summary = reader.storedSummary;
  const summarizer = summary === null ? null : new Summarizer();
  if (summary !== null) summarizer?.begin(summary.blockTimeMs, summary.format);
  const closedFrames: ClosedFrame[] = [];
  const fingerprints = new FingerprintTable();
  const sliceTraces: number[] = [];
  const sliceLengths: number[] = [];
  for (const [frame, { slices, isChanged }] of filteredFrames.entries()) {
    const isLast = frame === reader.frameCount - 1;
    if (slices.length === 0 && !isLast) continue;
    for (const { fingerprint, bytes } of slices) {
      sliceTraces.push(fingerprints.add(fingerprint));
      sliceLengths.push(bytes.length);
    }
    const raw = Buffer.concat(slices.map(({ bytes }) => bytes));
    summarizer?.add(raw, raw.length, scopes);
    // The last frame ends with the scopes.
    if (isLast || isChanged) {
      const frameBytes = isLast ? Buffer.concat([raw, encodeScopes(scopes)]) : raw;
      closedFrames.push({
        rawBytes: frameBytes.length,
        compressed: codec.compress(frameBytes),
        sliceCount: slices.length,
      });
    } else closedFrames.push(reader.getClosedFrame(frame));
    yield;
  }
  const view = toDataView(payload);
  return encodeBlock({
    bootId: toHex(payload.subarray(headerOffsets.bootId, headerOffsets.bootId + digestSizeBytes)),
    counter: getUint64(view, headerOffsets.counter),
    flags: view.getUint8(headerOffsets.flags),
    spanCount: filteredFrames.reduce((sum, { spanCount }) => sum + spanCount, 0),
    minStart: readUint64(view, headerOffsets.minStart),
    maxEnd: readUint64(view, headerOffsets.maxEnd),
    traces: fingerprints,
    frames: { closedFrames, sliceTraces, sliceLengths },
    extraSections: [
      ...(summarizer === null ? [] : encodeSummary(summarizer.finish(), codec)),
      ...reader.otherSections.filter(([tag]) => tag !== sectionTags.recordCount),
      ...encodeRecordCount(filteredFrames.reduce((sum, { recordCount }) => sum + recordCount, 0)),
    ],
  });
}

function filterFrame(slices: Iterable<Slice>, traces: TraceSet, usedScopes: Set<number>): FilteredFrame {
  const fields = new SpanFields();
  const retainedSlices: FilteredFrame['slices'][number][] = [];
  let [spanCount, recordCount] = [0, 0];
  let isChanged = false;
  for (const { fingerprint, raw, start, end, scopes } of slices) {
    const isCandidate = traces.hasFingerprint(fingerprint);
    const retainedSpans: Uint8Array[] = [];
    let recordStart = start;
    for (const cursor = new SpanCursor(raw, start, end); cursor.next(); recordStart = cursor.end) {
      if (isCandidate) {
        fields.read(raw, cursor.start, cursor.end);
        if (traces.has(raw, fields.traceIdOffset, readTenant(getScope(scopes, cursor.scope)))) {
          isChanged = true;
          continue;
        }
        retainedSpans.push(raw.subarray(recordStart, cursor.end));
      }
      if (isRecordScope(getScope(scopes, cursor.scope))) recordCount += 1;
      usedScopes.add(cursor.scope);
      spanCount += 1;
    }
    const bytes = isCandidate ? Buffer.concat(retainedSpans) : raw.subarray(start, end);
    if (bytes.length > 0) retainedSlices.push({ fingerprint, bytes });
  }
  return { slices: retainedSlices, spanCount, recordCount, isChanged };
}

const readUint64 = (view: DataView, offset: number): Uint64 => ({
  high: view.getUint32(offset),
  low: view.getUint32(offset + 4),
});
