/**
 * Puts spans into row groups: sorted by trace id, start and span id. An exact duplicate within a row group is dropped. The same blocks always
 * give the same row groups.
 */
import { MiB } from '../../../common/units.ts';
import { SpanFields } from '../../../otlp/span-fields.ts';
import type { Codec } from '../../../platform/codec.ts';
import { BlockReader, type SliceRange } from '../../../store/blocks/block-reader.ts';
import type { Fingerprint } from '../../../store/blocks/fingerprint.ts';
import { none, type Scope, getScope, ScopeTable } from '../../../store/blocks/scope-table.ts';
import { SpanCursor } from '../../../store/blocks/span-cursor.ts';

/** A span: the message in raw[start, end). */
export interface Row {
  readonly raw: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly traceIdOffset: number;
  /** Its scope, by number. */
  readonly scope: number;
  /** Trace id, start time and span id, as characters of one byte. */
  readonly key: string;
  /** The one before it with the same key. */
  readonly before: Row | null;
}

export interface RowGroup {
  readonly rows: readonly Row[];
  readonly scopes: readonly Scope[];
}

const [traceIdBytes, timeBytes, spanIdBytes] = [16, 8, 8];

class GroupBuilder {
  readonly #rows = new Map<string, Row>();
  readonly #all: Row[] = [];
  readonly #scopes = new ScopeTable();
  readonly #fields: SpanFields;
  readonly #key = Buffer.alloc(traceIdBytes + timeBytes + spanIdBytes);
  #bytes = 0;

  constructor(fields: SpanFields) {
    this.#fields = fields;
  }

  get length(): number {
    return this.#all.length;
  }

  /** Of its spans, and once of each scope. */
  get bytes(): number {
    return this.#bytes;
  }

  scopeNumber(scope: Scope): number {
    const found = this.#scopes.find(scope);
    if (found !== none) return found;
    this.#bytes += scope.resourceBytes.length + scope.scopeBytes.length;
    return this.#scopes.add(scope);
  }

  add(raw: Uint8Array, start: number, end: number, scope: number): void {
    const fields = this.#fields;
    fields.read(raw, start, end);
    const key = this.#keyOf(raw);
    const before = this.#rows.get(key) ?? null;
    for (let one = before; one !== null; one = one.before)
      if (one.scope === scope && Buffer.compare(one.raw.subarray(one.start, one.end), raw.subarray(start, end)) === 0)
        return;
    const row = { raw, start, end, traceIdOffset: fields.traceIdOffset, scope, key, before };
    this.#rows.set(key, row);
    this.#all.push(row);
    this.#bytes += end - start;
  }

  finish(): RowGroup {
    // The sort is stable, so spans with the same key stay in the order of the log.
    const rows = this.#all.toSorted((a, b) => (a.key < b.key ? -1 : a.key > b.key ? 1 : 0));
    return { rows, scopes: this.#scopes.scopes };
  }

  #keyOf(raw: Uint8Array): string {
    const { traceIdOffset, spanIdOffset, startHigh, startLow } = this.#fields;
    const key = this.#key;
    for (let n = 0; n < traceIdBytes; n += 1) key[n] = raw[traceIdOffset + n] as number;
    key.writeUInt32BE(startHigh, traceIdBytes);
    key.writeUInt32BE(startLow, traceIdBytes + 4);
    for (let n = 0; n < spanIdBytes; n += 1) key[traceIdBytes + timeBytes + n] = raw[spanIdOffset + n] as number;
    return key.toString('latin1');
  }
}

/** Rows that go to the Parquet writer at a time. It holds them twice. */
const batchSpansMax = 1024;
const batchBytesMax = 2 * MiB;

/** The rows of a group in batches. A row with more than a batch may have is alone. */
export function* batchesOf({ rows, scopes }: RowGroup): Generator<readonly Row[], void, undefined> {
  // A row repeats its scope: as it was sent, and readable.
  const scopeBytes = scopes.map(({ resourceBytes, scopeBytes: own }) => 2 * (resourceBytes.length + own.length));
  let [begin, bytes] = [0, 0];
  for (const [at, { start, end, scope }] of rows.entries()) {
    const rowBytes = end - start + (scopeBytes[scope] as number);
    if (at > begin && (at - begin === batchSpansMax || bytes + rowBytes > batchBytesMax)) {
      yield rows.slice(begin, at);
      [begin, bytes] = [at, 0];
    }
    bytes += rowBytes;
  }
  if (begin < rows.length) yield rows.slice(begin);
}

/** A span as it comes from a block or from a file of the archive: the message in raw[start, end). */
export interface PlacedSpan {
  readonly raw: Uint8Array;
  readonly start: number;
  readonly end: number;
  /** Its number among `scopes`, which are the same for all spans of a piece. */
  readonly scope: number;
  readonly scopes: readonly Scope[];
}

/** Spans that are read together. */
export type Piece = Iterable<PlacedSpan>;

/** A row group ends with the span that reaches one of these. */
export interface RowGroupOptions {
  readonly groupSpans: number;
  readonly groupBytes: number;
}

/** Throws `DamagedError` for a damaged piece. */
export async function* rowGroupsOf(
  pieces: AsyncIterable<Piece>,
  { groupSpans, groupBytes }: RowGroupOptions,
): AsyncGenerator<RowGroup, void, undefined> {
  const fields = new SpanFields();
  let group = new GroupBuilder(fields);
  for await (const piece of pieces) {
    let numbers: number[] = [];
    for (const { raw, start, end, scope, scopes } of piece) {
      numbers[scope] ??= group.scopeNumber(getScope(scopes, scope));
      group.add(raw, start, end, numbers[scope]);
      if (group.length < groupSpans && group.bytes < groupBytes) continue;
      yield group.finish();
      group = new GroupBuilder(fields);
      numbers = [];
    }
  }
  if (group.length > 0) yield group.finish();
}

export interface BlockOptions {
  readonly codec: Codec;
  /** Which traces are meant; null: all. */
  readonly takes: ((trace: Fingerprint) => boolean) | null;
}

export async function* spansOfBlocks(
  blocks: AsyncIterable<Uint8Array>,
  options: BlockOptions,
): AsyncGenerator<Piece, void, undefined> {
  for await (const payload of blocks) yield spansOfBlock(payload, options);
}

type RawSpans = Pick<SliceRange, 'raw' | 'start' | 'end'>;

/** A copy, which does not keep the traces beside it in memory. */
const alone = ({ raw, start, end }: RawSpans): RawSpans => ({
  raw: raw.slice(start, end),
  start: 0,
  end: end - start,
});

function* spansOfBlock(payload: Uint8Array, { codec, takes }: BlockOptions): Generator<PlacedSpan, void, undefined> {
  for (const { fingerprint, scopes, ...slice } of new BlockReader(payload, codec).slices()) {
    if (takes?.(fingerprint) === false) continue;
    const { raw, start, end } = takes === null ? slice : alone(slice);
    const cursor = new SpanCursor(raw, start, end);
    while (cursor.next()) yield { raw, start: cursor.start, end: cursor.end, scope: cursor.scope, scopes };
  }
}
