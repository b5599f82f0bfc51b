/**
 * The list of exports that contributed spans to a block. The index uses it to count the spans that a gateway had first
 * sent to another cell (src/store/index/rerouted-spans.ts). Versions before 1.0 also use its fingerprints to detect
 * resent exports, so they are still written.
 *
 * A gateway batches small exports, and may batch them differently on a retry. In a request from a gateway, the spans of
 * each resource therefore count as a separate export.
 *
 * Each export takes 8 bytes: a 45-bit fingerprint, the flags `isSecondTry` and `isContinuation`, and a 17-bit span
 * count.
 */
import { toDataView } from '../record.ts';
import { type Fingerprint, computeFingerprintAt, mix32 } from './fingerprint.ts';
import type { BlockScope } from './scope-table.ts';
import { readTenantBytes } from '../../otlp/provenance.ts';
import type { WalkedExport } from '../../otlp/walk.ts';

export interface ListedExport {
  /** A hash of the tenant, the span count and the IDs of the first and last span, which a resend does not change. */
  readonly fingerprint: Fingerprint;
  /** The number of the export's spans in this block. */
  readonly spanCount: number;
  /** Whether the export started in the previous block. */
  readonly isContinuation: boolean;
  /** Whether a gateway first sent the export to another cell, which may also have stored it. */
  readonly isSecondTry: boolean;
}

const listedExportBytes = 8;
/** An export with more spans in one block is split into several list items. */
const maxSpansPerItem = 2 ** 17 - 1;
const continuationBit = 2 ** 17;
const secondTryBit = 2 ** 18;
const spansAndFlagsRange = 2 ** 19;
const fingerprintLowRange = 2 ** 13;

export type WalkedSpans = Pick<WalkedExport, 'spanCount' | 'scopes' | 'spans'>;

/** How an export request reached this node. */
export interface ExportOrigin {
  readonly isFromGateway?: boolean;
  readonly isSecondTry?: boolean;
}

/** Yields the exports that overlap the spans [firstSpan, endSpan) of a request. */
export function* listExports(
  request: Uint8Array,
  walked: WalkedSpans,
  {
    firstSpan,
    endSpan,
    isFromGateway = false,
    isSecondTry = false,
  }: { readonly firstSpan: number; readonly endSpan: number } & ExportOrigin,
): Generator<ListedExport, void, void> {
  for (let exportStart = 0; exportStart < endSpan;) {
    const end = isFromGateway ? findResourceEnd(walked, exportStart) : walked.spanCount;
    const start = Math.max(exportStart, firstSpan);
    const spanCount = Math.min(end, endSpan) - start;
    if (spanCount > 0)
      yield {
        fingerprint: fingerprintExport(request, walked, exportStart, end),
        spanCount,
        isContinuation: start > exportStart,
        isSecondTry,
      };
    exportStart = end;
  }
}

function findResourceEnd({ spanCount, scopes, spans: { scope } }: WalkedSpans, firstSpan: number): number {
  const getResource = (span: number): Uint8Array | undefined => scopes[scope[span] as number]?.resourceBytes;
  let end = firstSpan + 1;
  while (end < spanCount && (scope[end] === scope[firstSpan] || getResource(end) === getResource(firstSpan))) end += 1;
  return end;
}

function fingerprintExport(
  request: Uint8Array,
  { scopes, spans }: WalkedSpans,
  firstSpan: number,
  endSpan: number,
): Fingerprint {
  const view = toDataView(request);
  let [high, low] = [mix32(endSpan - firstSpan), mix32(firstSpan - endSpan)];
  const absorb = (word: number): void => {
    high = mix32(high ^ word);
    low = mix32(Math.imul(low, 0x9e3779b1) ^ word);
  };
  for (const byte of readTenantBytes(scopes[spans.scope[firstSpan] as number] as BlockScope)) absorb(byte);
  for (const span of [firstSpan, endSpan - 1]) {
    const traceFingerprint = computeFingerprintAt(view, spans.traceIdOffset[span] as number);
    const spanIdOffset = spans.spanIdOffset[span] as number;
    for (const word of [
      traceFingerprint,
      traceFingerprint / 2 ** 32,
      view.getUint32(spanIdOffset),
      view.getUint32(spanIdOffset + 4),
    ])
      absorb(word);
  }
  return (high * fingerprintLowRange + (low % fingerprintLowRange)) as Fingerprint;
}

export function encodeExports(exports: readonly ListedExport[]): Uint8Array {
  const items = exports.flatMap((listedExport) => [...splitExport(listedExport)]);
  const list = new Uint8Array(items.length * listedExportBytes);
  const view = toDataView(list);
  for (const [i, { fingerprint, spanCount, isContinuation, isSecondTry }] of items.entries()) {
    view.setUint32(i * listedExportBytes, Math.floor(fingerprint / fingerprintLowRange));
    const low =
      (fingerprint % fingerprintLowRange) * spansAndFlagsRange +
      spanCount +
      (isContinuation ? continuationBit : 0) +
      (isSecondTry ? secondTryBit : 0);
    view.setUint32(i * listedExportBytes + 4, low);
  }
  return list;
}

function* splitExport(listedExport: ListedExport): Generator<ListedExport, void, void> {
  for (let firstSpan = 0; firstSpan < listedExport.spanCount; firstSpan += maxSpansPerItem)
    yield {
      ...listedExport,
      spanCount: Math.min(maxSpansPerItem, listedExport.spanCount - firstSpan),
      isContinuation: listedExport.isContinuation || firstSpan > 0,
    };
}

/** The inverse of `encodeExports`. Ignores a truncated last item. */
export function decodeExports(list: Uint8Array): ListedExport[] {
  const view = toDataView(list);
  return Array.from({ length: Math.floor(list.length / listedExportBytes) }, (_, i) => {
    const [high, low] = [view.getUint32(i * listedExportBytes), view.getUint32(i * listedExportBytes + 4)];
    return {
      fingerprint: (high * fingerprintLowRange + Math.floor(low / spansAndFlagsRange)) as Fingerprint,
      spanCount: low & maxSpansPerItem,
      isContinuation: (low & continuationBit) !== 0,
      isSecondTry: (low & secondTryBit) !== 0,
    };
  });
}
