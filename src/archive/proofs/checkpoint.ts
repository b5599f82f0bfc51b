/**
 * A checkpoint is one line of text that an auditor keeps, and that commits to the entire archive. The log's `archive`
 * entries form a hash chain, and the line contains its latest hash:
 *
 *   quorate-checkpoint 1 EPOCH ENTRIES HASH TIME CHECKSUM
 */
import { fullSha256 } from '../../platform/digest.ts';
import { merkleHashSizeBytes } from './merkle-tree.ts';

export interface Checkpoint {
  /** The cluster's epoch, as in file names. */
  readonly epoch: string;
  /** Number of `archive` entries that the checkpoint covers. */
  readonly entries: number;
  /** The chain hash after those entries, in hex. */
  readonly hash: string;
  readonly timeMs: number;
}

export const initialChainHash = Buffer.alloc(merkleHashSizeBytes);
export const extendChainHash = (previousHash: Uint8Array, entryDigest: Uint8Array): Buffer =>
  fullSha256(previousHash, entryDigest);

const linePrefix = 'quorate-checkpoint';
const computeChecksum = (text: string): string => fullSha256(Buffer.from(text)).toString('hex').slice(0, 16);

export function formatCheckpoint({ epoch, entries, hash, timeMs }: Checkpoint): string {
  const text = `${linePrefix} 1 ${epoch} ${entries} ${hash} ${new Date(timeMs).toISOString()}`;
  return `${text} ${computeChecksum(text)}`;
}

/** A checkpoint with its 1-based line number in the auditor's file. */
export type NumberedCheckpoint = Checkpoint & { readonly line: number };

/** Parses the contents of a checkpoint file. Throws if any line is invalid. */
export function parseCheckpoints(contents: string): NumberedCheckpoint[] {
  return contents.split('\n').flatMap((rawLine, index) => {
    const text = rawLine.trim();
    if (text === '') return [];
    const [, body = '', epoch = '', entryCount = '', hash = '', time = '', checksum] =
      /^(quorate-checkpoint 1 ([\da-f]{8}) (\d{1,15}) ([\da-f]{64}) (\S{24})) ([\da-f]{16})$/.exec(text) ?? [];
    if (checksum === undefined || checksum !== computeChecksum(body))
      throw new Error(`line ${index + 1} is not a checkpoint, or has been modified or truncated`);
    return [{ epoch, entries: Number(entryCount), hash, timeMs: Date.parse(time), line: index + 1 }];
  });
}
