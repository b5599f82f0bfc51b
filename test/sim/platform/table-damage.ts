/**
 * Simulates the effects of damaged LevelDB tables on a store. LevelDB does not verify table checksums, so besides lost
 * and bit-flipped values there can be stale values, wrong values, keys that were never written, and views that disagree
 * (test/platform/damage/possible-faults.ts). A *view* is `get`, a forward scan or a reverse scan. Each function returns
 * the affected keys, or null if there is nothing to damage.
 */
import { storeViews, type KeyValueState } from './key-value-state.ts';
import { toByteKey, type ByteKey } from './sorted-byte-map.ts';
import type { SimRandom } from './random.ts';

export interface KeyRange {
  readonly gte: Uint8Array;
  readonly lt: Uint8Array;
}

/** Sorts after every key that a store uses. */
const maxKey = '\xff\xff';

/**
 * Simulates a lost table: a run of adjacent keys loses its newest writes, which restores what they had replaced or
 * deleted.
 */
export function loseTable(state: KeyValueState, random: SimRandom, range?: KeyRange): ByteKey[] | null {
  const { history } = state;
  const written = history.flatMap(({ writes }) => writes.map(({ key }) => key));
  const keys = [...new Set([...listKeys(state, range), ...written.filter((key) => isInRange(key, range))])].sort();
  if (keys.length === 0) return null;
  const first = random.below(keys.length);
  const run = keys.slice(first, first + 1 + random.below(keys.length - first));
  // The table holds the writes from one batch onward or, sometimes, every write of these keys.
  const firstLostBatch = random.below(history.length + 1) - 1;
  const lost = history.slice(Math.max(0, firstLostBatch)).flatMap(({ writes }) => writes);
  const countLostWrites = (key: ByteKey): number =>
    firstLostBatch < 0 ? Infinity : lost.filter((write) => write.key === key).length;
  return state.dropNewestWrites(new Map(run.map((key) => [key, countLostWrites(key)])));
}

/** Corrupts one value: zeroes or randomizes a part of it, truncates it, or appends garbage. */
export function garbleValue(state: KeyValueState, random: SimRandom, range?: KeyRange): ByteKey[] | null {
  const keys = listKeys(state, range).filter((key) => (state.contents.get(key)?.length ?? 0) > 0);
  if (keys.length === 0) return null;
  const key = random.pick(keys);
  const value = new Uint8Array(state.contents.get(key) ?? []);
  const offset = random.below(value.length);
  const length = 1 + random.below(value.length - offset);
  const corruptions: readonly (() => Uint8Array)[] = [
    () => value.fill(0, offset, offset + length),
    () => (value.set(random.bytes(length), offset), value),
    () => value.slice(0, offset),
    () => new Uint8Array([...value, ...random.bytes(length)]),
  ];
  state.corruptValue(key, random.pick(corruptions)());
  return [key];
}

/** Moves one value to a key that differs in one bit, which may or may not exist. */
export function misplaceValue(state: KeyValueState, random: SimRandom, range?: KeyRange): ByteKey[] | null {
  const keys = listKeys(state, range);
  if (keys.length === 0) return null;
  const from = random.pick(keys);
  const value = state.contents.get(from);
  const candidates = Array.from({ length: 8 }, () => flipKeyBit(from, random));
  const to = candidates.find((key) => isInRange(key, range));
  if (value === undefined || to === undefined) return null;
  state.dropNewestWrites(new Map([[from, 1]]));
  state.apply([{ key: to, value }], true);
  // Scans may still return it at its original position.
  if (random.chance(0.5)) state.misplaced.set(to, from);
  return [from, to];
}

/**
 * Makes a run of adjacent keys unreadable or stale, or makes one key return other bytes. A damaged table affects every
 * view, whereas a damaged filter or index affects only one.
 */
export function addReadFault(
  state: KeyValueState,
  random: SimRandom,
  kind: 'fails' | 'hides',
  range?: KeyRange,
): ByteKey[] | null {
  const keys = listKeys(state, range);
  if (keys.length === 0) return null;
  const from = random.below(keys.length);
  const inverted = state.contents.get(keys[from] ?? '')?.map((byte) => byte ^ 0xff) ?? 'all';
  const misses = kind === 'fails' ? 'unreadable' : random.pick(['all', 1, 2, inverted] as const);
  const to = misses instanceof Uint8Array ? from + 1 : from + 1 + random.below(keys.length - from);
  const affectedViews = kind === 'fails' && random.chance(0.5) ? storeViews : [random.pick(storeViews)];
  const [gte, lt] = [keys[from] ?? '', keys[to] ?? (range === undefined ? maxKey : toByteKey(range.lt))];
  for (const view of affectedViews) state.readFaults.push({ view, gte, lt, misses });
  return keys.slice(from, to);
}

function listKeys(state: KeyValueState, range?: KeyRange): ByteKey[] {
  return range === undefined ? state.contents.all() : state.contents.keys(toByteKey(range.gte), toByteKey(range.lt));
}

function isInRange(key: ByteKey, range?: KeyRange): boolean {
  return range === undefined || (toByteKey(range.gte) <= key && key < toByteKey(range.lt));
}

function flipKeyBit(key: ByteKey, random: SimRandom): ByteKey {
  const offset = random.below(key.length);
  const flipped = key.charCodeAt(offset) ^ (1 << random.below(8));
  return key.slice(0, offset) + String.fromCharCode(flipped) + key.slice(offset + 1);
}
