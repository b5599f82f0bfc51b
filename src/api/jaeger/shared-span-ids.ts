/**
 * Zipkin instrumentation uses one span ID for both the client span and the server span of a call. Jaeger clients build
 * the trace tree by span ID, so responses give the server span a new ID and reparent its children. Stored spans are not
 * modified.
 */
import { spanIdBytes, spanKind } from '../../otlp/constants.ts';
import { encodeResourceSpans } from '../../otlp/regroup-spans.ts';
import type { Scope } from '../../otlp/walk.ts';
import { encodeBytesField } from '../../otlp/wire.ts';
import { listPageSpans, type PageSpan } from './page-spans.ts';
import { withServiceName } from './service-names.ts';

export interface SharedIdOptions {
  /** Keep the span IDs that client and server spans share. */
  readonly isRaw: boolean;
  /** Whether the trace fits in a single page. */
  readonly isSinglePage: boolean;
}

const spansPerYield = 256;
/** Protobuf field numbers of an OTLP span. */
const spanIdField = 2;
const parentSpanIdField = 4;
/** Arbitrary bits that turn a shared ID into one that is unlikely to be in use. */
const derivedIdMask = 0x9e37_79b9_7f4a_7c15n;

/**
 * Returns the spans of a page with the IDs under which Jaeger shows them. Their bytes keep the stored IDs. Returns the
 * input if no ID changes.
 */
export function assignDistinctIds(
  spans: readonly PageSpan[],
  { isRaw, isSinglePage }: SharedIdOptions,
): readonly PageSpan[] {
  if (isRaw) return spans;
  const newIds = assignServerSpanIds(spans, isSinglePage);
  if (newIds.size === 0) return spans;
  // The server span becomes a child of the client span, and adopts all other children of the shared ID.
  return spans.map((span) => {
    const id = span.kind === spanKind.server ? newIds.get(span.id) : undefined;
    if (id !== undefined) return { ...span, id, parentId: span.id };
    const parentId = newIds.get(span.parentId);
    return parentId === undefined ? span : { ...span, parentId };
  });
}

/**
 * Rewrites the TracesData bytes of one page so that its spans have the IDs of `assignDistinctIds`, and every resource
 * has a service name. Returns the input if nothing needs to change. Yields periodically.
 */
export function* splitSharedSpanIds(page: Uint8Array, options: SharedIdOptions): Generator<void, Uint8Array, void> {
  const storedSpans = yield* listPageSpans(page);
  const spans = assignDistinctIds(storedSpans, options);
  const scopes = [...new Set(spans.map(({ scope }) => scope))];
  const namedScopes = scopes.map(withServiceName);
  if (spans === storedSpans && namedScopes.every((scope, index) => scope === scopes[index])) return page;
  const spansByScope = new Map<Scope, Uint8Array[]>();
  for (const [index, span] of spans.entries()) {
    if (index % spansPerYield === 0) yield;
    spansByScope.getOrInsert(span.scope, []).push(encodeWithIds(span, storedSpans[index] as PageSpan));
  }
  return Buffer.concat(
    [...spansByScope.values()].map((messages, index) => encodeResourceSpans(namedScopes[index] as Scope, messages)),
  );
}

/** Appends the IDs that have changed: in protobuf, the last occurrence of a field wins. */
function encodeWithIds(span: PageSpan, storedSpan: PageSpan): Uint8Array {
  const message = span.bytes.subarray(span.start, span.end);
  if (span === storedSpan) return message;
  return Buffer.concat([
    message,
    ...(span.id === storedSpan.id ? [] : [encodeBytesField(spanIdField, Buffer.from(span.id, 'hex'))]),
    encodeBytesField(parentSpanIdField, Buffer.from(span.parentId, 'hex')),
  ]);
}

/**
 * Maps each ID shared by a client and a server span to an unused ID for the server span. A counter would restart on
 * each page, so in a trace with several pages, the new ID is derived from the shared one.
 */
function assignServerSpanIds(spans: readonly PageSpan[], isSinglePage: boolean): ReadonlyMap<string, string> {
  const newIds = new Map<string, string>();
  const usedIds = new Set(spans.map(({ id }) => id));
  if (usedIds.size === spans.length) return newIds;
  const getIdsByKind = (kind: number): Set<string> =>
    new Set(spans.filter((span) => span.kind === kind).map(({ id }) => id));
  let counter = 0n;
  for (const id of getIdsByKind(spanKind.server).intersection(getIdsByKind(spanKind.client))) {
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
