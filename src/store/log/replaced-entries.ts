/**
 * Entries that were truncated, or replaced by those of another leader. No reader finds them, but the files of LevelDB still have their bytes,
 * and these can be spans of a trace that is deleted later. So each truncation leaves a note, in the same batch, until the disk has forgotten them.
 */
import type { KeyValueStore, KeyValueOperation } from '../../platform/key-value.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { getUint64, toDataView } from '../record.ts';
import { replacedEnd, replacedKey } from './log-keys.ts';

/** `sequence` makes the note another one than that of an earlier truncation, which may just be dealt with. */
export const noteOfReplaced = (first: LogIndex | number, last: LogIndex | number, sequence = 0): KeyValueOperation => ({
  type: 'put',
  key: replacedKey(first, last, sequence),
  // A record is never empty.
  value: new Uint8Array(1),
});

/** All notes. */
export async function replacedIn(
  keyValue: KeyValueStore,
): Promise<{ readonly key: Uint8Array; readonly first: LogIndex; readonly last: LogIndex }[]> {
  const keys = await keyValue.keys({ gte: replacedKey(0, 0, 0), lt: replacedEnd });
  return keys.map((key) => ({
    key,
    first: asIndex(getUint64(toDataView(key), 1)),
    last: asIndex(getUint64(toDataView(key), 9)),
  }));
}
