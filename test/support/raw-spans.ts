/**
 * Extracts the encoded bytes of each span from an export or a response, to compare what was sent with what is returned.
 */
import { limits } from '../../src/common/limits.ts';
import { walkExportSync } from '../../src/otlp/walk.ts';

/** Hex-encoded span messages by trace ID and span ID. `TracesData` has the same wire layout as an export. */
export type RawSpans = Map<string, Map<string, string>>;

export function addRawSpans(target: RawSpans, bytes: Buffer): void {
  const { spanCount, spans } = walkExportSync(bytes, limits);
  const toHex = (start: number | undefined, end: number | undefined): string =>
    bytes.subarray(start, end).toString('hex');
  for (let row = 0; row < spanCount; row += 1) {
    const [traceIdOffset = 0, spanIdOffset = 0] = [spans.traceIdOffset[row], spans.spanIdOffset[row]];
    const trace = toHex(traceIdOffset, traceIdOffset + 16);
    if (!target.has(trace)) target.set(trace, new Map());
    target.get(trace)?.set(toHex(spanIdOffset, spanIdOffset + 8), toHex(spans.start[row], spans.end[row]));
  }
}
