/**
 * Markers for entries that were truncated or overwritten by another leader. Readers cannot reach those entries, but
 * their bytes remain in LevelDB's files and may include spans of a trace that is deleted later. Each truncation
 * therefore writes a marker in the same batch, which remains until the range has been compacted.
 */
import type { KeyValueStore, KeyValueOperation } from '../../platform/key-value.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { getUint64, toDataView } from '../record.ts';
import { replacedEnd, replacedKey } from './log-keys.ts';

/** `sequence` distinguishes the marker from that of an earlier truncation, which may be about to be deleted. */
export const createReplacedMarker = (
  first: LogIndex | number,
  last: LogIndex | number,
  sequence = 0,
): KeyValueOperation => ({
  type: 'put',
  key: replacedKey(first, last, sequence),
  // Values must not be empty.
  value: new Uint8Array(1),
});

export async function listReplacedMarkers(
  keyValue: KeyValueStore,
): Promise<{ readonly key: Uint8Array; readonly first: LogIndex; readonly last: LogIndex }[]> {
  const keys = await keyValue.keys({ gte: replacedKey(0, 0, 0), lt: replacedEnd });
  return keys.map((key) => ({
    key,
    first: asIndex(getUint64(toDataView(key), 1)),
    last: asIndex(getUint64(toDataView(key), 9)),
  }));
}
