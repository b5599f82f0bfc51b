/**
 * Duplicate marks record which spans are copies of earlier ones (rule S7 in docs/protocol.md). A mark names its span by
 * key rather than by position, so it stays valid when a block is packed, or purged of other traces.
 */
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { CorruptionError } from '../storage-errors.ts';
import { ByteWriter, VarintReader } from '../varint.ts';

export interface DuplicateMark {
  /** See span-keys.ts. */
  readonly key: number;
  /** The number of earlier spans in the block that have the same key. */
  readonly ordinal: number;
  /** The entry with the newest earlier copy. Once that entry has expired, the span is no longer a duplicate. */
  readonly original: LogIndex;
  /** Like `original`, among the copies that the same client sent. 0 if there is none. */
  readonly originalOfWriter: LogIndex;
}

/**
 * A mark without an original hides nothing. Its span has the IDs and the start time of an earlier one, but probably
 * other contents.
 */
export const isDifferingCopy = ({ original }: DuplicateMark): boolean => original === 0;

export interface DuplicateCounts {
  readonly block: LogIndex;
  /** The number of marks that have an original, and of those that have none. */
  readonly markCount: number;
  readonly differingCount: number;
  /** The number of spans whose search for copies was cut short. Infinity if the block could not be read. */
  readonly uncertainCount: number;
}

export interface BlockMarks extends Pick<DuplicateCounts, 'block' | 'uncertainCount'> {
  readonly marks: readonly DuplicateMark[];
}

/**
 * Version 1.0.0 cut its search short whenever wrong clocks widened the time ranges of windows. Later records that have
 * uncertain spans start with this empty block.
 */
const finalSearchMarker: BlockMarks = { block: asIndex(0), uncertainCount: 0, marks: [] };

const hasUncertainSpans = (blocks: readonly BlockMarks[]): boolean =>
  blocks.some(({ uncertainCount }) => uncertainCount > 0);

/** Whether stored marks leave spans uncertain that a new search may resolve. */
export const areMarksOutdated = (blocks: readonly BlockMarks[]): boolean =>
  hasUncertainSpans(blocks) && blocks[0]?.block !== finalSearchMarker.block;

/** The duplicates in an index window. The object outlives the window's flush, and its replacement by a purge. */
export class WindowDuplicates {
  /** The entries up to this one have been searched for copies. */
  markedThrough: LogIndex;
  /** The blocks that have marks or uncertain spans, in log order. */
  readonly counts: DuplicateCounts[] = [];
  /** The marks of those blocks. Null once they are on disk, because a repeated import can mark every span. */
  unwrittenMarks: BlockMarks[] | null = [];

  constructor(markedThrough: LogIndex) {
    this.markedThrough = markedThrough;
  }

  /** Describes a window whose marks are on disk. */
  static fromStored(last: LogIndex, blocks: readonly BlockMarks[]): WindowDuplicates {
    const duplicates = new WindowDuplicates(last);
    for (const blockMarks of blocks) duplicates.add(blockMarks);
    duplicates.markedThrough = last;
    duplicates.unwrittenMarks = null;
    return duplicates;
  }

  /** Records the result for the next entry. */
  add(blockMarks: BlockMarks): void {
    const { block, marks, uncertainCount } = blockMarks;
    this.markedThrough = block;
    if (marks.length === 0 && uncertainCount === 0) return;
    const differingCount = marks.filter(isDifferingCopy).length;
    this.counts.push({ block, markCount: marks.length - differingCount, differingCount, uncertainCount });
    this.unwrittenMarks?.push(blockMarks);
  }

  /** Whether the marks of a window that ends at `last` are final. An unreadable block is tried again after a restart. */
  isReadyToWrite(last: LogIndex): boolean {
    return (
      this.unwrittenMarks !== null &&
      this.markedThrough >= last &&
      this.counts.every(({ uncertainCount }) => uncertainCount < Infinity)
    );
  }
}

/**
 * Encodes the record at `duplicatesKey`. All numbers are varints.
 *
 *   block count | per block: log index, uncertain count, mark count | per mark: key, ordinal, distances to its originals
 */
export function encodeDuplicateMarks(markedBlocks: readonly BlockMarks[]): Uint8Array {
  const blocks = hasUncertainSpans(markedBlocks) ? [finalSearchMarker, ...markedBlocks] : markedBlocks;
  const writer = new ByteWriter();
  writer.writeVarint(blocks.length);
  for (const { block, uncertainCount, marks } of blocks) {
    writer.writeSigned(block);
    writer.writeVarint(uncertainCount);
    writer.writeVarint(marks.length);
    for (const { key, ordinal, original, originalOfWriter } of marks) {
      writer.writeSigned(key);
      writer.writeVarint(ordinal);
      writer.writeSigned(block - original);
      writer.writeSigned(block - originalOfWriter);
    }
  }
  return writer.bytes;
}

/** Throws `CorruptionError`. */
export function decodeDuplicateMarks(bytes: Uint8Array): BlockMarks[] {
  const reader = new VarintReader(bytes);
  const blocks: BlockMarks[] = [];
  for (let blockCount = reader.readVarint(); blockCount > 0 && reader.isValid; blockCount -= 1) {
    const [block, uncertainCount] = [asIndex(reader.readSigned()), reader.readVarint()];
    const marks: DuplicateMark[] = [];
    for (let markCount = reader.readVarint(); markCount > 0 && reader.isValid; markCount -= 1)
      marks.push({
        key: reader.readSigned(),
        ordinal: reader.readVarint(),
        original: asIndex(block - reader.readSigned()),
        originalOfWriter: asIndex(block - reader.readSigned()),
      });
    blocks.push({ block, uncertainCount, marks });
  }
  if (!reader.isValid || !reader.isAtEnd) throw new CorruptionError('duplicate marks', 'record is malformed');
  return blocks;
}
