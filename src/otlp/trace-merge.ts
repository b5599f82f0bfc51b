/**
 * Merges the spans of one trace, from many blocks or messages, into the TracesData message that a lookup returns.
 *
 * Invariant: the result depends only on the set of spans, not on how they are ordered, duplicated or distributed over
 * blocks. Nodes with the same spans therefore return identical bytes (rule C4 in docs/protocol.md).
 *
 * - Span bytes are copied, never re-encoded.
 * - Duplicates appear once, even if their attributes are in a different order.
 * - Spans with the same ID but different content, resource or scope are all kept.
 */
import { createBugError } from '../common/errors.ts';
import { KiB } from '../common/units.ts';
import { sha256, Sha256Prefix } from '../platform/digest.ts';
import { sortAttributes } from './attribute-order.ts';
import { traceIdBytes } from './constants.ts';
import { decodeLatin1 } from './encoded-fields.ts';
import { SpanCollection, type WriterRule } from './span-collection.ts';
import { resourceSpans, scopeSpans, span as spanSchema } from './schema.ts';
import { noSpanLimits } from './span-limits.ts';
import { SpanFields } from './span-fields.ts';
import { runToCompletion, type Scope, walkExport } from './walk.ts';
import { putBytes, putFieldHeader, bytesFieldSize } from './wire.ts';
import { readWriter, withoutWriter } from './provenance.ts';

/**
 * Merges without yielding. The result is empty if no message has a span of the trace. Throws WireError if a message is
 * malformed.
 */
export function mergeTraceSync(messages: readonly Uint8Array[], traceId: Uint8Array): Uint8Array {
  return runToCompletion(mergeTrace(messages, traceId));
}

/**
 * Merges the spans of the trace from TracesData messages, omitting those whose scope fails `isVisible`. Yields
 * periodically, because a trace may have 100,000 spans.
 */
export function* mergeTrace(
  messages: readonly Uint8Array[],
  traceId: Uint8Array,
  isVisible: (scope: Scope) => boolean = () => true,
  writerRule: WriterRule = 'first-copy',
): Generator<void, Uint8Array, void> {
  return yield* mergeSpans(yield* collectSpans(messages, traceId, isVisible, writerRule));
}

/** Collects the spans of the trace whose scope passes `isVisible` from TracesData messages. */
export function* collectSpans(
  messages: readonly Uint8Array[],
  traceId: Uint8Array,
  isVisible: (scope: Scope) => boolean,
  writerRule: WriterRule = 'first-copy',
): Generator<void, SpanCollection, void> {
  const collection = new SpanCollection(writerRule);
  const fields = new SpanFields();
  for (const message of messages) {
    // The spans were validated on ingest, possibly under higher limits, so a read must not apply the current ones.
    const { spanCount, rejected, scopes, spans } = yield* walkExport(message, noSpanLimits);
    if (rejected.count > 0) throw createBugError(`failed to decode a stored span: ${rejected.firstMessage}`);
    const sliceIndex = collection.addSlice(message);
    const bytes = collection.slices[sliceIndex] as Buffer;
    const isScopeVisible = scopes.map((scope) => isVisible(scope));
    for (let row = 0; row < spanCount; row += 1) {
      const scope = spans.scope[row] as number;
      const traceIdOffset = spans.traceIdOffset[row] as number;
      if (
        isScopeVisible[scope] !== true ||
        bytes.compare(traceId, 0, traceIdBytes, traceIdOffset, traceIdOffset + traceIdBytes) !== 0
      )
        continue;
      fields.read(bytes, spans.start[row] as number, spans.end[row] as number);
      collection.add(scopes[scope] as Scope, sliceIndex, fields);
      if (collection.length % spansPerYield === 0) yield;
    }
    yield;
  }
  return collection;
}

/**
 * Hashes the resource, scope and span. The lengths of the first two are included, so that the boundaries between the
 * three are unambiguous. The tenant is part of the identity, but the writer is not.
 */
export function computeSpanIdentity(scope: Scope, span: Uint8Array): Uint8Array {
  const { resourceBytes, scopeBytes } = scope;
  if (resourceBytes.length + scopeBytes.length < minCachedPrefixBytes)
    return sha256(Buffer.concat([...listIdentityPrefix(scope), scopeBytes, span]));
  const prefix = memoize(scopePrefixes, scope, () => {
    const prefixes = memoize(resourcePrefixes, resourceBytes, () => new Map<number, Sha256Prefix>());
    const hashResource = (): Sha256Prefix => new Sha256Prefix().extend(Buffer.concat(listIdentityPrefix(scope)));
    return memoize(prefixes, scopeBytes.length, hashResource).extend(scopeBytes);
  });
  return prefix.finish(span);
}

function listIdentityPrefix(scope: Scope): [lengths: Uint8Array, resource: Uint8Array] {
  const [lengths, resourceBytes] = [Buffer.alloc(8), withoutWriter(scope.resourceBytes)];
  lengths.writeUInt32LE(resourceBytes.length, 0);
  lengths.writeUInt32LE(scope.scopeBytes.length, 4);
  return [lengths, resourceBytes];
}

// Thousands of spans or log records can share a key and a large resource, which must not be processed for each.
const minCachedPrefixBytes = 4 * KiB;
const scopePrefixes = new WeakMap<Scope, Sha256Prefix>();
/** By resource, and then by the length of the scope. */
const resourcePrefixes = new WeakMap<Uint8Array, Map<number, Sha256Prefix>>();
const sortedResources = new WeakMap<Uint8Array, Uint8Array>();
const sortedScopes = new WeakMap<Scope, Scope>();

function memoize<Key, Value>(
  cache: { get(key: Key): Value | undefined; set(key: Key, value: Value): unknown },
  key: Key,
  create: () => Value,
): Value {
  let value = cache.get(key);
  if (value === undefined) cache.set(key, (value = create()));
  return value;
}

/** Spans sorted, merged or written between yields, which takes about 0.3 ms. */
const spansPerYield = 1_024;
const bytesPerYield = 256 * KiB;

/** Row indexes into a `SpanCollection`. */
type Rows = Uint32Array<ArrayBuffer>;
type CompareRows = (a: number, b: number) => number;

function createRowRange(count: number): Rows {
  const rows = new Uint32Array(count);
  for (let row = 0; row < count; row += 1) rows[row] = row;
  return rows;
}

/** Bottom-up merge sort: sorts short runs, then merges them pairwise, alternating between two arrays. */
function* sortRows(rows: Rows, compare: CompareRows): Generator<void, Rows, void> {
  for (let index = 0; index < rows.length; index += spansPerYield) {
    rows.subarray(index, index + spansPerYield).sort(compare);
    yield;
  }
  let source = rows;
  let target = new Uint32Array(rows.length);
  for (let runLength = spansPerYield; runLength < rows.length; runLength *= 2) {
    for (let index = 0; index < rows.length; index += 2 * runLength)
      yield* mergeRuns(source, target, index, runLength, compare);
    [source, target] = [target, source];
  }
  return source;
}

/** Merges the run at `start` with the next one. Runs at the end may be shorter than `runLength`. */
function* mergeRuns(
  source: Rows,
  target: Rows,
  start: number,
  runLength: number,
  compare: CompareRows,
): Generator<void, void, void> {
  const leftEnd = Math.min(start + runLength, source.length);
  const rightEnd = Math.min(leftEnd + runLength, source.length);
  let left = start;
  let right = leftEnd;
  for (let index = start; index < rightEnd; index += 1) {
    const shouldTakeLeft =
      left < leftEnd && (right >= rightEnd || compare(source[left] as number, source[right] as number) <= 0);
    target[index] = shouldTakeLeft ? (source[left] as number) : (source[right] as number);
    if (shouldTakeLeft) left += 1;
    else right += 1;
    if (index % spansPerYield === 0) yield;
  }
}

/** Orders by start time, then by span ID. */
function compareKeys({ timeHigh, timeLow, idHigh, idLow }: SpanCollection, a: number, b: number): number {
  return (
    (timeHigh[a] as number) - (timeHigh[b] as number) ||
    (timeLow[a] as number) - (timeLow[b] as number) ||
    (idHigh[a] as number) - (idHigh[b] as number) ||
    (idLow[a] as number) - (idLow[b] as number)
  );
}

/** Removes duplicate spans. Only spans that share a start time and ID are hashed, which is rare. */
function* deduplicate(collection: SpanCollection, sortedRows: Rows): Generator<void, Rows, void> {
  const uniqueRows = new Uint32Array(sortedRows.length);
  let count = 0;
  for (let start = 0; start < sortedRows.length;) {
    const firstRow = sortedRows[start] as number;
    let end = start + 1;
    while (end < sortedRows.length && compareKeys(collection, firstRow, sortedRows[end] as number) === 0) {
      end += 1;
      if (end % spansPerYield === 0) yield;
    }
    const distinctRows =
      end === start + 1 ? [firstRow] : yield* deduplicateByHash(collection, sortedRows.subarray(start, end));
    for (const row of distinctRows) {
      uniqueRows[count] = row;
      count += 1;
    }
    start = end;
    if (start % spansPerYield === 0) yield;
  }
  return uniqueRows.subarray(0, count);
}

/**
 * Given rows with the same start time and ID, returns one row per identity, ordered by identity. Yields after each
 * hash, because a trace can consist of one span that was sent 100,000 times.
 */
function* deduplicateByHash(collection: SpanCollection, rows: Rows): Generator<void, number[], void> {
  const hashes: Uint8Array[] = [];
  for (const row of rows) {
    hashes.push(computeSpanIdentity(collection.getScope(row), collection.getSpanBytes(row)));
    yield;
  }
  const getHash = (position: number): Uint8Array => hashes[position] as Uint8Array;
  const distinctRows: number[] = [];
  const order = yield* sortRows(
    createRowRange(rows.length),
    (a, b) =>
      Buffer.compare(getHash(a), getHash(b)) || compareWriters(collection, rows[a] as number, rows[b] as number),
  );
  for (let index = 0; index < order.length; index += 1) {
    const position = order[index] as number;
    if (index === 0 || Buffer.compare(getHash(order[index - 1] as number), getHash(position)) !== 0)
      distinctRows.push(rows[position] as number);
    if (index % spansPerYield === 0) yield;
  }
  return distinctRows.length === 1 ? distinctRows : yield* deduplicateIgnoringAttributeOrder(collection, distinctRows);
}

/**
 * Removes rows that differ from another row only in attribute order. The row whose bytes sort first is kept, so that
 * the spans of one export stay together.
 */
function* deduplicateIgnoringAttributeOrder(
  collection: SpanCollection,
  rows: readonly number[],
): Generator<void, number[], void> {
  const rowsByIdentity = new Map<string, number>();
  for (const row of rows) {
    const scope = sortScopeAttributes(collection.getScope(row));
    const identity = decodeLatin1(computeSpanIdentity(scope, sortAttributes(spanSchema, collection.getSpanBytes(row))));
    const existingRow = rowsByIdentity.get(identity);
    if (existingRow === undefined || compareBytes(collection, row, existingRow) < 0) rowsByIdentity.set(identity, row);
    yield;
  }
  const retainedRows = new Set(rowsByIdentity.values());
  return rows.filter((row) => retainedRows.has(row));
}

export function sortScopeAttributes(scope: Scope): Scope {
  const { resourceBytes, scopeBytes } = scope;
  return memoize(sortedScopes, scope, () => ({
    resourceBytes: memoize(sortedResources, resourceBytes, () =>
      sortAttributes(resourceSpans, withoutWriter(resourceBytes)),
    ),
    scopeBytes: sortAttributes(scopeSpans, scopeBytes),
  }));
}

/** Orders two copies of a span by `writerRule`. Under `first-name`, a copy without a writer comes last. */
function compareWriters(collection: SpanCollection, a: number, b: number): number {
  if (collection.writerRule === 'first-copy') return a - b;
  const [writerA, writerB] = [readWriter(collection.getScope(a)), readWriter(collection.getScope(b))];
  if (writerA === writerB) return a - b;
  return writerB === null || (writerA !== null && writerA < writerB) ? -1 : 1;
}

function compareBytes(collection: SpanCollection, a: number, b: number): number {
  const [scopeA, scopeB] = [collection.getScope(a), collection.getScope(b)];
  if (readWriter(scopeA) !== readWriter(scopeB)) return compareWriters(collection, a, b);
  return (
    Buffer.compare(scopeA.resourceBytes, scopeB.resourceBytes) ||
    Buffer.compare(scopeA.scopeBytes, scopeB.scopeBytes) ||
    Buffer.compare(collection.getSpanBytes(a), collection.getSpanBytes(b))
  );
}

/** The spans of one scope, in output order. */
interface ScopeRows {
  readonly scope: Scope;
  readonly rows: number[];
  /** The size of the encoded ScopeSpans message. */
  bytes: number;
}

/**
 * Groups the distinct spans by resource, then by scope. Spans are ordered by start time, and resources and scopes by
 * their first span.
 */
export function* groupByScope(collection: SpanCollection): Generator<void, ScopeRows[][], void> {
  const sortedRows = yield* sortRows(createRowRange(collection.length), (a, b) => compareKeys(collection, a, b));
  const rows = yield* deduplicate(collection, sortedRows);
  const groupsByResource = new Map<Uint8Array, ScopeRows[]>();
  const groupsByScope = new Map<number, ScopeRows>();
  for (let index = 0; index < rows.length; index += 1) {
    const row = rows[index] as number;
    const scopeIndex = collection.scope[row] as number;
    let group = groupsByScope.get(scopeIndex);
    if (group === undefined) {
      const scope = collection.getScope(row);
      group = { scope, rows: [], bytes: scope.scopeBytes.length };
      groupsByScope.set(scopeIndex, group);
      const resourceGroups = groupsByResource.get(scope.resourceBytes);
      if (resourceGroups === undefined) groupsByResource.set(scope.resourceBytes, [group]);
      else resourceGroups.push(group);
    }
    group.rows.push(row);
    group.bytes += bytesFieldSize(2, (collection.end[row] as number) - (collection.start[row] as number));
    if (index % spansPerYield === 0) yield;
  }
  return [...groupsByResource.values()];
}

/** Encodes the distinct spans as a TracesData message, which is empty if there are no spans. */
export function* mergeSpans(collection: SpanCollection): Generator<void, Uint8Array, void> {
  const resources = yield* groupByScope(collection);
  const resourceSizes: number[] = [];
  let totalSize = 0;
  for (const scopes of resources) {
    const { length } = (scopes[0] as ScopeRows).scope.resourceBytes;
    resourceSizes.push(scopes.reduce((sum, { bytes }) => sum + bytesFieldSize(2, bytes), length));
    totalSize += bytesFieldSize(1, resourceSizes.at(-1) as number);
    if (resourceSizes.length % spansPerYield === 0) yield;
  }
  const traces = new Uint8Array(totalSize);
  let offset = 0;
  let lastYieldOffset = 0;
  for (const [resourceIndex, scopes] of resources.entries()) {
    offset = putFieldHeader(traces, offset, 1, resourceSizes[resourceIndex] as number);
    offset = putBytes(traces, offset, (scopes[0] as ScopeRows).scope.resourceBytes);
    for (const { scope, rows, bytes } of scopes) {
      offset = putFieldHeader(traces, offset, 2, bytes);
      offset = putBytes(traces, offset, scope.scopeBytes);
      for (const row of rows) {
        const start = collection.start[row] as number;
        const end = collection.end[row] as number;
        offset = putFieldHeader(traces, offset, 2, end - start);
        collection.getSlice(row).copy(traces, offset, start, end);
        offset += end - start;
        if (offset - lastYieldOffset < bytesPerYield) continue;
        lastYieldOffset = offset;
        yield;
      }
    }
  }
  if (offset !== totalSize) throw createBugError(`merged trace has ${offset} bytes, expected ${totalSize}`);
  return traces;
}
