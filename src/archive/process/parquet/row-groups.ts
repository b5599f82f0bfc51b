/**
 * Groups spans into row groups, each sorted by trace ID, start time and span ID. Exact duplicates within a row group
 * are dropped. The same blocks always produce the same row groups. Log records are stored as Span messages
 * (stored-record.ts), and are grouped in the same way.
 */
import { KiB, MiB } from '../../../common/units.ts';
import { spanIdBytes, traceIdBytes } from '../../../otlp/constants.ts';
import { isRecordScope } from '../../../otlp/logs/stored-record.ts';
import { readTenant } from '../../../otlp/provenance.ts';
import { SpanFields } from '../../../otlp/span-fields.ts';
import type { Codec } from '../../../platform/codec.ts';
import { sha256Hex } from '../../../platform/digest.ts';
import { readRecordCount } from '../../../store/blocks/block-format.ts';
import { BlockReader } from '../../../store/blocks/block-reader.ts';
import type { Fingerprint } from '../../../store/blocks/fingerprint.ts';
import { noId, type BlockScope, getScope, ScopeTable } from '../../../store/blocks/scope-table.ts';
import { SpanCursor } from '../../../store/blocks/span-cursor.ts';
import type { FileContentKind } from '../../file-name.ts';

/** A span whose encoded message is raw[start, end). */
export interface SpanRow {
  readonly raw: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly traceIdOffset: number;
  /** An index into the row group's `scopes`. */
  readonly scope: number;
  /** The sort key: trace ID, start time and span ID, as a Latin-1 string. */
  readonly key: string;
}

export interface RowGroup {
  readonly rows: readonly SpanRow[];
  readonly scopes: readonly BlockScope[];
}

const timeBytes = 8;
/**
 * Each row repeats its resource and scope, which readers decode for a thousand rows at a time. A row group therefore
 * also ends once the parts of them that exceed a usual size add up to this limit.
 */
const [usualScopeBytes, maxExcessScopeBytes] = [16 * KiB, 32 * MiB];

const hashRow = ({ scope, raw, start, end }: SpanRow): string => sha256Hex(raw.subarray(start, end)) + scope;

class RowGroupBuilder {
  /** The only row with each key, or null if there were several. Those are in `#rowDigests`. */
  readonly #rowByKey = new Map<string, SpanRow | null>();
  readonly #rowDigests = new Set<string>();
  readonly #rows: SpanRow[] = [];
  readonly #scopes = new ScopeTable();
  readonly #fields = new SpanFields();
  readonly #keyBuffer = Buffer.alloc(traceIdBytes + timeBytes + spanIdBytes);
  #sizeBytes = 0;
  excessScopeBytes = 0;

  get rowCount(): number {
    return this.#rows.length;
  }

  /** The total size of the spans and of their distinct scopes. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  internScope(scope: BlockScope): number {
    const existingIndex = this.#scopes.find(scope);
    if (existingIndex !== noId) return existingIndex;
    this.#sizeBytes += scope.resourceBytes.length + scope.scopeBytes.length;
    return this.#scopes.add(scope);
  }

  add(raw: Uint8Array, start: number, end: number, scope: number): void {
    const fields = this.#fields;
    fields.read(raw, start, end);
    const key = this.#buildKey(raw);
    const row = { raw, start, end, traceIdOffset: fields.traceIdOffset, scope, key };
    const other = this.#rowByKey.get(key);
    this.#rowByKey.set(key, other === undefined ? row : null);
    if (other !== undefined) {
      // All log records of a span can have the same key, so comparing them in pairs would take quadratic time.
      if (other !== null) this.#rowDigests.add(hashRow(other));
      const digest = hashRow(row);
      if (this.#rowDigests.has(digest)) return;
      this.#rowDigests.add(digest);
    }
    const { resourceBytes, scopeBytes } = getScope(this.#scopes.scopes, scope);
    this.excessScopeBytes += Math.max(0, resourceBytes.length + scopeBytes.length - usualScopeBytes);
    this.#rows.push(row);
    this.#sizeBytes += end - start;
  }

  finish(): RowGroup {
    // The sort is stable, so spans with the same key stay in log order.
    const rows = this.#rows.toSorted((a, b) => (a.key < b.key ? -1 : a.key > b.key ? 1 : 0));
    return { rows, scopes: this.#scopes.scopes };
  }

  #buildKey(raw: Uint8Array): string {
    const { traceIdOffset, spanIdOffset, startHigh, startLow } = this.#fields;
    const key = this.#keyBuffer;
    for (let n = 0; n < traceIdBytes; n += 1) key[n] = raw[traceIdOffset + n] as number;
    key.writeUInt32BE(startHigh, traceIdBytes);
    key.writeUInt32BE(startLow, traceIdBytes + 4);
    for (let n = 0; n < spanIdBytes; n += 1) key[traceIdBytes + timeBytes + n] = raw[spanIdOffset + n] as number;
    return key.toString('latin1');
  }
}

/**
 * Limits on the rows that are passed to the Parquet writer at a time, because the writer holds two copies of each batch
 * in memory.
 */
const maxBatchSpans = 1024;
const maxBatchBytes = 2 * MiB;

/** Splits a row group into batches. A row that exceeds the byte limit gets its own batch. */
export function* splitIntoBatches({ rows, scopes }: RowGroup): Generator<readonly SpanRow[], void, undefined> {
  // Each row stores its scope twice: as raw bytes, and decoded.
  const scopeSizes = scopes.map(({ resourceBytes, scopeBytes }) => 2 * (resourceBytes.length + scopeBytes.length));
  let [batchStart, batchBytes] = [0, 0];
  for (const [i, { start, end, scope }] of rows.entries()) {
    const rowBytes = end - start + (scopeSizes[scope] as number);
    if (i > batchStart && (i - batchStart === maxBatchSpans || batchBytes + rowBytes > maxBatchBytes)) {
      yield rows.slice(batchStart, i);
      [batchStart, batchBytes] = [i, 0];
    }
    batchBytes += rowBytes;
  }
  if (batchStart < rows.length) yield rows.slice(batchStart);
}

/** A span from a block or an archive file. Its encoded message is raw[start, end). */
export interface RawSpan {
  readonly raw: Uint8Array;
  readonly start: number;
  readonly end: number;
  /** An index into `scopes`, which all spans of a batch share. */
  readonly scope: number;
  readonly scopes: readonly BlockScope[];
}

export type SpanBatch = Iterable<RawSpan>;

/** A row group ends with the span that reaches either limit. */
export interface RowGroupOptions {
  readonly maxGroupSpans: number;
  readonly maxGroupBytes: number;
}

/** Throws `CorruptionError` for a corrupt block. */
export async function* buildRowGroups(
  batches: AsyncIterable<SpanBatch>,
  { maxGroupSpans, maxGroupBytes }: RowGroupOptions,
): AsyncGenerator<RowGroup, void, undefined> {
  let group = new RowGroupBuilder();
  for await (const batch of batches) {
    let scopeIndexes: number[] = [];
    for (const { raw, start, end, scope, scopes } of batch) {
      scopeIndexes[scope] ??= group.internScope(getScope(scopes, scope));
      group.add(raw, start, end, scopeIndexes[scope]);
      if (
        group.rowCount < maxGroupSpans &&
        group.sizeBytes < maxGroupBytes &&
        group.excessScopeBytes < maxExcessScopeBytes
      )
        continue;
      yield group.finish();
      group = new RowGroupBuilder();
      scopeIndexes = [];
    }
  }
  if (group.rowCount > 0) yield group.finish();
}

export interface BlockSpanOptions {
  readonly codec: Codec;
  /** Selects the traces to read. Null selects all. */
  readonly includesTrace: ((trace: Fingerprint, tenant: string) => boolean) | null;
  /** Whether to read the spans or the log records. Defaults to `spans`. */
  readonly kind?: FileContentKind;
}

export async function* readSpanBatches(
  blocks: AsyncIterable<Uint8Array>,
  options: BlockSpanOptions,
): AsyncGenerator<SpanBatch, void, undefined> {
  for await (const payload of blocks)
    if (readRecordCount(payload) > 0) yield selectRows(readBlockSpans(payload, options), options.kind ?? 'spans');
    else if (options.kind !== 'records') yield readBlockSpans(payload, options);
}

/** Yields copies of the rows of one kind, so that they do not keep the other rows of their block in memory. */
function* selectRows(rows: SpanBatch, kind: FileContentKind): Generator<RawSpan, void, undefined> {
  for (const { raw, start, end, scope, scopes } of rows)
    if (isRecordScope(getScope(scopes, scope)) === (kind === 'records'))
      yield { raw: new Uint8Array(raw.subarray(start, end)), start: 0, end: end - start, scope, scopes };
}

function* readBlockSpans(
  payload: Uint8Array,
  { codec, includesTrace }: BlockSpanOptions,
): Generator<RawSpan, void, undefined> {
  const tenantByScope: string[] = [];
  for (const { fingerprint, scopes, raw, start, end } of new BlockReader(payload, codec).slices()) {
    /** Selected spans refer to a copy of their slice, so that they do not keep the neighboring traces in memory. */
    let copy: Uint8Array | undefined;
    const cursor = new SpanCursor(raw, start, end);
    while (cursor.next()) {
      const { scope } = cursor;
      if (includesTrace === null) yield { raw, start: cursor.start, end: cursor.end, scope, scopes };
      else if (includesTrace(fingerprint, (tenantByScope[scope] ??= readTenant(getScope(scopes, scope))))) {
        copy ??= raw.slice(start, end);
        yield { raw: copy, start: cursor.start - start, end: cursor.end - start, scope, scopes };
      }
    }
  }
}
