/**
 * The Bloom filters of old windows are not in memory, so lookups use trace signatures, which are stored for each group
 * of 64 windows. They must find every block that a full scan finds (rule F2 in docs/protocol.md).
 */
import { expect, test } from 'vitest';
import { reindexDirectory } from '../../../src/recovery/reindex-directory.ts';
import { tracesToJson } from '../../../src/otlp/json/json-encode.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { signaturesKey } from '../../../src/store/index/index-records.ts';
import { HardStateFile, hardStateSlots } from '../../../src/store/log/hard-state.ts';
import { isDeep } from '../../support/depth.ts';
import { parseNaiveSpans } from '../../query/naive-search.ts';
import { IndexedNode } from './indexed-node.ts';

/** One entry per window, and no filters in memory. */
const uncachedWindows = { windowBytes: 1, flushWindows: 1, flushEntries: 1_000, expiredWindows: 0, maxFilterBytes: 0 };
const windowsPerGroup = 64;

/** Returns the entries that contain each trace ID, found by a full scan. */
function scanEntriesByTrace({ exports, base }: IndexedNode): Map<string, number[]> {
  const entriesByTrace = new Map<string, number[]>();
  for (const [i, requests] of exports.entries()) {
    const ids = new Set(
      requests.flatMap((request) => parseNaiveSpans(tracesToJson(request)).map(({ traceId }) => traceId)),
    );
    for (const id of ids) if (i >= base) entriesByTrace.set(id, [...(entriesByTrace.get(id) ?? []), i + 1]);
  }
  return entriesByTrace;
}

const fingerprintHexId = (id: string): ReturnType<typeof computeFingerprint> =>
  computeFingerprint(Buffer.from(id, 'hex'));

async function expectAllTracesFound(node: IndexedNode, label: string): Promise<void> {
  const { indexer, machine } = node;
  for (const [id, blocks] of scanEntriesByTrace(node)) {
    const actual = await machine.wait(indexer.lookup(fingerprintHexId(id)));
    expect(
      actual.filter((index) => index > node.base),
      `${label}, trace ${id}`,
    ).toEqual(expect.arrayContaining(blocks));
  }
  const tracesByFirstBlock = Map.groupBy(scanEntriesByTrace(node), ([, blocks]) => blocks[0] ?? 0);
  for (const [block, traces] of tracesByFirstBlock)
    expect(
      await machine.wait(
        indexer.verifyBlock(
          asIndex(block),
          traces.map(([id]) => fingerprintHexId(id)),
        ),
      ),
    ).toBe(true);
}

/** Returns the last window of each group whose signatures are on disk. */
async function listSignatureGroups({ machine }: IndexedNode): Promise<number[]> {
  const lastWindows: number[] = [];
  await machine.run(async () => {
    const store = await machine.platform.disk.openKeyValue('index');
    for (let last = windowsPerGroup - 1; last < 4 * windowsPerGroup; last += windowsPerGroup)
      if ((await store.get(signaturesKey(last, 0))) !== undefined) lastWindows.push(last);
    await store.close();
  });
  return lastWindows;
}

test('finds every trace after restarts, trims and further writes', async () => {
  for (let seed = 1; seed <= (isDeep ? 20 : 1); seed += 1) {
    const node = new IndexedNode(seed, uncachedWindows);
    await node.start();
    for (let i = 0; i < 2 * windowsPerGroup + 10; i += 1) await node.append();
    await node.runBackgroundWork();
    await expectAllTracesFound(node, `seed ${seed}`);
    // Lookups of absent traces rarely return a block.
    const ids = Array.from({ length: 20 }, (_, i) => i.toString(16).padStart(32, 'f'));
    const falsePositives = await node.machine.wait(
      Promise.all(ids.map((id) => node.indexer.lookup(fingerprintHexId(id)))),
    );
    expect(falsePositives.flat().length).toBeLessThan(5);
    node.machine.crash('process');
    expect(await listSignatureGroups(node)).toEqual([windowsPerGroup - 1, 2 * windowsPerGroup - 1]);
    await node.start();
    await expectAllTracesFound(node, `seed ${seed}, after a restart`);
    await node.trimTo(10 + node.random.below(windowsPerGroup));
    for (let i = 0; i < 5; i += 1) await node.append();
    await node.runBackgroundWork();
    await expectAllTracesFound(node, `seed ${seed}, after a trim`);
  }
});

async function startWithOneGroup(): Promise<IndexedNode> {
  const node = new IndexedNode(1, uncachedWindows);
  await node.start();
  for (let i = 0; i < windowsPerGroup + 2; i += 1) await node.append();
  return node;
}

const hasSignatures = ({ machine }: IndexedNode): boolean =>
  machine.disk.peek('index', signaturesKey(windowsPerGroup - 1, 0)) !== undefined;

test('a rebuild writes signatures before it ends, so that its Bloom filters do not accumulate', async () => {
  const node = await startWithOneGroup();
  const { indexer, machine } = node;
  // The index lacks this trace, which starts a rebuild.
  expect(await machine.wait(indexer.verifyBlock(asIndex(1), [fingerprintHexId('f'.repeat(32))]))).toBe(false);
  await machine.scheduler.run({ afterEvent: () => !indexer.isRebuilding });
  expect(hasSignatures(node)).toBe(true);
  await expectAllTracesFound(node, 'after the rebuild');
});

test('an offline rebuild writes signatures, which the next start uses', async () => {
  const node = await startWithOneGroup();
  const { last } = node.log;
  await node.machine.run(async ({ platform }) => {
    const file = await HardStateFile.open(await platform.disk.openSlotFile('hard-state', hardStateSlots));
    // `promised` is the durable tail, and `own` is the end of the local log.
    await file.write({
      ...{ clusterId: 'c1', incarnation: 'i1', term: last.term, vote: null, promised: last, commit: last.index },
      ...{ modeEpoch: 0, own: null, configuration: null, formatLevel: 3, formatLevelWritten: 3 },
    });
  });
  node.machine.crash('process');
  await node.machine.run(({ platform }) =>
    reindexDirectory({ platform, shouldStop: () => false, indexOptions: uncachedWindows }),
  );
  await node.start();
  expect(hasSignatures(node)).toBe(true);
  await expectAllTracesFound(node, 'after the restart');
});
