/** The parts of packing that run on workers. */
import type { Task } from '../../platform/compute.ts';
import type { Entry } from '../../raft/types.ts';
import type { EntryRange } from './pack-format.ts';
import { verifyPack } from './pack-verifier.ts';
import { writePack } from './pack-writer.ts';
import { Pack } from './pack.ts';

export interface WrittenPack extends EntryRange {
  readonly record: Uint8Array;
  /** The fingerprints of the pack's traces. */
  readonly fingerprints: Float64Array;
}

/** The entries must be consecutive. Fails with a `CorruptionError` if a block is corrupt. */
export const writePackTask: Task<readonly Entry[], WrittenPack> = {
  name: 'write-pack',
  *run(entries, { codec }) {
    // Copy the record, which may be a view of a larger buffer.
    const record = new Uint8Array(yield* writePack(entries, codec));
    const { first, last, fingerprints } = new Pack(record, codec);
    return { first, last, record, fingerprints };
  },
};

/** Fails unless the pack reproduces exactly these entries. */
export const verifyPackTask: Task<{ readonly record: Uint8Array; readonly entries: readonly Entry[] }, void> = {
  name: 'verify-pack',
  run: ({ record, entries }, { codec }) => verifyPack(record, entries, codec),
};
