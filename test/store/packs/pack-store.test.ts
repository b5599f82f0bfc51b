import { expect, test } from 'vitest';
import { asIndex } from '../../../src/raft/types.ts';
import { PackStore } from '../../../src/store/packs/pack-store.ts';
import { simCodec } from '../../sim/platform/codec.ts';
import { SimulatedMachine } from '../simulated-machine.ts';
import { LogBuilder, packEntries } from './pack-fixtures.ts';

test('if a pack is evicted during a read, the next read of that pack is still shared and cached', async () => {
  const log = new LogBuilder(simCodec);
  log.append('notice', Uint8Array.of(1));
  const record = packEntries(log.entries, simCodec);
  const range = { first: asIndex(1), last: asIndex(1) };
  const machine = new SimulatedMachine(1);
  const kvStore = await machine.wait(machine.platform.disk.openKeyValue('packs'));
  const reads: (() => void)[] = [];
  kvStore.get = () => new Promise((resolve) => reads.push(() => resolve(record)));
  const store = new PackStore(kvStore, machine.platform);

  const evicted = store.open(range);
  store.evict(range);
  const current = store.open(range);
  reads[0]?.();
  await evicted;
  const concurrent = store.open(range);
  for (const finishRead of reads) finishRead();
  const pack = await current;
  expect(store.readCount).toBe(2);
  expect(await concurrent).toBe(pack);
  expect(await store.open(range)).toBe(pack);
});
