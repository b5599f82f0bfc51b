/**
 * The posting lists in one bucket of an index window, which map traces to the log entries that contain their spans
 * (rule F2 in docs/protocol.md). A bucket is immutable once written.
 *
 * Per trace, in ascending order: the upper 40 bits of its fingerprint (the bucket number supplies the rest), the number
 * of entries, and their log indexes, which are delta-encoded starting from the window's first entry.
 */
import { asIndex, type LogIndex } from '../../raft/types.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import { toDataView } from '../record.ts';
import { maxVarintBytes, VarintReader, writeVarint } from '../varint.ts';

export const postingBucketCount = 256;
const keyBytes = 5;

/** A trace's bucket is the low 8 bits of its fingerprint, which depends on all 16 bytes of the ID. */
export const getPostingBucket = (fingerprint: Fingerprint): number => fingerprint & (postingBucketCount - 1);

export interface Posting {
  readonly fingerprint: Fingerprint;
  /** Strictly ascending, and none before the window's first entry. */
  readonly indices: readonly LogIndex[];
}

/** The postings must belong to one bucket and be sorted by fingerprint. */
export function encodePostings(postings: readonly Posting[], firstIndex: LogIndex): Uint8Array {
  const referenceCount = postings.reduce((sum, { indices }) => sum + indices.length, 0);
  const target = new Uint8Array(postings.length * (keyBytes + maxVarintBytes) + referenceCount * maxVarintBytes);
  const view = new DataView(target.buffer);
  let offset = 0;
  for (const { fingerprint, indices } of postings) {
    const key = Math.floor(fingerprint / postingBucketCount);
    view.setUint8(offset, key / 0x1_0000_0000);
    view.setUint32(offset + 1, key >>> 0);
    offset = writeVarint(target, offset + keyBytes, indices.length);
    let previous: number = firstIndex;
    for (const index of indices) {
      offset = writeVarint(target, offset, index - previous);
      previous = index;
    }
  }
  return target.subarray(0, offset);
}

/** Decodes all postings of a bucket, or only that of `onlyTrace`. Returns null if the bytes are malformed. */
export function decodePostings(
  bytes: Uint8Array,
  bucket: number,
  firstIndex: LogIndex,
  onlyTrace?: Fingerprint,
): Posting[] | null {
  const view = toDataView(bytes);
  const reader = new VarintReader(bytes);
  const postings: Posting[] = [];
  while (!reader.isAtEnd) {
    if (reader.offset + keyBytes > bytes.length) return null;
    const key = view.getUint8(reader.offset) * 0x1_0000_0000 + view.getUint32(reader.offset + 1);
    const fingerprint = (key * postingBucketCount + bucket) as Fingerprint;
    const isSelected = onlyTrace === undefined || fingerprint === onlyTrace;
    reader.offset += keyBytes;
    const count = reader.readVarint();
    const indices: LogIndex[] = [];
    let index: number = firstIndex;
    for (let reference = 0; reference < count && reader.isValid; reference += 1) {
      index += reader.readVarint();
      if (isSelected) indices.push(asIndex(index));
    }
    if (isSelected) postings.push({ fingerprint, indices });
  }
  return reader.isValid ? postings : null;
}
