/** Damages the pack files of one of three real nodes. It must repair them from its peers. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFailed, test } from 'vitest';
import { packStoreName } from '../../src/store/packs/pack-store.ts';
import { runCli } from '../cli/run-quorate.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { fetchPackingStatus, packLog } from '../support/node-packing.ts';
import { createSmallExport, OtlpWorkload } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { isReduced } from '../support/reduced-size.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { createFileDamager } from './corruption/rows.ts';

const exportCount = 80;
/** Covers the configuration and no-op entries, but not a block, which takes over 30 KB in this test. */
const controlEntryBytesMax = 1024;

/** Returns a cluster whose node n3 has packed its log and is stopped, and one trace of each export. */
async function prepareCluster() {
  const cluster = await startTestCluster();
  const workload = new OtlpWorkload({ seed: 7, batches: exportCount, spansPerBatch: 512, startMs: Date.now() });
  const random = new SeededRandom(1);
  const traces = Array.from({ length: exportCount }, () => createSmallExport(random, { spans: 2 }));
  for (const [index, { body }] of traces.entries())
    expect(await cluster.client('n3').export(Buffer.concat([workload.body(index), body]))).toMatchObject({
      outcome: 'ok',
    });
  const node = cluster.node('n3');
  const { packCount, entryBytes } = await packLog(node);
  expect(packCount).toBeGreaterThan(1);
  expect(await node.stop()).toBe('exit code 0');
  return { node, client: cluster.client('n3'), traces, packedEntryBytes: entryBytes };
}

const damages = [
  { damage: 'one bit in a table', inflict: createFileDamager(packStoreName, '.ldb', { method: 'flip' }) },
  {
    damage: 'a page of a table zeroed',
    inflict: createFileDamager(packStoreName, '.ldb', { method: 'zero', extent: 4096 }),
  },
  { damage: 'all packs lost', inflict: (data: string) => rmSync(join(data, packStoreName), { recursive: true }) },
];
const cases = isReduced ? damages.slice(0, 1) : damages;

test.each(cases)('$damage: the node repairs its entries and packs them again', async ({ inflict }) => {
  const { node, client, traces, packedEntryBytes } = await prepareCluster();
  inflict(node.data);
  expect(await runCli(['verify', '--data', node.data])).toMatchObject({ code: 1 });
  await node.start();
  for (const { traceId, spanIds } of traces) {
    const found = await eventually(traceId, () => client.fetchSpanIds(traceId).catch(() => undefined));
    expect(new Set(found)).toEqual(new Set(spanIds));
  }
  // Packing races with the repairs, so a pack can end at any entry. An isolated configuration or no-op entry is too
  // small to be packed. `pendingBytes` alone is not enough: it stays 0 until the packer's next poll.
  const minEntryBytes = packedEntryBytes - controlEntryBytesMax;
  let status = await fetchPackingStatus(node);
  onTestFailed(() => console.error('last packing status:', status, { minEntryBytes }));
  await eventually('the repaired entries to be packed', async () => {
    status = await fetchPackingStatus(node);
    expect(status.error).toBeNull();
    return status.entryBytes >= minEntryBytes && status.pendingBytes === 0;
  });
  expect(await node.stop()).toBe('exit code 0');
  expect(await runCli(['verify', '--data', node.data])).toMatchObject({ code: 0 });
});
