/** Lookups in old windows, whose filters are not in memory (rule F2): always the blocks that a scan of all exports finds. */
import { expect, test } from 'vitest';
import { tracesToJson } from '../../../src/otlp/json/json-encode.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { signaturesKey } from '../../../src/store/index/index-records.ts';
import { isDeep } from '../../support/depth.ts';
import { naiveSpans } from '../../query/naive-search.ts';
import { CountedNode } from './counted-node.ts';

/** Each entry is a window, and no filter may stay in memory. */
const small = { windowBytes: 1, flushWindows: 1, flushEntries: 1_000, expiredWindows: 0, maxFilterBytes: 0 };
const windowsTogether = 64;

/** By id: the entries that have spans of the trace, by a full scan. */
function scanned({ exports, base }: CountedNode): Map<string, number[]> {
  const found = new Map<string, number[]>();
  for (const [at, requests] of exports.entries()) {
    const ids = new Set(requests.flatMap((request) => naiveSpans(tracesToJson(request)).map(({ traceId }) => traceId)));
    for (const id of ids) if (at >= base) found.set(id, [...(found.get(id) ?? []), at + 1]);
  }
  return found;
}

const fingerprint = (id: string): ReturnType<typeof computeFingerprint> => computeFingerprint(Buffer.from(id, 'hex'));

async function expectFound(node: CountedNode, when: string): Promise<void> {
  const { indexer, machine } = node;
  for (const [id, blocks] of scanned(node)) {
    const found = await machine.wait(indexer.lookup(fingerprint(id)));
    expect(
      found.filter((index) => index > node.base),
      `${when}, trace ${id}`,
    ).toEqual(expect.arrayContaining(blocks));
  }
  const first = Map.groupBy(scanned(node), ([, blocks]) => blocks[0] ?? 0);
  for (const [block, traces] of first)
    expect(
      await machine.wait(
        indexer.verifyBlock(
          asIndex(block),
          traces.map(([id]) => fingerprint(id)),
        ),
      ),
    ).toBe(true);
}

/** The last windows of those whose marks stand together, as they are on the disk. */
async function markedWindows({ machine }: CountedNode): Promise<number[]> {
  const found: number[] = [];
  await machine.tell(async () => {
    const store = await machine.platform.disk.openKeyValue('index');
    for (let last = windowsTogether - 1; last < 4 * windowsTogether; last += windowsTogether)
      if ((await store.get(signaturesKey(last, 0))) !== undefined) found.push(last);
    await store.close();
  });
  return found;
}

async function rested(node: CountedNode): Promise<void> {
  const { scheduler } = node.machine;
  for (let looks = 0; looks < 4; looks += 1) {
    void node.indexer.maybeFlush();
    await scheduler.run({ untilMs: scheduler.nowMs + 1_000, afterEvent: () => false });
  }
}

test('after restarts, trims and further spans', async () => {
  for (let seed = 1; seed <= (isDeep ? 20 : 1); seed += 1) {
    const node = new CountedNode(seed, small);
    await node.start();
    for (let at = 0; at < 2 * windowsTogether + 10; at += 1) await node.take();
    await rested(node);
    await expectFound(node, `seed ${seed}`);
    // A trace that is nowhere is hardly ever looked for in a block.
    const ids = Array.from({ length: 20 }, (_, at) => at.toString(16).padStart(32, 'f'));
    const none = await node.machine.wait(Promise.all(ids.map((id) => node.indexer.lookup(fingerprint(id)))));
    expect(none.flat().length).toBeLessThan(5);
    node.machine.crash('process');
    expect(await markedWindows(node)).toEqual([windowsTogether - 1, 2 * windowsTogether - 1]);
    await node.start();
    await expectFound(node, `seed ${seed}, after a restart`);
    await node.trimTo(10 + node.random.below(windowsTogether));
    for (let at = 0; at < 5; at += 1) await node.take();
    await rested(node);
    await expectFound(node, `seed ${seed}, after a trim`);
  }
});
