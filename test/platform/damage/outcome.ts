/**
 * Explains the read results of a damaged store in terms of the simulated disk's faults (rule I2 in docs/protocol.md).
 * Given the write history and the read results, these pure functions return the faults that would produce those
 * results, or null if no faults can. A *view* is one way to read a store: `get`, a forward scan or a reverse scan.
 */
import type { DiskErrorCode } from '../../../src/platform/disk-error.ts';
import { storeViews, type StoreView } from '../../sim/platform/key-value-state.ts';
import type { ByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { replayHistory, type StoreContents, type WriteHistory } from './history.ts';

/** The result of `get` for every key that was ever written, and of a full scan in each direction. */
export interface ReadResults {
  readonly get: ReadonlyMap<ByteKey, ByteKey | undefined | ReadFailure>;
  readonly forward: readonly KeyValuePair[] | ReadFailure;
  readonly reverse: readonly KeyValuePair[] | ReadFailure;
}
export type KeyValuePair = readonly [key: ByteKey, value: ByteKey];
export interface ReadFailure {
  readonly failed: DiskErrorCode;
}

export type StoreOutcome =
  | { readonly kind: 'opened'; readonly results: ReadResults }
  /** Opening failed with a `DiskError`. */
  | { readonly kind: 'refused'; readonly code: DiskErrorCode; readonly message: string }
  /** LevelDB aborted the process. */
  | { readonly kind: 'died' };

/** One fault of `SimDiskState`. possible-faults.ts describes each kind. */
export type Fault =
  | { readonly fault: 'refuse'; readonly code: DiskErrorCode }
  | { readonly fault: 'crash' }
  /** All batches are lost. */
  | { readonly fault: 'lose' }
  /** The newest `count` batches are lost. */
  | { readonly fault: 'cutLog'; readonly count: number }
  /** One earlier batch is lost. */
  | { readonly fault: 'vanish'; readonly batch: number }
  /** The newest `count` writes of `key` are lost. */
  | { readonly fault: 'forget'; readonly key: ByteKey; readonly count: number }
  | { readonly fault: 'flipBit' | 'garble' | 'misplace'; readonly key: ByteKey; readonly value: ByteKey }
  /** In this view, `key` has an older value, a garbled value, or none. */
  | { readonly fault: 'hide'; readonly view: StoreView; readonly key: ByteKey; readonly value: ByteKey | undefined }
  /** Reads of `key` fail, or the whole scan if `key` is null. */
  | { readonly fault: 'failReads'; readonly view: StoreView; readonly key: ByteKey | null };
export type FaultName = Fault['fault'];

export function explainOutcome(history: WriteHistory, outcome: StoreOutcome): Fault[] | null {
  if (outcome.kind === 'opened') return explainResults(history, outcome.results);
  if (outcome.kind === 'died') return [{ fault: 'crash' }];
  return outcome.code === 'damaged' || outcome.code === 'io' ? [{ fault: 'refuse', code: outcome.code }] : null;
}

export function isFailure(result: unknown): result is ReadFailure {
  return typeof result === 'object' && result !== null && 'failed' in result;
}

function explainResults(history: WriteHistory, results: ReadResults): Fault[] {
  const views = {
    get: new Map([...results.get].filter((result): result is [ByteKey, ByteKey] => typeof result[1] === 'string')),
    forward: isFailure(results.forward) ? null : new Map(results.forward),
    reverse: isFailure(results.reverse) ? null : new Map(results.reverse),
  };
  const actualContents = findNewestValues(history, [views.forward, views.reverse, views.get]);
  const completedScan = views.forward ?? views.reverse;
  /** Keys whose state is unknown, because `get` and both scans failed. */
  const unknownKeys = new Set(
    [...results.get]
      .filter(([key, result]) => isFailure(result) && completedScan === null && !actualContents.has(key))
      .map(([key]) => key),
  );

  const losses = findLostWrites(history, actualContents, unknownKeys);
  const faults: Fault[] = [...losses.faults, ...findChangedValues(history, actualContents, losses.surviving)];
  for (const view of storeViews) {
    const visibleContents = views[view];
    if (visibleContents === null) {
      faults.push({ fault: 'failReads', view, key: null });
      continue;
    }
    for (const key of new Set([...actualContents.keys(), ...visibleContents.keys()])) {
      const hasFailed = view === 'get' && isFailure(results.get.get(key));
      if (
        hasFailed ||
        (view === 'get' && !results.get.has(key)) ||
        visibleContents.get(key) === actualContents.get(key)
      )
        continue;
      faults.push({ fault: 'hide', view, key, value: visibleContents.get(key) });
    }
  }
  for (const [key, result] of results.get) if (isFailure(result)) faults.push({ fault: 'failReads', view: 'get', key });
  return faults;
}

/**
 * Returns the newest value that any view has for each key. That is the store's actual content, because a view can miss
 * a stored write but cannot return a lost one.
 */
function findNewestValues(
  history: WriteHistory,
  viewContents: readonly (StoreContents | null)[],
): Map<ByteKey, ByteKey> {
  const actualContents = new Map<ByteKey, ByteKey>();
  for (const [key, value] of viewContents.flatMap((contents) => [...(contents ?? [])])) {
    const newest = actualContents.get(key);
    const getAge = (candidate: ByteKey): number => countMissedWrites(history, key, candidate) ?? Infinity;
    if (newest === undefined || getAge(value) < getAge(newest)) actualContents.set(key, value);
  }
  return actualContents;
}

/**
 * Explains `actualContents` by lost batches if possible, and otherwise by lost individual writes. `surviving` is the
 * store's contents after those losses.
 */
function findLostWrites(
  history: WriteHistory,
  actualContents: StoreContents,
  unknownKeys: ReadonlySet<ByteKey>,
): { readonly faults: Fault[]; readonly surviving: StoreContents } {
  const intendedContents = replayHistory(history);
  const versions = collectVersions(history);
  /** Only keys that are absent or have one of their written values reveal which writes were lost. */
  const conclusiveKeys = [...versions].filter(([key, keyVersions]) => {
    const value = actualContents.get(key);
    return !unknownKeys.has(key) && (value === undefined || keyVersions.some((version) => version.value === value));
  });

  const lostBatches = findLostBatches(conclusiveKeys, actualContents);
  const surviving = replayHistory(history, (batch) => !lostBatches.has(batch));
  if (conclusiveKeys.every(([key]) => surviving.get(key) === actualContents.get(key)))
    return { faults: toBatchFaults(history, lostBatches), surviving };

  const faults: Fault[] = [];
  const remainingContents = new Map(intendedContents);
  for (const [key] of conclusiveKeys) {
    const value = actualContents.get(key);
    if (value === intendedContents.get(key)) continue;
    faults.push({ fault: 'forget', key, count: countMissedWrites(history, key, value) ?? Infinity });
    if (value === undefined) remainingContents.delete(key);
    else remainingContents.set(key, value);
  }
  return { faults, surviving: remainingContents };
}

interface KeyVersion {
  readonly batch: number;
  readonly value: ByteKey | undefined;
}

/** Returns the value of each key after each batch that wrote it, oldest first. */
function collectVersions(history: WriteHistory): Map<ByteKey, KeyVersion[]> {
  const versions = new Map<ByteKey, KeyVersion[]>();
  for (const [batch, writes] of history.entries()) {
    for (const [key, { value }] of new Map(writes.map((write) => [write.key, write]))) {
      versions.set(key, [...(versions.get(key) ?? []), { batch, value }]);
    }
  }
  return versions;
}

/**
 * Finds the minimal set of lost batches by fixed-point iteration: if the newest surviving batch that wrote a key
 * disagrees with `actualContents`, that batch is lost. Every step is forced, so if any set of whole batches explains
 * the contents, this one does.
 */
function findLostBatches(
  conclusiveKeys: readonly (readonly [ByteKey, readonly KeyVersion[]])[],
  actualContents: StoreContents,
): Set<number> {
  const lostBatches = new Set<number>();
  for (let previousSize = -1; previousSize !== lostBatches.size;) {
    previousSize = lostBatches.size;
    for (const [key, versions] of conclusiveKeys) {
      const newest = versions.findLast(({ batch }) => !lostBatches.has(batch));
      if (newest !== undefined && newest.value !== actualContents.get(key)) lostBatches.add(newest.batch);
    }
  }
  return lostBatches;
}

function toBatchFaults(history: WriteHistory, lostBatches: ReadonlySet<number>): Fault[] {
  if (lostBatches.size === 0) return [];
  if (lostBatches.size === history.length) return [{ fault: 'lose' }];
  if (Math.min(...lostBatches) === history.length - lostBatches.size)
    return [{ fault: 'cutLog', count: lostBatches.size }];
  return [...lostBatches].sort((a, b) => b - a).map((batch) => ({ fault: 'vanish', batch }));
}

/** Finds the values that were never written to their key. */
function findChangedValues(history: WriteHistory, actualContents: StoreContents, surviving: StoreContents): Fault[] {
  const writtenValues = new Set(
    history.flatMap((writes) => writes.flatMap(({ value }) => (value === undefined ? [] : [value]))),
  );
  const versions = collectVersions(history);
  return [...actualContents].flatMap(([key, value]): Fault[] => {
    if (surviving.get(key) === value) return [];
    if (!versions.has(key) || writtenValues.has(value)) return [{ fault: 'misplace', key, value }];
    const isBitFlip = versions.get(key)?.some((version) => countDifferingBits(version.value, value) === 1) === true;
    return [{ fault: isBitFlip ? 'flipBit' : 'garble', key, value }];
  });
}

/**
 * Returns how many of the newest writes to `key` must be lost for it to have `value`, or null if it never had that
 * value.
 */
function countMissedWrites(history: WriteHistory, key: ByteKey, value: ByteKey | undefined): number | null {
  const keyWrites = history.flatMap((writes) => writes.filter((write) => write.key === key));
  if (value === undefined) return keyWrites.length;
  const index = keyWrites.findLastIndex((write) => write.value === value);
  return index < 0 ? null : keyWrites.length - 1 - index;
}

/** Returns the Hamming distance, or Infinity if the lengths differ. Stops early once it reaches 2. */
function countDifferingBits(a: ByteKey | undefined, b: ByteKey): number {
  if (a?.length !== b.length) return Infinity;
  let bits = 0;
  for (let index = 0; index < b.length && bits < 2; index += 1) {
    for (let difference = a.charCodeAt(index) ^ b.charCodeAt(index); difference !== 0; difference &= difference - 1)
      bits += 1;
  }
  return bits;
}
