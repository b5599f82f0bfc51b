/**
 * Duplicate marks record which spans are copies of earlier ones, or superseded versions (rule S7 in docs/protocol.md). A
 * mark names its span by key rather than by position, so it stays valid when a block is packed, or purged of other traces.
 */
import { asIndex, type LogIndex } from '../../raft/types.ts';
import type { EntryRange } from '../packs/pack-format.ts';
import { CorruptionError } from '../storage-errors.ts';
import { ByteWriter, VarintReader } from '../varint.ts';

export interface MarkedSpan {
  /** See span-keys.ts. */
  readonly key: number;
  /** The number of earlier spans in the block that have the same key. */
  readonly ordinal: number;
}

export interface DuplicateMark extends MarkedSpan {
  /** The entry with the newest earlier copy, or 0. Once that entry has expired, the span is no longer a duplicate. */
  readonly original: LogIndex;
  /** Like `original`, among the copies that the same client sent. */
  readonly originalOfWriter: LogIndex;
  /** Like `original`, for a version with other contents that takes precedence. */
  readonly supersededBy: LogIndex;
  /** Whether both versions are finished, and may disagree on one of the block's `disputedAttributes`. */
  readonly isDisputed: boolean;
}

/** A span in the same or an earlier block that was sent while in progress. */
export interface UnfinishedSpan extends MarkedSpan {
  readonly block: LogIndex;
}

export interface BlockMarks {
  readonly block: LogIndex;
  /** The number of spans whose search for copies was cut short. Infinity if the block could not be read. */
  readonly uncertainCount: number;
  readonly marks: readonly DuplicateMark[];
  /** The spans whose first finished version is in this block. The marks of their own blocks are final by then. */
  readonly completedSpans: readonly UnfinishedSpan[];
  /** See disputed-attributes.ts. */
  readonly disputedAttributes: readonly number[];
}

export const noMarks = { uncertainCount: 0, marks: [], completedSpans: [], disputedAttributes: [] } as const;

export interface DuplicateCounts extends Pick<BlockMarks, 'block' | 'uncertainCount'> {
  readonly markCount: number;
  readonly hasDisputes: boolean;
}

/** `spanCount` spans of `block` are among the `completedSpans` of `laterBlock`. */
export interface Completion {
  readonly block: LogIndex;
  readonly laterBlock: LogIndex;
  readonly spanCount: number;
}

export const listCompletions = ({ block: laterBlock, completedSpans }: BlockMarks): Completion[] =>
  Array.from(
    Map.groupBy(completedSpans, ({ block }) => block),
    ([block, { length }]) => ({ block, laterBlock, spanCount: length }),
  );

/** `windows` must be in log order. Returns undefined if none has the entry. */
export function findWindowOf<Window extends EntryRange>(
  windows: readonly Window[],
  index: LogIndex,
): Window | undefined {
  for (let low = 0, high = windows.length; low < high;) {
    const middle = (low + high) >>> 1;
    const window = windows[middle] as Window;
    if (index < window.first) high = middle;
    else if (index > window.last) low = middle + 1;
    else return window;
  }
  return undefined;
}

/** Notes in the windows of the completed spans where their marks are, so that a query need not search for those. */
export function linkCompletions(
  windows: readonly (EntryRange & { readonly duplicates: WindowDuplicates })[],
  blockMarks: BlockMarks,
): void {
  for (const completion of listCompletions(blockMarks))
    findWindowOf(windows, completion.block)?.duplicates.completions.push(completion);
}

/** The duplicates in an index window. The object outlives the window's flush, and its replacement by a purge. */
export class WindowDuplicates {
  /** The entries up to this one have been searched for copies. */
  markedThrough: LogIndex;
  /** The blocks that have marks or uncertain spans, in log order. */
  readonly counts: DuplicateCounts[] = [];
  /** The marks of those blocks. Null once they are on disk, because a repeated import can mark every span. */
  unwrittenMarks: BlockMarks[] | null = [];
  /** Those of the window's spans. They are stored with the later blocks. */
  readonly completions: Completion[] = [];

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
    const { block, marks, uncertainCount, completedSpans, disputedAttributes } = blockMarks;
    this.markedThrough = block;
    if (marks.length + uncertainCount + completedSpans.length === 0) return;
    if (marks.length + uncertainCount > 0)
      this.counts.push({ block, markCount: marks.length, uncertainCount, hasDisputes: disputedAttributes.length > 0 });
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
 * Encodes the record at `duplicatesKey`. All numbers are varints, and each list starts with its length.
 *
 *   per block:           log index, uncertain count, marks, completed spans, disputed attributes
 *   per mark:            key, twice the ordinal plus one if it is disputed, distances to its three entries
 *   per completed span:  key, ordinal, distance to its block
 */
export function encodeDuplicateMarks(blocks: readonly BlockMarks[]): Uint8Array {
  const writer = new ByteWriter();
  const writeList = <Item>(items: readonly Item[], write: (item: Item) => void): void => {
    writer.writeVarint(items.length);
    for (const item of items) write(item);
  };
  writeList(blocks, ({ block, uncertainCount, marks, completedSpans, disputedAttributes }) => {
    writer.writeSigned(block);
    writer.writeVarint(uncertainCount);
    writeList(marks, ({ key, ordinal, original, originalOfWriter, supersededBy, isDisputed }) => {
      writer.writeSigned(key);
      writer.writeVarint(2 * ordinal + Number(isDisputed));
      for (const index of [original, originalOfWriter, supersededBy]) writer.writeSigned(block - index);
    });
    writeList(completedSpans, (span) => {
      writer.writeSigned(span.key);
      writer.writeVarint(span.ordinal);
      writer.writeSigned(block - span.block);
    });
    writeList(disputedAttributes, (hash) => writer.writeVarint(hash));
  });
  return writer.bytes;
}

/** Throws `CorruptionError`. */
export function decodeDuplicateMarks(bytes: Uint8Array): BlockMarks[] {
  const reader = new VarintReader(bytes);
  const readList = <Item>(read: () => Item): Item[] => {
    const items: Item[] = [];
    for (let count = reader.readVarint(); count > 0 && reader.isValid; count -= 1) items.push(read());
    return items;
  };
  const blocks = readList((): BlockMarks => {
    const block = asIndex(reader.readSigned());
    const readIndex = (): LogIndex => asIndex(block - reader.readSigned());
    const readMark = (): DuplicateMark => {
      const key = reader.readSigned();
      const flaggedOrdinal = reader.readVarint();
      return {
        key,
        ordinal: flaggedOrdinal >>> 1,
        original: readIndex(),
        originalOfWriter: readIndex(),
        supersededBy: readIndex(),
        isDisputed: flaggedOrdinal % 2 === 1,
      };
    };
    return {
      block,
      uncertainCount: reader.readVarint(),
      marks: readList(readMark),
      completedSpans: readList(() => ({ key: reader.readSigned(), ordinal: reader.readVarint(), block: readIndex() })),
      disputedAttributes: readList(() => reader.readVarint()),
    };
  });
  if (!reader.isValid || !reader.isAtEnd) throw new CorruptionError('duplicate marks', 'record is malformed');
  return blocks;
}
