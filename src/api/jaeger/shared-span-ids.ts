/**
 * Zipkin's instrumentation gives a call one span id, for the client's span and for the server's. Jaeger's clients build a
 * tree by id, so the server's span gets an id of its own here, and the children follow it. The stored spans stay as they
 * came.
 */
import { encodeResourceSpans } from '../../otlp/regroup-spans.ts';
import { noSpanLimits } from '../../otlp/span-limits.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { walkExport } from '../../otlp/walk.ts';
import { encodeBytesField } from '../../otlp/wire.ts';
import { withServiceName } from './service-names.ts';

const kinds = { server: 2, client: 3 } as const;
const idBytes = 8;
const spansPerStep = 256;
/** Fields of a span. */
const spanIdField = 2;
const parentSpanIdField = 4;

/**
 * Returns TracesData bytes of one trace in which no client and server share an id, and each service has a name: the same bytes
 * if that was so. If `isRaw`, the ids stay shared. A job that can pause (Executor.run).
 */
export function* partingSharedIds(traces: Uint8Array, isRaw: boolean): Generator<void, Uint8Array, void> {
  const walked = yield* walkExport(traces, noSpanLimits);
  const { spanCount, scopes, spans } = walked;
  const bytes = Buffer.from(traces.buffer, traces.byteOffset, traces.length);
  const fields = new SpanFields();
  const ids: { readonly id: string; readonly parent: string; readonly kind: number }[] = [];
  for (let row = 0; row < spanCount; row += 1) {
    fields.read(bytes, spans.start[row] as number, spans.end[row] as number);
    const { spanIdOffset, parentSpanIdOffset, parentSpanIdLength, kind } = fields;
    ids.push({
      id: bytes.toString('hex', spanIdOffset, spanIdOffset + idBytes),
      parent: bytes.toString('hex', parentSpanIdOffset, parentSpanIdOffset + parentSpanIdLength),
      kind,
    });
    if (row % spansPerStep === 0) yield;
  }
  const newIds = newIdsFor(isRaw ? [] : ids);
  const named = scopes.map(withServiceName);
  if (newIds.size === 0 && named.every((scope, at) => scope === scopes[at])) return traces;
  const spansOf = scopes.map((): Uint8Array[] => []);
  for (const [row, { id, parent, kind }] of ids.entries()) {
    const own = kind === kinds.server ? newIds.get(id) : undefined;
    // The server's span is a child of the client's, and all other children of this id are its own.
    const newParent = own === undefined ? newIds.get(parent) : id;
    // If a field occurs twice, the last one counts.
    const span = Buffer.concat([
      bytes.subarray(spans.start[row], spans.end[row]),
      ...(own === undefined ? [] : [encodeBytesField(spanIdField, Buffer.from(own, 'hex'))]),
      ...(newParent === undefined ? [] : [encodeBytesField(parentSpanIdField, Buffer.from(newParent, 'hex'))]),
    ]);
    spansOf[spans.scope[row] as number]?.push(span);
    if (row % spansPerStep === 0) yield;
  }
  return Buffer.concat(named.map((scope, at) => encodeResourceSpans(scope, spansOf[at] ?? [])));
}

/** By the id that a client and its server share: the one that the server's span gets. */
function newIdsFor(spans: readonly { readonly id: string; readonly kind: number }[]): ReadonlyMap<string, string> {
  const idsOf = (wanted: number): Set<string> =>
    new Set(spans.filter(({ kind }) => kind === wanted).map(({ id }) => id));
  const shared = idsOf(kinds.server).intersection(idsOf(kinds.client));
  const newIds = new Map<string, string>();
  if (shared.size === 0) return newIds;
  const taken = new Set(spans.map(({ id }) => id));
  let last = 0;
  for (const id of shared) {
    let own: string;
    do {
      last += 1;
      own = last.toString(16).padStart(2 * idBytes, '0');
    } while (taken.has(own));
    newIds.set(id, own);
  }
  return newIds;
}
