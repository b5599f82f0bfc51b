/** The simulated disk faults that damage to each kind of LevelDB file can cause. */
import type { FileKind } from './file-damage.ts';
import type { Fault, FaultName } from './outcome.ts';

const batchLossFaults: readonly FaultName[] = ['lose', 'cutLog', 'vanish'];

/**
 * test/platform/damage-differential.test.ts damages real files, and fails if one shows a fault that is not listed for
 * its kind.
 *
 *   refuse                    the store does not open
 *   crash                     LevelDB aborts the process
 *   lose, cutLog, vanish      all batches are lost, the newest ones, or some in the middle
 *   forget                    an older value or a deleted key reappears
 *   flipBit, garble           the value has one flipped bit, or arbitrary bytes
 *   misplace                  the value appears under another key
 *   hide                      `get` and scans disagree
 *   failReads                 reads fail
 */
export const possibleFaults: Readonly<Record<FileKind, readonly FaultName[]>> = {
  /**
   * Each record of the write-ahead log has a checksum. On a mismatch, LevelDB silently skips the record and the rest of
   * its 32 KiB block. A batch is therefore either intact or absent, and a long log can lose its middle but keep its
   * end.
   */
  wal: batchLossFaults,
  /**
   * The MANIFEST has checksums too. If it is truncated between two records, it lists an older set of tables. If those
   * still exist, the store opens without the newer ones. Otherwise it does not open.
   */
  manifest: ['refuse', ...batchLossFaults],
  /**
   * Without CURRENT, LevelDB would create a new store in the same directory, deleting all tables and replaying the
   * write-ahead log. Quorate therefore does not open such a store (src/platform/real/key-value.ts).
   */
  current: ['refuse', ...batchLossFaults],
  /**
   * LevelDB does not verify table checksums, because classic-level sets neither `paranoid_checks` nor
   * `verify_checksums`. A flipped bit can therefore resurrect an older value, undo a deletion, or create a key that was
   * never written. In the filter or the block index, it can hide keys from only `get` or only scans. If a table has no
   * footer, all reads of its keys fail, but a scan that reaches its `limit` before those keys reports no error.
   *
   * The prebuilt LevelDB has assertions enabled. Zeroed keys in a table violate them during a read or a background
   * compaction, which aborts the process without an error to catch.
   */
  table: ['refuse', 'crash', ...batchLossFaults, 'forget', 'flipBit', 'garble', 'misplace', 'hide', 'failReads'],
};

/**
 * Returns the first fault that is not allowed, 'unexplained' if no faults explain the outcome, or null if all are
 * allowed.
 */
export function findImpossibleFault(
  faults: readonly Fault[] | null,
  allowedFaults: readonly FaultName[],
): FaultName | 'unexplained' | null {
  if (faults === null) return 'unexplained';
  return faults.find(({ fault }) => !allowedFaults.includes(fault))?.fault ?? null;
}
