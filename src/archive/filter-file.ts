/**
 * The filter of a file of the archive: which row groups may have a trace, or an attribute. "No" is certain.
 *
 *   checksum u32 | length u32 of the header | header | fingerprints of the traces of each row group | 16 parts
 *
 * The checksum covers all but the parts. Nodes copy that beginning into their tables (trace-filters.ts). A part has a checksum, and a
 * shard of each row group (value-filter.ts). So a search for an attribute reads one part.
 */
import { CorruptionError } from '../store/storage-errors.ts';
import {
  type Fingerprint,
  fingerprintBytes,
  computeFingerprint,
  FingerprintTable,
  mixed,
  readFingerprint,
  writeFingerprint,
} from '../store/blocks/fingerprint.ts';
import { filterShardBytes, filterShardOf, filterShards, ValueFilter } from '../store/blocks/value-filter.ts';
import { verifyChecksum, checksumBytes, toDataView, writeChecksum } from '../store/record.ts';

/** In the header, one for each row group. */
interface GroupHead {
  readonly spans: number;
  readonly traceBytes: number;
  readonly shardBytes: number;
}

const formatVersion = 2;
const headerAt = checksumBytes + 4;
const valueBytesMax = 131_072;
/** The same value has other false answers in each row group. */
const saltOf = (group: number): number => mixed(group + 1);

/** The hash of an attribute: of its key and of its value as the readable columns have it. */
export const attributeHash = (key: Uint8Array, value: Uint8Array): number =>
  mixed(hashed(value, 0, value.length, hashed(key, 0, key.length, 0x811c9dc5)));

function hashed(bytes: Uint8Array, start: number, end: number, seed: number): number {
  let hash = seed;
  for (let at = start; at < end; at += 1) hash = Math.imul(hash ^ (bytes[at] as number), 0x01000193);
  return hash ^ (end - start);
}

export class FilterBuilder {
  readonly #groups: { readonly head: GroupHead; readonly traces: Uint8Array; readonly shards: Uint8Array }[] = [];
  #hashes = new Set<number>();

  /** An attribute of the row group that `endGroup` ends. */
  addAttribute(key: Uint8Array, value: Uint8Array): void {
    this.#hashes.add(attributeHash(key, value));
  }

  /** Ends a row group with these spans. */
  endGroup(rows: readonly { readonly raw: Uint8Array; readonly traceIdOffset: number }[]): void {
    const fingerprints = new FingerprintTable();
    for (const { raw, traceIdOffset } of rows) fingerprints.add(computeFingerprint(raw, traceIdOffset));
    const traces = new Uint8Array(fingerprintBytes * fingerprints.size);
    const view = toDataView(traces);
    for (let number = 0; number < fingerprints.size; number += 1)
      writeFingerprint(view, fingerprintBytes * number, fingerprints.at(number));

    const shardBytes = filterShardBytes(this.#hashes.size, valueBytesMax);
    const shards = new Uint8Array(shardBytes * filterShards);
    const filter = new ValueFilter(shards, shardBytes, saltOf(this.#groups.length));
    for (const hash of this.#hashes) filter.add(filterShardOf(hash) * shardBytes, hash);
    this.#hashes = new Set();
    this.#groups.push({
      head: { spans: rows.length, traceBytes: traces.length, shardBytes },
      traces,
      shards,
    });
  }

  finish(): Uint8Array {
    const header = Buffer.from(JSON.stringify({ format: formatVersion, groups: this.#groups.map(({ head }) => head) }));
    const beginning = Buffer.concat([new Uint8Array(headerAt), header, ...this.#groups.map(({ traces }) => traces)]);
    beginning.writeUInt32BE(header.length, checksumBytes);
    writeChecksum(beginning);
    const parts = Array.from({ length: filterShards }, (_, part) => {
      const shards = this.#groups.map(({ head: { shardBytes: size }, shards: all }) =>
        all.subarray(part * size, (part + 1) * size),
      );
      const bytes = Buffer.concat([new Uint8Array(checksumBytes), ...shards]);
      writeChecksum(bytes);
      return bytes;
    });
    return Buffer.concat([beginning, ...parts]);
  }
}

/** The beginning of a filter file, or the whole file. */
export class FilterReader {
  readonly #groups: readonly GroupHead[];
  readonly #traces: readonly DataView[];
  /** Bytes of the beginning. */
  readonly bytes: number;
  readonly #where: string;

  /** Throws `DamagedError`. */
  constructor(file: Uint8Array, where: string) {
    this.#where = where;
    const headerEnd = file.length < headerAt ? Infinity : headerAt + toDataView(file).getUint32(checksumBytes);
    if (headerEnd > file.length) throw new CorruptionError(where, 'it is cut');
    this.#groups = headOf(file.subarray(headerAt, headerEnd), where);
    this.bytes = this.#groups.reduce((sum, { traceBytes }) => sum + traceBytes, headerEnd);
    if (this.bytes > file.length) throw new CorruptionError(where, 'it is cut');
    verifyChecksum(file.subarray(0, this.bytes), where);
    let at = headerEnd;
    this.#traces = this.#groups.map(({ traceBytes }) => {
      at += traceBytes;
      return toDataView(file.subarray(at - traceBytes, at));
    });
  }

  /** The traces of each row group. */
  *traces(): Generator<readonly [fingerprint: Fingerprint, group: number], void, void> {
    for (const [group, view] of this.#traces.entries())
      for (let at = 0; at < view.byteLength; at += fingerprintBytes) yield [readFingerprint(view, at), group];
  }

  /** The row groups that may have the trace. */
  groupsWithTrace(fingerprint: Fingerprint): number[] {
    return [...this.traces()].flatMap(([one, group]) => (one === fingerprint ? [group] : []));
  }

  /** Where the part is that says which row groups may have an attribute with this hash. */
  partOf(hash: number): { readonly start: number; readonly end: number } {
    const size = this.#groups.reduce((sum, { shardBytes }) => sum + shardBytes, checksumBytes);
    const start = this.bytes + filterShardOf(hash) * size;
    return { start, end: start + size };
  }

  /** The row groups that may have an attribute with this hash. Throws `DamagedError`. */
  groupsWithAttribute(hash: number, part: Uint8Array): number[] {
    verifyChecksum(part, this.#where);
    let at = checksumBytes;
    return this.#groups.flatMap(({ shardBytes }, group) => {
      at += shardBytes;
      const mayHave = new ValueFilter(part, shardBytes, saltOf(group)).mayHave(at - shardBytes, hash);
      return mayHave ? [group] : [];
    });
  }
}

function headOf(header: Uint8Array, where: string): readonly GroupHead[] {
  let found: { readonly format: number; readonly groups: readonly GroupHead[] };
  try {
    found = JSON.parse(Buffer.from(header).toString()) as typeof found;
  } catch {
    throw new CorruptionError(where, 'its header cannot be read');
  }
  if (found.format === formatVersion) return found.groups;
  const reason =
    found.format < formatVersion
      ? 'a development version of Quorate wrote it, so this archive needs a new place'
      : 'a newer version of Quorate wrote it';
  throw new CorruptionError(where, reason);
}
