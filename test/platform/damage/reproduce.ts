/** Replays a history and its faults on the simulated disk, for comparison with the real store. */
import { ClockSkew } from '../../sim/platform/clock.ts';
import { isDeepStrictEqual } from 'node:util';
import { SimDiskState } from '../../sim/platform/disk-state.ts';
import type { KeyValueState, ReadFault } from '../../sim/platform/key-value-state.ts';
import { fromByteKey, toByteKey, type ByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { bootSimPlatform } from '../../sim/platform/platform.ts';
import { SimRandom } from '../../sim/platform/random.ts';
import { SimScheduler } from '../../sim/platform/scheduler.ts';
import { readStore } from './read-store.ts';
import type { WriteHistory } from './history.ts';
import { isFailure, type Fault, type StoreOutcome } from './outcome.ts';

const storeName = 'store';
/** Bounds that enclose every key in use. */
const [firstKey, lastKey] = ['', '\xff\xff'];

/** Writes `history` to a simulated store, injects `faults`, and reads the store back. */
export async function reproduceFaults(history: WriteHistory, faults: readonly Fault[]): Promise<StoreOutcome> {
  const scheduler = new SimScheduler();
  const random = new SimRandom('reproduce');
  const disk = new SimDiskState(random.fork('platter'));
  const state = disk.keyValue(storeName);
  for (const writes of history) {
    state.apply(
      writes.map(({ key, value }) => ({ key, value: value === undefined ? undefined : fromByteKey(value) })),
      true,
    );
  }
  if (state.history.length !== history.length)
    throw new Error('the history has more batches than the simulated disk can undo');
  for (const fault of faults) injectFault(disk, fault);
  if (faults.some(({ fault }) => fault === 'crash')) return { kind: 'died' };
  const { disk: handle } = bootSimPlatform({ scheduler, disk, skew: new ClockSkew() }, random.fork('boot'));
  return scheduler.complete(readStore(() => handle.openKeyValue(storeName), listWrittenKeys(history)));
}

/**
 * Compares two outcomes, ignoring scan order: the position of a corrupted key depends on the table's blocks and on the
 * scan direction.
 */
export function isSameOutcome(real: StoreOutcome, simulated: StoreOutcome): boolean {
  return isDeepStrictEqual(toComparable(real), toComparable(simulated));
}

function toComparable(outcome: StoreOutcome): unknown {
  if (outcome.kind !== 'opened') return outcome.kind === 'refused' ? outcome.code : outcome.kind;
  const { get, forward, reverse } = outcome.results;
  const normalizeScan = (scan: typeof forward): unknown => (isFailure(scan) ? 'failed' : new Map(scan));
  const lookups = new Map([...get].map(([key, result]) => [key, isFailure(result) ? 'failed' : [result]]));
  return [lookups, normalizeScan(forward), normalizeScan(reverse)];
}

/** Lists every key that was ever written. */
export function listWrittenKeys(history: WriteHistory): ByteKey[] {
  return [...new Set(history.flatMap((writes) => writes.map(({ key }) => key)))];
}

function injectFault(disk: SimDiskState, fault: Fault): void {
  const state = disk.keyValue(storeName);
  switch (fault.fault) {
    case 'crash':
      return;
    case 'refuse':
      state.openError = fault.code === 'io' ? 'io' : 'damaged';
      return;
    case 'lose':
      disk.loseStore(storeName);
      return;
    case 'cutLog':
      disk.truncateWal(storeName, fault.count);
      return;
    case 'vanish':
      state.retainBatches(({ number }) => number !== fault.batch + 1);
      return;
    case 'forget':
      state.dropNewestWrites(new Map([[fault.key, fault.count]]));
      return;
    case 'flipBit':
    case 'garble':
      state.corruptValue(fault.key, fromByteKey(fault.value));
      return;
    case 'misplace':
      state.apply([{ key: fault.key, value: fromByteKey(fault.value) }], true);
      return;
    case 'hide':
      state.readFaults.push({
        view: fault.view,
        ...toSingleKeyRange(fault.key),
        misses: computeMisses(state, fault.key, fault.value),
      });
      return;
    case 'failReads':
      state.readFaults.push({
        view: fault.view,
        ...(fault.key === null ? { gte: firstKey, lt: lastKey } : toSingleKeyRange(fault.key)),
        misses: 'unreadable',
      });
      return;
    default:
      fault satisfies never;
  }
}

/**
 * Returns how many of the newest writes to `key` a read must miss to return `value`. If the key never had that value,
 * returns its bytes instead.
 */
function computeMisses(state: KeyValueState, key: ByteKey, value: ByteKey | undefined): ReadFault['misses'] {
  if (value === undefined) return 'all';
  for (let count = 1; count <= state.history.length; count += 1) {
    const older = state.getOlderValue(key, count);
    if (older !== undefined && toByteKey(older) === value) return count;
  }
  return fromByteKey(value);
}

function toSingleKeyRange(key: ByteKey): { gte: ByteKey; lt: ByteKey } {
  return { gte: key, lt: `${key}\0` };
}
