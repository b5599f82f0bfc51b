/** How many spans started in each minute, by the index of a node: always what a full scan of the exports counts (issue 35). */
import { describe, expect, test } from 'vitest';
import type { KeyValueStore } from '../../../src/platform/key-value.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { Fingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { readIndexedBlock } from '../../../src/store/blocks/indexed-block.ts';
import { Summarizer } from '../../../src/store/blocks/summarizer.ts';
import { IndexVerifier } from '../../../src/store/index/index-verifier.ts';
import { openRecord, rollupsKey, sealRecord } from '../../../src/store/index/index-records.ts';
import { unlimited } from '../../../src/platform/semaphore.ts';
import { isDeep } from '../../support/depth.ts';
import { randomExport } from '../blocks/random-spans.ts';
import { CountedNode, nowMs } from './counted-node.ts';

const few = { nowMs, services: 2, versions: 2, operations: 3, addresses: 4 };
/** Windows of some entries each, written as soon as they are full. */
const small = { windowBytes: 4_000, flushWindows: 1, flushEntries: 1_000 };

async function started(seed: number, entries: number): Promise<CountedNode> {
  const node = new CountedNode(seed, small);
  await node.start();
  for (let at = 0; at < entries; at += 1) await node.take();
  return node;
}

const flushed = (node: CountedNode): Promise<void> => node.machine.wait(node.indexer.maybeFlush());

test('rows are those of a scan, whatever is flushed, crashed, trimmed and rebuilt', async () => {
  for (let seed = 1; seed <= (isDeep ? 300 : 8); seed += 1) {
    const node = await started(seed, 3);
    for (let step = 0; step < 12; step += 1) {
      const { random, base, exports } = node;
      switch (random.below(6)) {
        case 0:
          await flushed(node);
          break;
        case 1:
          await node.crash();
          break;
        case 2:
          if (base + 1 < exports.length) await node.trimTo(base + 1 + random.below(exports.length - base - 1));
          break;
        default:
          await node.take();
      }
      expect(await node.counted(), `seed ${seed}, step ${step}`).toEqual(node.scanned);
    }
  }
});

/** Removes the rows of the oldest window from the disk. */
async function loseRows(node: CountedNode): Promise<void> {
  node.machine.crash('process');
  const { disk } = node.machine.platform;
  await node.machine.tell(async () => {
    const store = await disk.openKeyValue('index');
    expect(await store.get(rollupsKey(0))).toBeDefined();
    await store.batch([{ type: 'del', key: rollupsKey(0) }], { sync: true });
    await store.close();
  });
  await node.start();
}

const rebuilt = (node: CountedNode): Promise<unknown> =>
  node.machine.scheduler.run({ afterEvent: () => !node.indexer.rebuilding });

describe('each of these bugs was put in once, and seen here (issue 35)', () => {
  test('open-window-forgotten: spans count before their window is on disk', async () => {
    const node = await started(1, 1);
    expect(node.indexer.searchableAbove(node.base)).toHaveLength(1);
    expect(await node.counted()).toEqual(node.scanned);
  });

  test('an answer covers the log up to one applied entry, whatever comes while it is made (Q2)', async () => {
    const node = await started(2, 2);
    const { scanned } = node;
    const windows = node.indexer.searchableAbove(node.base);
    for (let at = 0; at < 5; at += 1) await node.take();
    await flushed(node);
    expect(await node.countedIn(windows)).toEqual(scanned);
  });

  test('rows-not-in-batch: a window that is on disk has its rows there, whenever the power fails', async () => {
    for (let events = 0; events < 40; events += 2) {
      const node = await started(3, 8);
      void node.indexer.maybeFlush();
      await node.machine.events(events);
      await node.crash();
      expect(node.indexer.searchableAbove(node.base).every(({ hasAllRollups }) => hasAllRollups)).toBe(true);
      expect(await node.counted()).toEqual(node.scanned);
    }
  });

  test('rows-not-in-batch: missing rows are damage, which a rebuild heals, and never "no spans"', async () => {
    const node = await started(4, 12);
    await flushed(node);
    await loseRows(node);
    await expect(node.counted()).rejects.toMatchObject({ code: 'not-ready' });
    await rebuilt(node);
    expect(await node.counted()).toEqual(node.scanned);
  });

  test('expired-rows-kept: of the window in which the log begins, only the blocks that are left count', async () => {
    const node = await started(5, 12);
    await flushed(node);
    for (let base = 1; base < 12; base += 1) {
      await node.trimTo(base);
      expect(await node.counted(), `base ${base}`).toEqual(node.scanned);
    }
  });

  test('rebuilt-on-top: a rebuild begins with nothing, also in what was read before', async () => {
    const node = await started(6, 12);
    await flushed(node);
    // The last window is in memory.
    await node.take([randomExport(node.random, 1, few)]);
    for (const base of [3, 6]) {
      expect(await node.counted()).toEqual(node.scanned);
      // Windows are numbered from zero again, and begin with other entries.
      await node.trimTo(base);
      // The index seems to lack a trace, so it is made again while the node runs.
      expect(await node.machine.wait(node.indexer.verifyBlock(asIndex(12), [0 as Fingerprint]))).toBe(false);
      await rebuilt(node);
      await flushed(node);
      expect(await node.counted(), `base ${base}`).toEqual(node.scanned);
    }
  });

  test('joined-block-first-only: all blocks count, joined by the leader to one entry or by the index to a window', async () => {
    const node = await started(7, 0);
    for (let entry = 0; entry < 5; entry += 1)
      await node.take(
        [1, 2, 3].map(() => randomExport(node.random, 4, few)),
        { isJoined: true },
      );
    expect(await node.counted()).toEqual(node.scanned);
  });
});

describe('blocks of 0.3', () => {
  const old = { format: 1 } as const;

  /** Runs until there is nothing left to count in the background. */
  async function backfilled(node: CountedNode): Promise<void> {
    const { scheduler } = node.machine;
    for (let looks = 0; looks < 100; looks += 1) {
      if (node.indexer.searchableAbove(node.base).every(({ hasAllRollups }) => hasAllRollups)) return;
      void node.indexer.maybeFlush();
      await scheduler.run({ untilMs: scheduler.nowMs + 100, afterEvent: () => false });
    }
    throw new Error('the spans of some windows are never counted');
  }

  test('are counted in the background: in memory, and in the windows of an index that 0.3 wrote', async () => {
    const node = await started(8, 0);
    for (let at = 0; at < 10; at += 1) await node.take(undefined, old);
    const [first] = node.indexer.searchableAbove(node.base);
    expect([first?.hasAllRollups, await first?.rollups(unlimited)]).toEqual([false, null]);
    await flushed(node);
    await node.crash();
    for (let at = 0; at < 3; at += 1) await node.take(undefined, old);
    await backfilled(node);
    expect(await node.counted()).toEqual(node.scanned);
    await node.crash();
    await backfilled(node);
    expect(await node.counted()).toEqual(node.scanned);
  });
});

test('digests of rows are equal however windows are cut, and differ with the spans', async () => {
  const digests = new Set<string | null>();
  for (const windowBytes of [1, 3_000, 20_000, Infinity]) {
    const node = new CountedNode(9, { ...small, windowBytes });
    await node.start();
    for (let at = 0; at < 14; at += 1) await node.take();
    await flushed(node);
    await node.trimTo(3);
    digests.add((await node.machine.wait(node.indexer.digest(node.base, asIndex(11)))).rollupDigest);
  }
  expect([...digests]).toEqual([expect.stringMatching(/^1-[0-9a-f]{16}$/)]);
  const other = await started(10, 14);
  await other.trimTo(3);
  const { rollupDigest } = await other.machine.wait(other.indexer.digest(other.base, asIndex(11)));
  expect(digests).not.toContain(rollupDigest);
});

test('verify finds rows that are not those of the blocks', async () => {
  const node = await started(11, 10);
  await flushed(node);
  await node.machine.wait(node.indexer.close());
  const { platform } = node.machine;
  const findings = (spoil: (store: KeyValueStore) => Promise<void>): Promise<string[]> =>
    node.machine.tell(async () => {
      const keyValue = await platform.disk.openKeyValue('index');
      await spoil(keyValue);
      const found: string[] = [];
      const check = await IndexVerifier.open({
        keyValue,
        codec: platform.codec,
        onFinding: ({ where, what }) => found.push(`${where}: ${what}`),
      });
      const summarizer = new Summarizer();
      for (let index = asIndex(1); index <= node.log.last.index; index = asIndex(index + 1)) {
        const entry = await node.log.read(index);
        await check?.addEntry(
          index,
          entry,
          readIndexedBlock(entry, { codec: platform.codec, summarizer, alwaysSummarize: true }),
        );
      }
      await keyValue.close();
      return found;
    });
  expect(await findings(async () => undefined)).toEqual([]);
  const swapped = async (store: KeyValueStore): Promise<void> => {
    const other = openRecord(rollupsKey(1), (await store.get(rollupsKey(1))) ?? new Uint8Array(0), 'window 1');
    await store.batch([{ type: 'put', key: rollupsKey(0), value: sealRecord(rollupsKey(0), other) }], { sync: true });
  };
  expect(await findings(swapped)).toEqual([
    'window 0: its count of spans is not that of its blocks, so statistics are wrong',
  ]);
  const lost = (store: KeyValueStore): Promise<void> =>
    store.batch([{ type: 'del', key: rollupsKey(0) }], { sync: true });
  expect(await findings(lost)).toEqual(['window 0: its count of spans is missing']);
});
