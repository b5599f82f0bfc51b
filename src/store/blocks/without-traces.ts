/**
 * Takes traces out of a block that is stored already. The rest stays as it is: the names of the block, its exports and times, and
 * the bytes of all other spans. Must always hold:
 *
 *   without(without(block, A), B) = without(block, A + B), byte for byte
 *
 * So each node can build the same block, however often that was done before. A frame without these traces keeps its bytes. Scopes keep
 * their numbers: one that only these traces had becomes empty. A block may lose all of its spans.
 */
import type { Codec } from '../../platform/codec.ts';
import { runToCompletion } from '../../platform/executor.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { digestBytes } from '../../platform/digest.ts';
import { getUint64, toHex, toDataView } from '../record.ts';
import { encodeBlock, type Uint64 } from './block-encoding.ts';
import { headerAt } from './block-format.ts';
import { BlockReader, type Slice } from './block-reader.ts';
import { encodeSummary } from './block-summary.ts';
import { type Fingerprint, FingerprintTable } from './fingerprint.ts';
import { type ClosedFrame, encodeScopes } from './frame-writer.ts';
import { type Scope, scopeAt } from './scope-table.ts';
import { SpanCursor } from './span-cursor.ts';
import { Summarizer } from './summariser.ts';

/** The traces to take out. */
export interface TraceSet {
  /** The id is the 16 bytes of `traceId` from `at` on. */
  has(traceId: Uint8Array, at?: number): boolean;
  /** False: no trace with this fingerprint is in the set. */
  hasFingerprint(fingerprint: Fingerprint): boolean;
}

/** What is left of a frame. */
interface KeptFrame {
  readonly slices: readonly { readonly fingerprint: Fingerprint; readonly bytes: Uint8Array }[];
  readonly spans: number;
  readonly isChanged: boolean;
}

const noScope: Scope = { resourceBytes: new Uint8Array(0), scopeBytes: new Uint8Array(0) };

/** Whether the block names such a trace. Two traces can share a fingerprint, so it may lack them all the same. Opens no frame. */
export function mayHaveTraces(payload: Uint8Array, traces: TraceSet, codec: Codec): boolean {
  return new BlockReader(payload, codec).namesAny(traces);
}

/** The block without these traces; `payload` itself if it has none of them. Throws `DamagedError`. */
export function withoutTraces(payload: Uint8Array, traces: TraceSet, codec: Codec): Uint8Array {
  return runToCompletion(takingTracesOut(payload, traces, codec));
}

/** The same as a job that can pause after each frame. */
export function* takingTracesOut(
  payload: Uint8Array,
  traces: TraceSet,
  codec: Codec,
): Generator<void, Uint8Array, void> {
  if (!mayHaveTraces(payload, traces, codec)) return payload;
  const reader = new BlockReader(payload, codec);
  const usedScopes = new Set<number>();
  const kept: KeptFrame[] = [];
  for (let frame = 0; frame < reader.frameCount; frame += 1) {
    kept.push(keptOf(reader.slicesIn(frame), traces, usedScopes));
    yield;
  }
  if (!kept.some(({ isChanged }) => isChanged)) return payload;

  const scopes = reader.scopes.map((scope, number) => (usedScopes.has(number) ? scope : noScope));
  const summary = reader.storedSummary;
  const summariser = summary === null ? null : new Summarizer();
  if (summary !== null) summariser?.begin(summary.blockTimeMs, summary.format);
  const closed: ClosedFrame[] = [];
  const fingerprints = new FingerprintTable();
  const sliceTraces: number[] = [];
  const sliceLengths: number[] = [];
  for (const [frame, { slices, isChanged }] of kept.entries()) {
    const isLast = frame === reader.frameCount - 1;
    if (slices.length === 0 && !isLast) continue;
    for (const { fingerprint, bytes } of slices) {
      sliceTraces.push(fingerprints.add(fingerprint));
      sliceLengths.push(bytes.length);
    }
    const raw = Buffer.concat(slices.map(({ bytes }) => bytes));
    summariser?.add(raw, raw.length, scopes);
    // The last frame ends with the scopes.
    if (isLast || isChanged) {
      const whole = isLast ? Buffer.concat([raw, encodeScopes(scopes)]) : raw;
      closed.push({ rawBytes: whole.length, compressed: codec.compress(whole), slices: slices.length });
    } else closed.push(reader.closedFrame(frame));
    yield;
  }
  const view = toDataView(payload);
  return encodeBlock({
    bootId: toHex(payload.subarray(headerAt.bootId, headerAt.bootId + digestBytes)),
    counter: getUint64(view, headerAt.counter),
    flags: view.getUint8(headerAt.flags),
    spanCount: kept.reduce((sum, { spans }) => sum + spans, 0),
    minStart: uint64At(view, headerAt.minStart),
    maxEnd: uint64At(view, headerAt.maxEnd),
    traces: fingerprints,
    frames: { closed, sliceTraces, sliceLengths },
    more: [...(summariser === null ? [] : encodeSummary(summariser.finish(), codec)), ...reader.otherSections],
  });
}

function keptOf(slices: Iterable<Slice>, traces: TraceSet, usedScopes: Set<number>): KeptFrame {
  const fields = new SpanFields();
  const kept: KeptFrame['slices'][number][] = [];
  let spans = 0;
  let isChanged = false;
  for (const { fingerprint, raw, start, end, scopes } of slices) {
    const isSuspect = traces.hasFingerprint(fingerprint);
    const pieces: Uint8Array[] = [];
    let from = start;
    for (const cursor = new SpanCursor(raw, start, end); cursor.next(); from = cursor.end) {
      if (isSuspect) {
        fields.read(raw, cursor.start, cursor.end);
        if (traces.has(raw, fields.traceIdOffset)) {
          isChanged = true;
          continue;
        }
        pieces.push(raw.subarray(from, cursor.end));
      }
      scopeAt(scopes, cursor.scope);
      usedScopes.add(cursor.scope);
      spans += 1;
    }
    const bytes = isSuspect ? Buffer.concat(pieces) : raw.subarray(start, end);
    if (bytes.length > 0) kept.push({ fingerprint, bytes });
  }
  return { slices: kept, spans, isChanged };
}

const uint64At = (view: DataView, at: number): Uint64 => ({ high: view.getUint32(at), low: view.getUint32(at + 4) });
