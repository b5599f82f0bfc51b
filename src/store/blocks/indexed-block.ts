/** The data that the trace index extracts from a Raft log entry. */
import type { Codec } from '../../platform/codec.ts';
import type { Entry } from '../../raft/types.ts';
import { BlockReader } from './block-reader.ts';
import type { BlockRollups } from './block-rollups.ts';
import type { BlockSummary } from './block-summary.ts';
import type { Fingerprint } from './fingerprint.ts';
import type { Summarizer } from './summarizer.ts';

export interface IndexedBlock {
  /** The block's traces, possibly with duplicates. */
  readonly fingerprints: Iterable<Fingerprint>;
  /** Null if the entry is not a block. */
  readonly summary: BlockSummary | null;
  /** Replaces the rollups of the summary. Required if it has none. */
  readonly rollups?: BlockRollups | null;
  /** See export-list.ts. */
  readonly exportList?: Uint8Array;
}

export const nonBlockEntry: IndexedBlock = { fingerprints: [], summary: null };

export interface IndexingOptions {
  readonly codec: Codec;
  readonly summarizer: Summarizer;
}

/**
 * Extracts the index data from an entry. It reads the spans only for a single-frame block, which takes 0.1 ms, and for
 * a large block from before 0.4.0, which has no stored summary, or one without rollups.
 */
export function readIndexedBlock(entry: Entry, { codec, summarizer }: IndexingOptions): IndexedBlock {
  if (entry.kind !== 'block') return nonBlockEntry;
  const reader = new BlockReader(entry.payload, codec);
  const summary = reader.getSummary(summarizer, entry.timeMs);
  return {
    fingerprints: reader.fingerprints(),
    summary,
    rollups: summary.format === 1 ? reader.summarize(summarizer, entry.timeMs).rollups : null,
    exportList: reader.exportList,
  };
}
