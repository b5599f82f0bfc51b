/**
 * The expiry markers of a node as a backup stores them (rule BK7 in docs/protocol.md).
 *
 *   checksum u32 | version u8 | complete u8 | through u64 | for each posting bucket: length u32 | postings
 */
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { checksumBytes, getUint64, setUint64, toDataView, verifyChecksum, writeChecksum } from '../record.ts';
import { CorruptionError, UnsupportedFormatError } from '../storage-errors.ts';
import { postingBucketCount } from './postings.ts';

export interface MarkerSnapshot {
  /** The markers are those of a log that starts after this entry. */
  readonly through: LogIndex;
  /** False if the node had yet to fetch its own markers. */
  readonly isComplete: boolean;
  /** The input of `ExpiryMarkers.fromBuckets`. */
  readonly buckets: readonly Uint8Array[];
}

const formatVersion = 1;
const headerBytes = 10;
const lengthBytes = 4;

export function encodeMarkerSnapshot({ through, isComplete, buckets }: MarkerSnapshot): Buffer {
  const header = Buffer.alloc(checksumBytes + headerBytes);
  header.set([formatVersion, Number(isComplete)], checksumBytes);
  setUint64(toDataView(header), checksumBytes + 2, through);
  const parts = buckets.flatMap((bytes) => {
    const length = Buffer.alloc(lengthBytes);
    length.writeUInt32BE(bytes.length);
    return [length, bytes];
  });
  const record = Buffer.concat([header, ...parts]);
  writeChecksum(record);
  return record;
}

/** Throws `CorruptionError`, or `UnsupportedFormatError` if a newer version wrote the snapshot. */
export function decodeMarkerSnapshot(record: Uint8Array, location: string): MarkerSnapshot {
  const body = verifyChecksum(record, location);
  const [view, buckets, [version = 0]] = [toDataView(body), [] as Uint8Array[], body];
  if (version > formatVersion) throw new UnsupportedFormatError(location, `format ${version}`);
  let offset = headerBytes;
  while (offset + lengthBytes <= body.length) {
    const end = offset + lengthBytes + view.getUint32(offset);
    buckets.push(body.subarray(offset + lengthBytes, end));
    offset = end;
  }
  if (offset !== body.length || buckets.length !== postingBucketCount)
    throw new CorruptionError(location, 'data is truncated');
  return { through: asIndex(getUint64(view, 2)), isComplete: body[1] === 1, buckets };
}
