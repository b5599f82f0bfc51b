/**
 * Reads one trace from an archive file, with the exact bytes that clients sent. The file's tail and each row group are
 * fetched with a single read, because reads from a bucket have high latency.
 */
import { type FileMetaData, parquetMetadataAsync, parquetReadObjects } from 'hyparquet';
import { KiB, nsPerUs } from '../../../common/units.ts';
import { readTenant, readWriter } from '../../../otlp/provenance.ts';
import { encodeResourceSpans } from '../../../otlp/regroup-spans.ts';
import { computeFingerprint, type Fingerprint } from '../../../store/blocks/fingerprint.ts';
import { formatHeldTraceKey, type HeldTrace, toHeldTrace } from '../../../store/log/hold-list.ts';
import { sha256Hex } from '../../../platform/digest.ts';
import type { FileContentKind } from '../../file-name.ts';
import { FilterBuilder } from '../../filter-file.ts';
import { type ByteRange, compressors, type FileBytes, getChunkRange, listRowRanges } from './file-bytes.ts';
import { rawColumnNames, rebuildColumnNames, SpanColumns, stringColumns } from './span-columns.ts';
import { SpanRebuilder } from './span-form.ts';

/** The tail of a Parquet file contains its footer and page indexes. */
const tailBytes = 512 * KiB;

type Bytes = Uint8Array;
interface ParquetRow {
  readonly Timestamp: bigint;
  readonly StartNanos: number;
  readonly Duration: bigint;
  /** A struct whose only field is the list of attributes. The field's name varies between Parquet writers. */
  readonly SpanAttributes: Readonly<Record<string, readonly { readonly key: Bytes; readonly value: Bytes }[]>>;
  /** Absent from a file of log records, which has only the columns below. */
  readonly Form?: Bytes;
  readonly SpanId: Bytes;
  /** The encoded span, or empty if it can be rebuilt from `Form` (its encoding layout) and the other columns. */
  readonly Exact: Bytes;
  /** The encoded resource and instrumentation scope. */
  readonly ResourcePart: Bytes;
  readonly ScopePart: Bytes;
}

const parsers = {
  stringFromBytes: (bytes: Uint8Array) => bytes,
  timestampFromMicroseconds: (micros: bigint) => micros,
};

/** Returns the trace's spans or log records in these row groups as a TracesData message, or null if there are none. */
export async function readTraceFromFile(
  file: FileBytes,
  traceId: Uint8Array,
  rowGroups: readonly number[],
  kind: FileContentKind = 'spans',
): Promise<Uint8Array | null> {
  const cachedFile = new PreloadingFileBytes(file);
  await cachedFile.preload(Math.max(0, file.byteLength - tailBytes), file.byteLength);
  const metadata = disableMapDecoding(await parquetMetadataAsync(cachedFile));
  const hexTraceId = Buffer.from(traceId.toHex());
  const builder = new TracesDataBuilder();
  const rowRanges = listRowRanges(metadata);
  for (const group of rowGroups) {
    const { rowStart = 0, rowEnd = 0 } = rowRanges[group] ?? {};
    await cachedFile.preload(...getRowGroupRange(metadata, group));
    const options = { file: cachedFile, metadata, compressors, parsers, utf8: false, useOffsetIndex: true };
    const ids = await parquetReadObjects({ ...options, columns: ['TraceId'], rowStart, rowEnd });
    const isTraceRow = ({ TraceId: rowTraceId }: Record<string, unknown>): boolean =>
      hexTraceId.equals(rowTraceId as Uint8Array);
    const firstMatch = ids.findIndex(isTraceRow);
    if (firstMatch < 0) continue;
    const range = { rowStart: rowStart + firstMatch, rowEnd: rowStart + ids.findLastIndex(isTraceRow) + 1 };
    const columns = kind === 'records' ? ['SpanId', ...rawColumnNames] : rebuildColumnNames;
    for (const row of await parquetReadObjects({ ...options, ...range, columns }))
      builder.add(row as unknown as ParquetRow);
  }
  return builder.finish();
}

/** Returns the distinct traces in these row groups that have one of the fingerprints. */
export async function readTraceIdentities(
  file: FileBytes,
  rowGroups: Iterable<number>,
  fingerprints: ReadonlySet<Fingerprint>,
): Promise<readonly HeldTrace[]> {
  const metadata = await parquetMetadataAsync(file);
  const options = { file, metadata, compressors, parsers, utf8: false, columns: ['TraceId', 'ResourcePart'] };
  const rowRanges = listRowRanges(metadata);
  const traces = new Map<string, HeldTrace>();
  for (const group of rowGroups)
    for (const row of await parquetReadObjects({ ...options, ...rowRanges[group] })) {
      const traceId = Buffer.from(row['TraceId'] as Bytes).toString();
      if (!fingerprints.has(computeFingerprint(Buffer.from(traceId, 'hex')))) continue;
      const trace = toHeldTrace(traceId, readTenant({ resourceBytes: row['ResourcePart'] as Bytes }));
      traces.set(formatHeldTraceKey(trace), trace);
    }
  return [...traces.values()];
}

/** Builds a filter that lists the traces of each row group, but no attributes. */
export async function buildTraceFilter(file: FileBytes): Promise<Uint8Array> {
  const metadata = await parquetMetadataAsync(file);
  const filter = new FilterBuilder();
  for (const range of listRowRanges(metadata)) {
    const ids = await parquetReadObjects({ file, metadata, compressors, columns: ['TraceId'], ...range });
    filter.finishRowGroup(
      ids.map(({ TraceId: hexTraceId }) => ({ raw: Buffer.from(String(hexTraceId), 'hex'), traceIdOffset: 0 })),
    );
  }
  return filter.finish();
}

interface ScopeRows {
  readonly row: ParquetRow;
  readonly spans: Uint8Array[];
}

/** The copies of a span are adjacent in a row group. */
const isPossibleCopyFromOtherWriter = (row: ParquetRow, previous: ParquetRow): boolean =>
  Buffer.compare(row.SpanId, previous.SpanId) === 0 &&
  readWriter({ resourceBytes: row.ResourcePart }) !== readWriter({ resourceBytes: previous.ResourcePart });

/** Groups rows by scope, but keeps the copies of a span in log order, because the first one determines the writer. */
class TracesDataBuilder {
  readonly #scopeGroups: ScopeRows[] = [];
  /** The groups that can still receive rows. */
  readonly #openScopeGroups = new Map<string, ScopeRows>();
  /** Rows share the values of a dictionary page, so a large resource is hashed once per row group. */
  readonly #partDigests = new WeakMap<Bytes, string>();
  readonly #columns = new SpanColumns();
  readonly #rebuilder = new SpanRebuilder();
  #previousRow: ParquetRow | null = null;

  add(row: ParquetRow): void {
    if (this.#previousRow !== null && isPossibleCopyFromOtherWriter(row, this.#previousRow))
      this.#openScopeGroups.clear();
    this.#previousRow = row;
    const group = this.#findGroup(row);
    group.spans.push(row.Form === undefined || row.Form.length === 0 ? row.Exact : this.#rebuild(row, row.Form));
  }

  #findGroup(row: ParquetRow): ScopeRows {
    const key = this.#hashPart(row.ResourcePart) + this.#hashPart(row.ScopePart);
    let group = this.#openScopeGroups.get(key);
    if (group === undefined) {
      group = { row, spans: [] };
      this.#openScopeGroups.set(key, group);
      this.#scopeGroups.push(group);
    }
    return group;
  }

  #hashPart(part: Bytes): string {
    return this.#partDigests.getOrInsertComputed(part, () => sha256Hex(part));
  }

  finish(): Uint8Array | null {
    const scopes = this.#scopeGroups.map(({ row, spans }) =>
      encodeResourceSpans({ resourceBytes: row.ResourcePart, scopeBytes: row.ScopePart }, spans),
    );
    return scopes.length === 0 ? null : Buffer.concat(scopes);
  }

  #rebuild(row: ParquetRow, form: Bytes): Uint8Array {
    const columns = this.#columns;
    columns.clear();
    for (const [name, field] of stringColumns) columns[field].add(Reflect.get(row, name) as Bytes);
    for (const { key, value } of Object.values(row.SpanAttributes).flat()) columns.attributes.add(key, value);
    columns.attributes.endRow();
    const startNs = BigInt.asUintN(64, row.Timestamp * nsPerUs + BigInt(row.StartNanos));
    columns.addTimes(startNs, startNs + row.Duration);
    return Buffer.from(this.#rebuilder.rebuild(Buffer.from(form).toString('latin1'), columns, 0));
  }
}

/** Makes `SpanAttributes` decode as a list, because an object would lose the order of the keys. */
function disableMapDecoding(metadata: FileMetaData): FileMetaData {
  const schema = metadata.schema.map((element) => {
    if (element.name !== 'SpanAttributes') return element;
    const { converted_type: _, logical_type: __, ...struct } = element;
    return struct;
  });
  return { ...metadata, schema };
}

function getRowGroupRange({ row_groups: groups }: FileMetaData, groupIndex: number): ByteRange {
  const offsets = (groups[groupIndex]?.columns ?? []).flatMap(({ meta_data: chunk }) =>
    chunk === undefined ? [] : getChunkRange(chunk),
  );
  return [Math.min(...offsets), Math.max(...offsets)];
}

/** Serves reads from preloaded ranges where possible. */
class PreloadingFileBytes implements FileBytes {
  readonly byteLength: number;
  readonly #file: FileBytes;
  #tailRange: { readonly start: number; readonly bytes: ArrayBuffer } | null = null;
  #rowGroupRange: { readonly start: number; readonly bytes: ArrayBuffer } | null = null;

  constructor(file: FileBytes) {
    this.#file = file;
    this.byteLength = file.byteLength;
  }

  /** Preloads a range. Two ranges are cached: the file's tail, and the most recent row group. */
  async preload(start: number, end: number): Promise<void> {
    const range = { start, bytes: await this.slice(start, end) };
    if (end === this.byteLength) this.#tailRange = range;
    else this.#rowGroupRange = range;
  }

  async slice(start: number, end = this.byteLength): Promise<ArrayBuffer> {
    for (const range of [this.#rowGroupRange, this.#tailRange])
      if (range !== null && start >= range.start && end <= range.start + range.bytes.byteLength)
        return range.bytes.slice(start - range.start, end - range.start);
    return this.#file.slice(start, end);
  }
}
