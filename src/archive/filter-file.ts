/**
 * The filter file that accompanies each archive file. It is a probabilistic index that reports which row groups may
 * contain a trace, with false positives but no false negatives.
 *
 *   checksum u32 | header length u32 | header | trace fingerprints of each row group | 16 parts
 *
 * The checksum covers the prefix, which is everything before the parts. Nodes load that prefix into their trace index
 * (archive-trace-index.ts). Each part consists of a checksum and one shard of every row group's attribute filter
 * (value-filter.ts). Nothing reads the parts. Their shards are empty in a range whose settings have
 * `omitsAttributeFilter`, and after a purge of deleted traces. Other files fill them, because all nodes must produce the
 * same bytes (rule J1 in docs/protocol.md). If the archive file has a Merkle tree, its leaves follow the last part.
 */
import { CorruptionError } from '../store/storage-errors.ts';
import {
  type Fingerprint,
  fingerprintBytes,
  computeFingerprint,
  FingerprintTable,
  mix32,
  readFingerprint,
  writeFingerprint,
} from '../store/blocks/fingerprint.ts';
import { computeShardBytes, getFilterShard, filterShardCount, ValueFilter } from '../store/blocks/value-filter.ts';
import { verifyChecksum, checksumBytes, toDataView, writeChecksum } from '../store/record.ts';

/** Describes one row group in the header, which is serialized as JSON. */
interface RowGroupHeader {
  readonly spans: number;
  /** The size of the row group's trace fingerprints. */
  readonly traceBytes: number;
  /** The size of each shard of the row group's value filter. */
  readonly shardBytes: number;
}

const formatVersion = 2;
const headerOffsetBytes = checksumBytes + 4;
const maxValueFilterBytes = 131_072;
/** Salting gives a value independent false positives in each row group. */
const computeSalt = (rowGroupIndex: number): number => mix32(rowGroupIndex + 1);

/** Hashes an attribute's key and value, as they appear in the queryable columns. */
const hashAttribute = (key: Uint8Array, value: Uint8Array): number =>
  mix32(hashFnv1a(value, hashFnv1a(key, 0x811c9dc5)));

function hashFnv1a(bytes: Uint8Array, seed: number): number {
  const { length } = bytes;
  let hash = seed;
  for (let i = 0; i < length; i += 1) hash = Math.imul(hash ^ (bytes[i] as number), 0x01000193);
  return hash ^ length;
}

export class FilterBuilder {
  readonly #groups: { readonly header: RowGroupHeader; readonly traces: Uint8Array; readonly shards: Uint8Array }[] =
    [];
  #attributeHashes = new Set<number>();
  readonly hasAttributes: boolean;

  constructor({ hasAttributes = false } = {}) {
    this.hasAttributes = hasAttributes;
  }

  /** Adds an attribute to the current row group. */
  addAttribute(key: Uint8Array, value: Uint8Array): void {
    if (this.hasAttributes) this.#attributeHashes.add(hashAttribute(key, value));
  }

  /** Finishes the current row group, which consists of these spans. */
  finishRowGroup(rows: readonly { readonly raw: Uint8Array; readonly traceIdOffset: number }[]): void {
    const fingerprints = new FingerprintTable();
    for (const { raw, traceIdOffset } of rows) fingerprints.add(computeFingerprint(raw, traceIdOffset));
    const traces = new Uint8Array(fingerprintBytes * fingerprints.size);
    const view = toDataView(traces);
    for (let i = 0; i < fingerprints.size; i += 1) writeFingerprint(view, fingerprintBytes * i, fingerprints.at(i));
    this.addRowGroup(rows.length, traces);
  }

  addRowGroup(spans: number, traces: Uint8Array): void {
    const shardBytes = this.hasAttributes ? computeShardBytes(this.#attributeHashes.size, maxValueFilterBytes) : 0;
    const shards = new Uint8Array(shardBytes * filterShardCount);
    const filter = new ValueFilter(shards, shardBytes, computeSalt(this.#groups.length));
    for (const hash of this.#attributeHashes) filter.add(getFilterShard(hash) * shardBytes, hash);
    this.#attributeHashes = new Set();
    this.#groups.push({ header: { spans, traceBytes: traces.length, shardBytes }, traces, shards });
  }

  finish(): Uint8Array {
    const headerJson = Buffer.from(
      JSON.stringify({ format: formatVersion, groups: this.#groups.map(({ header }) => header) }),
    );
    const prefix = Buffer.concat([
      new Uint8Array(headerOffsetBytes),
      headerJson,
      ...this.#groups.map(({ traces }) => traces),
    ]);
    prefix.writeUInt32BE(headerJson.length, checksumBytes);
    writeChecksum(prefix);
    const parts = Array.from({ length: filterShardCount }, (_, partIndex) => {
      const partShards = this.#groups.map(({ header: { shardBytes }, shards }) =>
        shards.subarray(partIndex * shardBytes, (partIndex + 1) * shardBytes),
      );
      const bytes = Buffer.concat([new Uint8Array(checksumBytes), ...partShards]);
      writeChecksum(bytes);
      return bytes;
    });
    return Buffer.concat([prefix, ...parts]);
  }
}

/** Reads a whole filter file, or only its prefix. */
export class FilterReader {
  readonly #groups: readonly RowGroupHeader[];
  readonly #fingerprintViews: readonly DataView[];
  /** The length of everything before the parts. */
  readonly prefixBytes: number;
  readonly #errorContext: string;

  /** Throws `CorruptionError`. */
  constructor(file: Uint8Array, errorContext: string) {
    this.#errorContext = errorContext;
    const headerEnd =
      file.length < headerOffsetBytes ? Infinity : headerOffsetBytes + toDataView(file).getUint32(checksumBytes);
    if (headerEnd > file.length) throw new CorruptionError(errorContext, 'data is truncated');
    this.#groups = parseHeader(file.subarray(headerOffsetBytes, headerEnd), errorContext);
    this.prefixBytes = this.#groups.reduce((sum, { traceBytes }) => sum + traceBytes, headerEnd);
    if (this.prefixBytes > file.length) throw new CorruptionError(errorContext, 'data is truncated');
    verifyChecksum(file.subarray(0, this.prefixBytes), errorContext);
    let offset = headerEnd;
    this.#fingerprintViews = this.#groups.map(({ traceBytes }) => {
      offset += traceBytes;
      return toDataView(file.subarray(offset - traceBytes, offset));
    });
  }

  /** A trace counts once for each of its row groups. */
  get traceCount(): number {
    return this.#groups.reduce((sum, { traceBytes }) => sum + traceBytes, 0) / fingerprintBytes;
  }

  /** Yields the trace fingerprints of every row group. */
  *listTraces(): Generator<readonly [fingerprint: Fingerprint, group: number], void, void> {
    for (const [group, view] of this.#fingerprintViews.entries())
      for (let offset = 0; offset < view.byteLength; offset += fingerprintBytes)
        yield [readFingerprint(view, offset), group];
  }

  /** Returns the row groups that may contain the trace. */
  findGroupsWithTrace(fingerprint: Fingerprint): number[] {
    return [...this.listTraces()].flatMap(([candidate, group]) => (candidate === fingerprint ? [group] : []));
  }

  /** Returns the encoded fingerprints of a row group. */
  getTraceBytes(group: number): Uint8Array {
    const view = this.#fingerprintViews[group];
    if (view === undefined) throw new CorruptionError(this.#errorContext, `row group ${group} is missing`);
    return new Uint8Array(view.buffer, view.byteOffset, view.byteLength);
  }

  /** The offset of the Merkle leaves, which follow the last part. */
  get leavesOffset(): number {
    const partBytes = this.#groups.reduce((sum, { shardBytes }) => sum + shardBytes, checksumBytes);
    return this.prefixBytes + filterShardCount * partBytes;
  }
}

function parseHeader(header: Uint8Array, errorContext: string): readonly RowGroupHeader[] {
  let parsedHeader: { readonly format: number; readonly groups: readonly RowGroupHeader[] };
  try {
    parsedHeader = JSON.parse(Buffer.from(header).toString()) as typeof parsedHeader;
  } catch {
    throw new CorruptionError(errorContext, 'invalid header');
  }
  if (parsedHeader.format === formatVersion) return parsedHeader.groups;
  const reason =
    parsedHeader.format < formatVersion
      ? 'written by a development version of Quorate, so the archive needs a new location'
      : 'written by a newer version of Quorate';
  throw new CorruptionError(errorContext, reason);
}
