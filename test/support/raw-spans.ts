/** The bytes of each span in an export or in an answer, to compare what was sent with what is given back. */
import { limits } from '../../src/common/limits.ts';
import { walkExportSync } from '../../src/otlp/walk.ts';

/** By trace id, then by span id: the span message in hex. `TracesData` is laid out like an export. */
export type RawSpans = Map<string, Map<string, string>>;

export function addRawSpans(to: RawSpans, bytes: Buffer): void {
  const { spanCount, spans } = walkExportSync(bytes, limits);
  const hex = (start: number | undefined, end: number | undefined): string =>
    bytes.subarray(start, end).toString('hex');
  for (let row = 0; row < spanCount; row += 1) {
    const [traceAt = 0, idAt = 0] = [spans.traceIdOffset[row], spans.spanIdOffset[row]];
    const trace = hex(traceAt, traceAt + 16);
    if (!to.has(trace)) to.set(trace, new Map());
    to.get(trace)?.set(hex(idAt, idAt + 8), hex(spans.start[row], spans.end[row]));
  }
}
