/** No flush of LevelDB's memtable may happen while a read holds a snapshot from before one of its writes. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { LevelScheduler } from '../../src/platform/real/leveldb-scheduler.ts';

test('a write is never flushed while an older snapshot exists, in any order of operations', async () => {
  const kinds = fc.array(fc.constantFrom('read', 'write', 'compact'), { maxLength: 16 });
  const property = fc.property(fc.scheduler(), kinds, async (order, operations) => {
    const scheduler = new LevelScheduler();
    const pause = (): Promise<void> => order.schedule(Promise.resolve());
    const snapshots = new Set<{ readonly sequence: number }>();
    let sequence = 0;
    const flush = (): void => expect([...snapshots].filter((snapshot) => snapshot.sequence < sequence)).toEqual([]);
    const actions = {
      async read() {
        const snapshot = { sequence };
        snapshots.add(snapshot);
        await pause();
        snapshots.delete(snapshot);
      },
      async write() {
        await pause();
        flush();
        sequence += 1;
        await pause();
      },
      compact: () => pause().then(flush),
    };
    await order.waitFor(
      Promise.all(operations.map((kind) => pause().then(() => scheduler[kind](() => actions[kind]())))),
    );
  });
  await fc.assert(property, { numRuns: 300 });
});

test('a read does not wait for a stalled write', async () => {
  const scheduler = new LevelScheduler();
  await new Promise<void>((onStarted) => void scheduler.write(() => new Promise(() => onStarted())));
  expect(await scheduler.read(async () => 'value')).toBe('value');
});
