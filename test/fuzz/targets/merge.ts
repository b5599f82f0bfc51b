/**
 * Fuzzes trace merging, which combines several TracesData messages ("slices") into one trace. The merged bytes must not
 * depend on how the spans are distributed over the slices, duplicated or ordered.
 */
import { limits } from '../../../src/common/limits.ts';
import { sortAttributes } from '../../../src/otlp/attribute-order.ts';
import { tracesData } from '../../../src/otlp/schema.ts';
import { mergeTraceSync } from '../../../src/otlp/trace-merge.ts';
import { walkExportSync, type WalkedExport } from '../../../src/otlp/walk.ts';
import { WireError } from '../../../src/otlp/wire.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { generateExport } from '../generate-export.ts';
import { mutateWire, reduceWire } from '../mutate-wire.ts';
import { encodeStoredSpan, encodeStoredSpans } from '../stored-spans.ts';
import type { Finding, Target } from '../target.ts';

const maxSlices = 4;

export const mergeTarget: Target = {
  name: 'merge',
  generate: generateExport,
  mutate: mutateWire,
  reduce: reduceWire,
  check(request) {
    const walked = walkOrNull(request);
    if (walked === null || walked.spanCount === 0) return { outcome: 'rejected', signature: '', finding: null };
    const { spanCount, scopes } = walked;
    const result = checkMerge(request, walked);
    const signature = `${Math.min(spanCount, 9)} ${Math.min(scopes.length, 6)} ${result.distinctSpans}`;
    return { outcome: result.finding === null ? 'accepted' : 'finding', signature, finding: result.finding };
  },
};

function walkOrNull(request: Uint8Array): WalkedExport | null {
  try {
    return walkExportSync(request, limits);
  } catch (error) {
    if (error instanceof WireError) return null;
    throw error;
  }
}

function checkMerge(
  request: Uint8Array,
  walked: WalkedExport,
): { readonly distinctSpans: number; readonly finding: Finding | null } {
  const traceId = readTraceId(request, walked, 0);
  const rows = Array.from({ length: walked.spanCount }, (_, row) => row);
  const distinct = new Set(
    rows
      .filter((row) => readTraceId(request, walked, row).equals(traceId))
      .map((row) => decodeLatin1(sortAttributes(tracesData, encodeStoredSpan(request, walked, row)))),
  );
  const merged = mergeTraceSync([encodeStoredSpans(request, walked)], traceId);
  const toFinding = (kind: string, bytes: Uint8Array): { distinctSpans: number; finding: Finding } => {
    const hex = [merged, bytes].map((trace) => Buffer.from(trace).toString('hex'));
    return { distinctSpans: distinct.size, finding: { kind, detail: hex.join(' | ') } };
  };
  if (walkExportSync(merged, limits).spanCount !== distinct.size) return toFinding('span count mismatch', merged);
  const remerged = mergeTraceSync([merged], traceId);
  if (!merged.every((byte, index) => byte === remerged[index]) || merged.length !== remerged.length)
    return toFinding('trace mismatch when merged again', remerged);
  const redistributed = mergeTraceSync(redistributeSpans(request, walked), traceId);
  if (Buffer.compare(redistributed, merged) !== 0)
    return toFinding('trace mismatch when sliced differently', redistributed);
  return { distinctSpans: distinct.size, finding: null };
}

/**
 * Distributes the spans over a few slices in random order, each with its own resource and scope, and duplicates some.
 */
function redistributeSpans(request: Uint8Array, walked: WalkedExport): readonly Uint8Array[] {
  // Seeded by the request, so that a finding is reproducible from its input.
  const random = new SeededRandom(request.reduce((sum, byte) => Math.imul(sum, 31) + byte, request.length));
  const slices: Uint8Array[][] = Array.from({ length: 1 + random.below(maxSlices) }, () => []);
  for (let row = 0; row < walked.spanCount; row += 1) {
    for (let copies = random.pick([1, 1, 2, 3]); copies > 0; copies -= 1) {
      const slice = random.pick(slices);
      slice.splice(random.below(slice.length + 1), 0, encodeStoredSpan(request, walked, row));
    }
  }
  return slices.map((pieces) => Buffer.concat(pieces));
}

function readTraceId(request: Uint8Array, { spans }: WalkedExport, row: number): Buffer {
  const offset = spans.traceIdOffset[row] ?? 0;
  return Buffer.from(request.subarray(offset, offset + 16));
}

function decodeLatin1(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1');
}
