/**
 * Merges the spans of one trace, from many blocks or messages, into one TracesData message: the answer to a lookup.
 *
 * Always holds: the answer depends only on the set of spans. It does not matter how the spans are ordered, repeated or
 * spread over blocks. So nodes that hold the same spans give the same answer, byte for byte (rule C4).
 *
 * - Span bytes are copied, never encoded again.
 * - Duplicates appear once, even if their attributes are in a different order.
 * - Spans with the same id but different content, or under a different resource or scope, all appear.
 */
import { bug } from '../common/errors.ts';
import { KiB } from '../common/units.ts';
import { sha256 } from '../platform/digest.ts';
import { withSortedAttributes } from './attribute-order.ts';
import { traceIdBytes } from './constants.ts';
import { FoundSpans } from './found-spans.ts';
import { resourceSpans, scopeSpans, span as spanSchema } from './schema.ts';
import { noSpanLimits } from './span-fault.ts';
import { SpanFields } from './span-fields.ts';
import { finish, type Scope, walkingExport } from './walk.ts';
import { putBytes, putTagged, taggedSize } from './wire.ts';

/** The merged trace; empty if no message holds a span of it. Throws WireError if a message is damaged. */
export function mergeTrace(messages: readonly Uint8Array[], traceId: Uint8Array): Uint8Array {
  return finish(mergingTrace(messages, traceId));
}

/**
 * The same as a job that can pause (Executor.run), because a trace may have 100,000 spans. `messages` are TracesData.
 * Spans of other traces, and those whose scope fails `isVisible`, are left out.
 */
export function* mergingTrace(
  messages: readonly Uint8Array[],
  traceId: Uint8Array,
  isVisible: (scope: Scope) => boolean = () => true,
): Generator<void, Uint8Array, void> {
  return yield* mergingSpans(yield* findingSpans(messages, traceId, isVisible));
}

/** The spans of a trace in TracesData messages whose scope passes `isVisible`. */
export function* findingSpans(
  messages: readonly Uint8Array[],
  traceId: Uint8Array,
  isVisible: (scope: Scope) => boolean,
): Generator<void, FoundSpans, void> {
  const found = new FoundSpans();
  const fields = new SpanFields();
  for (const message of messages) {
    // The spans were checked when they were stored, perhaps under larger limits. A read must not lose them now.
    const { spanCount, rejected, scopes, spans } = yield* walkingExport(message, noSpanLimits);
    if (rejected.count > 0) throw bug(`A stored span cannot be read: ${rejected.firstReason}`);
    const slice = found.addSlice(message);
    const bytes = found.slices[slice] as Buffer;
    const areWanted = scopes.map((scope) => isVisible(scope));
    for (let row = 0; row < spanCount; row += 1) {
      const scope = spans.scope[row] as number;
      const traceIdAt = spans.traceIdAt[row] as number;
      if (
        areWanted[scope] !== true ||
        bytes.compare(traceId, 0, traceIdBytes, traceIdAt, traceIdAt + traceIdBytes) !== 0
      )
        continue;
      fields.read(bytes, spans.start[row] as number, spans.end[row] as number);
      found.add(scopes[scope] as Scope, slice, fields);
      if (found.length % spansAtOnce === 0) yield;
    }
    yield;
  }
  return found;
}

/**
 * The identity of a span: 128 bits of a hash over resource, scope and span. The hash includes the lengths of the first
 * two, so that bytes cannot move from one to another.
 */
export function spanIdentity({ resourceBytes, scopeBytes }: Scope, span: Uint8Array): Uint8Array {
  const lengths = Buffer.alloc(8);
  lengths.writeUInt32LE(resourceBytes.length, 0);
  lengths.writeUInt32LE(scopeBytes.length, 4);
  return sha256(Buffer.concat([lengths, resourceBytes, scopeBytes, span]));
}

/** Spans that are sorted, merged or written without a pause, which takes about 0.3 ms. */
const spansAtOnce = 1_024;
/** Bytes written without a pause. */
const bytesAtOnce = 256 * KiB;

/** Row numbers, in some order. */
type Rows = Uint32Array<ArrayBuffer>;
type CompareRows = (a: number, b: number) => number;

function numbersBelow(count: number): Rows {
  const rows = new Uint32Array(count);
  for (let row = 0; row < count; row += 1) rows[row] = row;
  return rows;
}

/** Sorts the rows in short runs, then merges the runs in pairs, from one array to the other and back. */
function* sorting(rows: Rows, compare: CompareRows): Generator<void, Rows, void> {
  for (let at = 0; at < rows.length; at += spansAtOnce) {
    rows.subarray(at, at + spansAtOnce).sort(compare);
    yield;
  }
  let from = rows;
  let to = new Uint32Array(rows.length);
  for (let run = spansAtOnce; run < rows.length; run *= 2) {
    for (let at = 0; at < rows.length; at += 2 * run) yield* mergingRuns(from, to, at, run, compare);
    [from, to] = [to, from];
  }
  return from;
}

/** Merges the run that begins at `start` with the next one. Both have `run` rows, or fewer at the end. */
function* mergingRuns(
  from: Rows,
  to: Rows,
  start: number,
  run: number,
  compare: CompareRows,
): Generator<void, void, void> {
  const leftEnd = Math.min(start + run, from.length);
  const rightEnd = Math.min(leftEnd + run, from.length);
  let left = start;
  let right = leftEnd;
  for (let at = start; at < rightEnd; at += 1) {
    const takesLeft =
      left < leftEnd && (right >= rightEnd || compare(from[left] as number, from[right] as number) <= 0);
    to[at] = takesLeft ? (from[left] as number) : (from[right] as number);
    if (takesLeft) left += 1;
    else right += 1;
    if (at % spansAtOnce === 0) yield;
  }
}

/** By start time, then span id. */
function compareKeys({ timeHigh, timeLow, idHigh, idLow }: FoundSpans, a: number, b: number): number {
  return (
    (timeHigh[a] as number) - (timeHigh[b] as number) ||
    (timeLow[a] as number) - (timeLow[b] as number) ||
    (idHigh[a] as number) - (idHigh[b] as number) ||
    (idLow[a] as number) - (idLow[b] as number)
  );
}

/** Removes duplicates. Only spans with the same start time and id are hashed, and most traces have none. */
function* withoutDuplicates(found: FoundSpans, sorted: Rows): Generator<void, Rows, void> {
  const kept = new Uint32Array(sorted.length);
  const sortedScopes = new Map<number, Scope>();
  let count = 0;
  for (let start = 0; start < sorted.length;) {
    const first = sorted[start] as number;
    let end = start + 1;
    while (end < sorted.length && compareKeys(found, first, sorted[end] as number) === 0) {
      end += 1;
      if (end % spansAtOnce === 0) yield;
    }
    const distinct =
      end === start + 1 ? [first] : yield* onlyDistinct(found, sorted.subarray(start, end), sortedScopes);
    for (const row of distinct) {
      kept[count] = row;
      count += 1;
    }
    start = end;
    if (start % spansAtOnce === 0) yield;
  }
  return kept.subarray(0, count);
}

/**
 * Takes rows with the same start time and id, and keeps one row of each identity, ordered by identity. It pauses,
 * because a trace can consist of one span that was sent 100,000 times.
 */
function* onlyDistinct(
  found: FoundSpans,
  run: Rows,
  sortedScopes: Map<number, Scope>,
): Generator<void, number[], void> {
  const hashes: Uint8Array[] = [];
  for (const row of run) {
    hashes.push(spanIdentity(found.scopeOf(row), found.bytesOf(row)));
    yield;
  }
  const hashOf = (number: number): Uint8Array => hashes[number] as Uint8Array;
  const distinct: number[] = [];
  const order = yield* sorting(numbersBelow(run.length), (a, b) => Buffer.compare(hashOf(a), hashOf(b)));
  for (let at = 0; at < order.length; at += 1) {
    const number = order[at] as number;
    if (at === 0 || Buffer.compare(hashOf(order[at - 1] as number), hashOf(number)) !== 0)
      distinct.push(run[number] as number);
    if (at % spansAtOnce === 0) yield;
  }
  return distinct.length === 1 ? distinct : yield* withoutReorderings(found, distinct, sortedScopes);
}

/**
 * Removes rows that differ from another row only in the order of attributes. The row with the smallest bytes is kept,
 * so that spans of one export stay together. `sortedScopes` keeps the sorted form of each scope, because many spans may
 * share a scope.
 */
function* withoutReorderings(
  found: FoundSpans,
  rows: readonly number[],
  sortedScopes: Map<number, Scope>,
): Generator<void, number[], void> {
  const kept = new Map<string, number>();
  for (const row of rows) {
    const number = found.scope[row] as number;
    const scope = sortedScopes.get(number) ?? sortedScope(found.scopeOf(row));
    sortedScopes.set(number, scope);
    const identity = Buffer.from(spanIdentity(scope, withSortedAttributes(spanSchema, found.bytesOf(row)))).toString(
      'latin1',
    );
    const other = kept.get(identity);
    if (other === undefined || compareBytes(found, row, other) < 0) kept.set(identity, row);
    yield;
  }
  const isKept = new Set(kept.values());
  return rows.filter((row) => isKept.has(row));
}

function sortedScope({ resourceBytes, scopeBytes }: Scope): Scope {
  return {
    resourceBytes: withSortedAttributes(resourceSpans, resourceBytes),
    scopeBytes: withSortedAttributes(scopeSpans, scopeBytes),
  };
}

function compareBytes(found: FoundSpans, a: number, b: number): number {
  const [first, second] = [found.scopeOf(a), found.scopeOf(b)];
  return (
    Buffer.compare(first.resourceBytes, second.resourceBytes) ||
    Buffer.compare(first.scopeBytes, second.scopeBytes) ||
    Buffer.compare(found.bytesOf(a), found.bytesOf(b))
  );
}

/** The spans of one scope, in their order. */
interface ScopeRows {
  readonly scope: Scope;
  readonly rows: number[];
  /** Those of the encoded message. */
  bytes: number;
}

/**
 * The distinct spans, by resource and scope. Spans are in the order of their start times. Resources and scopes are in the order
 * of their first spans.
 */
export function* groupingSpans(found: FoundSpans): Generator<void, ScopeRows[][], void> {
  const sorted = yield* sorting(numbersBelow(found.length), (a, b) => compareKeys(found, a, b));
  const rows = yield* withoutDuplicates(found, sorted);
  const resources = new Map<Uint8Array, ScopeRows[]>();
  const known = new Map<number, ScopeRows>();
  for (let at = 0; at < rows.length; at += 1) {
    const row = rows[at] as number;
    const number = found.scope[row] as number;
    let ofScope = known.get(number);
    if (ofScope === undefined) {
      const scope = found.scopeOf(row);
      ofScope = { scope, rows: [], bytes: scope.scopeBytes.length };
      known.set(number, ofScope);
      const resource = resources.get(scope.resourceBytes);
      if (resource === undefined) resources.set(scope.resourceBytes, [ofScope]);
      else resource.push(ofScope);
    }
    ofScope.rows.push(row);
    ofScope.bytes += taggedSize(2, (found.end[row] as number) - (found.start[row] as number));
    if (at % spansAtOnce === 0) yield;
  }
  return [...resources.values()];
}

/** Writes the distinct spans under their resources and scopes. The trace is empty if there are none. */
export function* mergingSpans(found: FoundSpans): Generator<void, Uint8Array, void> {
  const resources = yield* groupingSpans(found);
  const sizes: number[] = [];
  let size = 0;
  for (const scopes of resources) {
    const { length } = (scopes[0] as ScopeRows).scope.resourceBytes;
    sizes.push(scopes.reduce((sum, { bytes }) => sum + taggedSize(2, bytes), length));
    size += taggedSize(1, sizes.at(-1) as number);
    if (sizes.length % spansAtOnce === 0) yield;
  }
  const traces = new Uint8Array(size);
  let at = 0;
  let pausedAt = 0;
  for (const [number, scopes] of resources.entries()) {
    at = putTagged(traces, at, 1, sizes[number] as number);
    at = putBytes(traces, at, (scopes[0] as ScopeRows).scope.resourceBytes);
    for (const { scope, rows, bytes } of scopes) {
      at = putTagged(traces, at, 2, bytes);
      at = putBytes(traces, at, scope.scopeBytes);
      for (const row of rows) {
        const start = found.start[row] as number;
        const end = found.end[row] as number;
        at = putTagged(traces, at, 2, end - start);
        found.sliceOf(row).copy(traces, at, start, end);
        at += end - start;
        if (at - pausedAt < bytesAtOnce) continue;
        pausedAt = at;
        yield;
      }
    }
  }
  if (at !== size) throw bug(`A merged trace took ${at} bytes instead of ${size}`);
  return traces;
}
