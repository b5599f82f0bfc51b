/** What the index takes from an entry of the log. */
import type { Codec } from '../../platform/codec.ts';
import type { Entry } from '../../raft/types.ts';
import { BlockReader } from './block-reader.ts';
import type { BlockSummary } from './block-summary.ts';
import type { Fingerprint } from './fingerprint.ts';
import type { Summarizer } from './summariser.ts';

export interface IndexedBlock {
  /** The traces in the block. One may come more than once. */
  readonly fingerprints: Iterable<Fingerprint>;
  /** null: the entry is no block. unknown: making the summary would take too long now. */
  readonly summary: BlockSummary | 'unknown' | null;
  /** See `encodeExports`; absent: it names none. */
  readonly exportList?: Uint8Array;
}

/** An entry that is no block. */
export const noBlock: IndexedBlock = { fingerprints: [], summary: null };

export interface IndexingOptions {
  readonly codec: Codec;
  readonly summariser: Summarizer;
  /** Summarises every block, however long that takes. Otherwise only blocks of one frame, which takes 0.1 ms. */
  readonly whole?: boolean;
}

/** Reads a block for the index. Large blocks of versions before 0.3.0 have no summary. */
export function indexedBlock(entry: Entry, { codec, summariser, whole = false }: IndexingOptions): IndexedBlock {
  if (entry.kind !== 'block') return noBlock;
  const reader = new BlockReader(entry.payload, codec);
  const isQuick = whole || reader.hasSummary || reader.frameCount === 1;
  return {
    fingerprints: reader.fingerprints(),
    summary: isQuick ? reader.summary(summariser, entry.timeMs) : 'unknown',
    exportList: reader.exportList,
  };
}
