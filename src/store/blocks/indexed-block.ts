/** The data that the trace index extracts from a Raft log entry. */
import type { Codec } from '../../platform/codec.ts';
import type { Entry } from '../../raft/types.ts';
import { BlockReader } from './block-reader.ts';
import type { BlockSummary } from './block-summary.ts';
import type { Fingerprint } from './fingerprint.ts';
import type { Summarizer } from './summarizer.ts';

export interface IndexedBlock {
  /** The block's traces, possibly with duplicates. */
  readonly fingerprints: Iterable<Fingerprint>;
  /** Null if the entry is not a block, or 'unknown' if computing the summary now would take too long. */
  readonly summary: BlockSummary | 'unknown' | null;
  /** The encoded list of exports (see `encodeExports`). Absent if the block lists no exports. */
  readonly exportList?: Uint8Array;
}

export const nonBlockEntry: IndexedBlock = { fingerprints: [], summary: null };

export interface IndexingOptions {
  readonly codec: Codec;
  readonly summarizer: Summarizer;
  /**
   * Computes a missing summary regardless of the cost. By default, a summary is computed only for a single-frame block,
   * which takes 0.1 ms.
   */
  readonly alwaysSummarize?: boolean;
}

/** Extracts the index data from an entry. Large blocks written before version 0.3.0 have no stored summary. */
export function readIndexedBlock(
  entry: Entry,
  { codec, summarizer, alwaysSummarize = false }: IndexingOptions,
): IndexedBlock {
  if (entry.kind !== 'block') return nonBlockEntry;
  const reader = new BlockReader(entry.payload, codec);
  const shouldSummarize = alwaysSummarize || reader.hasSummary || reader.frameCount === 1;
  return {
    fingerprints: reader.fingerprints(),
    summary: shouldSummarize ? reader.getSummary(summarizer, entry.timeMs) : 'unknown',
    exportList: reader.exportList,
  };
}
