/**
 * Markers for entries that were truncated or overwritten by another leader. Readers cannot reach those entries, but
 * their bytes remain in LevelDB's files and may include spans of a trace that is deleted later. Each truncation
 * therefore writes a marker in the same batch, which remains until the range has been compacted.
 */
import type { KeyValueStore, KeyValueOperation } from '../../platform/key-value.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { getUint64, toDataView } from '../record.ts';
import { replacedMarkersEndKey, replacedMarkerKey } from './log-keys.ts';

/**
 * Marks the entries [first, last] as replaced. `sequence` makes the key unique, so that deleting an earlier
 * truncation's marker for the same range does not remove this one.
 */
export const createReplacedMarker = (first: number, last: number, sequence = 0): KeyValueOperation => ({
  type: 'put',
  key: replacedMarkerKey(first, last, sequence),
  // Values must not be empty.
  value: new Uint8Array(1),
});

export async function listReplacedMarkers(
  kvStore: KeyValueStore,
): Promise<{ readonly key: Uint8Array; readonly first: LogIndex; readonly last: LogIndex }[]> {
  const keys = await kvStore.keys({ gte: replacedMarkerKey(0, 0, 0), lt: replacedMarkersEndKey });
  return keys.map((key) => ({
    key,
    first: asIndex(getUint64(toDataView(key), 1)),
    last: asIndex(getUint64(toDataView(key), 9)),
  }));
}
