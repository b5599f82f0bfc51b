/**
 * A faulty disk can lose the base record of a trim that the index has already applied. The expired spans must not
 * reappear (rule F1 in docs/protocol.md).
 */
import { expect, test } from 'vitest';
import { createVoterConfiguration } from '../../src/raft/configuration.ts';
import { asIndex, emptyLog, type Entry } from '../../src/raft/types.ts';
import { BlockLog } from '../../src/store/log/block-log.ts';
import { getPosition } from '../../src/store/log/entry.ts';
import { baseKey, entryKey } from '../../src/store/log/log-keys.ts';
import { toByteKey } from '../sim/platform/sorted-byte-map.ts';
import { SimulatedMachine } from '../store/simulated-machine.ts';
import { makeEntryAfter } from '../store/entry-fixtures.ts';
import { StoreCluster } from './store-cluster.ts';

test('a node that lost the base record of a trim does not serve the expired spans again', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6, retention: { ageMs: 60_000, bytes: null } });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  const [node] = cluster.nodes;
  const entry = (await cluster.write(node, [1])).get(1) ?? 0;
  await cluster.runFor(1_000);
  const beforeTrim = [baseKey, ...Array.from({ length: entry + 20 }, (_, index) => entryKey(index))]
    .map((key) => ({ key: toByteKey(key), value: node.disk.peek('log', key) }))
    .filter(({ value }) => value !== undefined);
  await cluster.runFor(180_000);
  expect(await cluster.readSpanNames(node, 1)).toEqual([]);

  await cluster.scheduler.complete(node.stop());
  node.disk.keyValue('log').apply(beforeTrim, true);
  await cluster.start(node);
  await cluster.waitUntilCaughtUp();
  expect(await cluster.readSpanNames(node, 1)).toEqual([]);
});

test.each([
  ['finds an old trim entry if synced entries were lost', 1, [2]],
  ['does not search for old trim entries if nothing was lost', 0, []],
])('opening a log %s', async (_, lost, expected) => {
  const machine = new SimulatedMachine(1);
  const entries: Entry[] = [];
  for (let index = 1; index <= 10; index += 1) {
    const last = entries.at(-1);
    const fields = { kind: index === 2 ? 'trim' : 'block', payload: new Uint8Array(100) } as const;
    entries.push(makeEntryAfter(last === undefined ? emptyLog : getPosition(last), fields));
  }
  const durableTail = { tail: getPosition(entries.at(-1) as Entry), commit: asIndex(9) };
  const trims = await machine.run(async () => {
    const kvStore = await machine.platform.disk.openKeyValue('log');
    const log = await BlockLog.open({ kvStore });
    await log.bootstrap({ clusterId: 'c1', configuration: createVoterConfiguration([]), formatLevel: 2 });
    log.stage({ sequence: 1, truncateFrom: null, entries: entries.slice(0, entries.length - lost) });
    await log.flush();
    return (await BlockLog.open({ kvStore, durableTail, verifyBytes: 200 })).recoveryResult.trims;
  });
  expect(trims.map(({ index }) => index)).toEqual(expected);
});
