/**
 * Zipkin instrumentation uses one span ID for both the client span and the server span of a call. Jaeger clients build
 * the trace tree by span ID, so responses give the server span a new ID and reparent its children. Stored spans are not
 * modified.
 */
import { spanIdBytes, spanKind } from '../../otlp/constants.ts';
import { encodeResourceSpans } from '../../otlp/regroup-spans.ts';
import { noSpanLimits } from '../../otlp/span-limits.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { walkExport } from '../../otlp/walk.ts';
import { encodeBytesField } from '../../otlp/wire.ts';
import { withServiceName } from './service-names.ts';

const spansPerYield = 256;
/** Protobuf field numbers of an OTLP span. */
const spanIdField = 2;
const parentSpanIdField = 4;
/** Arbitrary bits that turn a shared ID into one that is unlikely to be in use. */
const derivedIdMask = 0x9e37_79b9_7f4a_7c15n;

/**
 * Rewrites the TracesData bytes of one page so that no client and server span share an ID, and every resource has a
 * service name. Returns the input if nothing needs to change. If `isRaw`, shared IDs are kept. Yields periodically.
 */
export function* splitSharedSpanIds(
  tracesData: Uint8Array,
  { isRaw, isSinglePage }: { readonly isRaw: boolean; readonly isSinglePage: boolean },
): Generator<void, Uint8Array, void> {
  const { spanCount, scopes, spans } = yield* walkExport(tracesData, noSpanLimits);
  const bytes = Buffer.from(tracesData.buffer, tracesData.byteOffset, tracesData.length);
  const fields = new SpanFields();
  const spanIdentities: { readonly id: string; readonly parent: string; readonly kind: number }[] = [];
  for (let row = 0; row < spanCount; row += 1) {
    fields.read(bytes, spans.start[row] as number, spans.end[row] as number);
    const { spanIdOffset, parentSpanIdOffset, parentSpanIdLength, kind } = fields;
    spanIdentities.push({
      id: bytes.toString('hex', spanIdOffset, spanIdOffset + spanIdBytes),
      parent: bytes.toString('hex', parentSpanIdOffset, parentSpanIdOffset + parentSpanIdLength),
      kind,
    });
    if (row % spansPerYield === 0) yield;
  }
  const newIds = assignServerSpanIds(isRaw ? [] : spanIdentities, isSinglePage);
  const namedScopes = scopes.map(withServiceName);
  if (newIds.size === 0 && namedScopes.every((scope, index) => scope === scopes[index])) return tracesData;
  const spansByScope = scopes.map((): Uint8Array[] => []);
  for (const [row, { id, parent: parentId, kind }] of spanIdentities.entries()) {
    const newId = kind === spanKind.server ? newIds.get(id) : undefined;
    // The server span becomes a child of the client span, and adopts all other children of the shared ID.
    const newParentId = newId === undefined ? newIds.get(parentId) : id;
    // Append the new IDs: in protobuf, the last occurrence of a field wins.
    const span = Buffer.concat([
      bytes.subarray(spans.start[row], spans.end[row]),
      ...(newId === undefined ? [] : [encodeBytesField(spanIdField, Buffer.from(newId, 'hex'))]),
      ...(newParentId === undefined ? [] : [encodeBytesField(parentSpanIdField, Buffer.from(newParentId, 'hex'))]),
    ]);
    spansByScope[spans.scope[row] as number]?.push(span);
    if (row % spansPerYield === 0) yield;
  }
  return Buffer.concat(namedScopes.map((scope, index) => encodeResourceSpans(scope, spansByScope[index] ?? [])));
}

/**
 * Maps each ID shared by a client and a server span to an unused ID for the server span. A counter would restart on
 * each page, so in a trace with several pages, the new ID is derived from the shared one.
 */
function assignServerSpanIds(
  spans: readonly { readonly id: string; readonly kind: number }[],
  isSinglePage: boolean,
): ReadonlyMap<string, string> {
  const getIdsByKind = (kind: number): Set<string> =>
    new Set(spans.filter((span) => span.kind === kind).map(({ id }) => id));
  const sharedIds = getIdsByKind(spanKind.server).intersection(getIdsByKind(spanKind.client));
  const newIds = new Map<string, string>();
  if (sharedIds.size === 0) return newIds;
  const usedIds = new Set(spans.map(({ id }) => id));
  let counter = 0n;
  for (const id of sharedIds) {
    if (!isSinglePage) counter = BigInt(`0x${id}`) ^ derivedIdMask;
    let newId: string;
    do {
      counter = BigInt.asUintN(64, counter + 1n);
      newId = counter.toString(16).padStart(2 * spanIdBytes, '0');
    } while (usedIds.has(newId));
    newIds.set(id, newId);
  }
  return newIds;
}
