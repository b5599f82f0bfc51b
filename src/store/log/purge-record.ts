/**
 * A node's progress in purging deleted traces from its files. Stored next to the log, so that purging resumes after a
 * restart.
 */
import { emptyLog, type LogIndex } from '../../raft/types.ts';
import { decodeJsonRecord, encodeJsonRecord, validateFields } from '../record.ts';
import { list, logIndex, type Reader, type ReadersOf, shape, wholeNumber } from '../shape.ts';

export interface PurgeRecord {
  /** All traces deleted through this log index are purged from every file of this node. */
  readonly cleanTo: LogIndex;
  /** The wall-clock time at which `cleanTo` was reached. */
  readonly sinceMs: number;
  /** Rewritten blocks whose old versions may still be on disk. */
  readonly blocks: readonly LogIndex[];
}

/** Returns the index up to which deletions are purged, or 0 while any block is still being purged. */
export const getPurgedIndex = (record: PurgeRecord | null): LogIndex =>
  record === null || record.blocks.length > 0 ? emptyLog.index : record.cleanTo;

const purgeRecordReader: Reader<PurgeRecord> = shape({
  cleanTo: logIndex,
  sinceMs: wholeNumber,
  blocks: list(logIndex),
} satisfies ReadersOf<PurgeRecord>);

const location = 'purge record';

export const encodePurgeRecord = (record: PurgeRecord): Uint8Array => encodeJsonRecord(record);

/** Throws `CorruptionError`. */
export const decodePurgeRecord = (record: Uint8Array): PurgeRecord =>
  validateFields(purgeRecordReader, decodeJsonRecord(record, location), location);
