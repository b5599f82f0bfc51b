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
import { encodeRecordCount, encodeBlock } from './block-encoding.ts';
import { sectionTags } from './block-format.ts';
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
  const reader = new BlockReader(payload, codec);
  if (!reader.mayContainAny(traces)) return payload;
  const usedScopeIds = new Set<number>();
  const filteredFrames: FilteredFrame[] = [];
  for (let frame = 0; frame < reader.frameCount; frame += 1) {
    filteredFrames.push(filterFrame(reader.frameSlices(frame), traces, usedScopeIds));
    yield;
  }
  if (!filteredFrames.some(({ isChanged }) => isChanged)) return payload;

  const scopes = reader.scopes.map((scope, id) => (usedScopeIds.has(id) ? scope : emptyScope));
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
  return encodeBlock({
    ...reader.header,
    spanCount: filteredFrames.reduce((sum, { spanCount }) => sum + spanCount, 0),
    traces: fingerprints,
    frames: { closedFrames, sliceTraces, sliceLengths },
    extraSections: [
      ...(summarizer === null ? [] : encodeSummary(summarizer.finish(), codec)),
      ...reader.otherSections.filter(([tag]) => tag !== sectionTags.recordCount),
      ...encodeRecordCount(filteredFrames.reduce((sum, { recordCount }) => sum + recordCount, 0)),
    ],
  });
}

function filterFrame(slices: Iterable<Slice>, traces: TraceSet, usedScopeIds: Set<number>): FilteredFrame {
  const fields = new SpanFields();
  const retainedSlices: FilteredFrame['slices'][number][] = [];
  let [spanCount, recordCount] = [0, 0];
  let isChanged = false;
  for (const { fingerprint, raw, start, end, scopes } of slices) {
    const isCandidate = traces.hasFingerprint(fingerprint);
    const retainedSpans: Uint8Array[] = [];
    // A span is preceded by its scope ID and length, which start where the previous span ends.
    let previousEnd = start;
    for (const cursor = new SpanCursor(raw, start, end); cursor.next(); previousEnd = cursor.end) {
      if (isCandidate) {
        fields.read(raw, cursor.start, cursor.end);
        if (traces.has(raw, fields.traceIdOffset, readTenant(getScope(scopes, cursor.scope)))) {
          isChanged = true;
          continue;
        }
        retainedSpans.push(raw.subarray(previousEnd, cursor.end));
      }
      if (isRecordScope(getScope(scopes, cursor.scope))) recordCount += 1;
      usedScopeIds.add(cursor.scope);
      spanCount += 1;
    }
    const bytes = isCandidate ? Buffer.concat(retainedSpans) : raw.subarray(start, end);
    if (bytes.length > 0) retainedSlices.push({ fingerprint, bytes });
  }
  return { slices: retainedSlices, spanCount, recordCount, isChanged };
}
