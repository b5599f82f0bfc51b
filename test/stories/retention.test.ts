/** Retention reclaims space on every disk during writes, and keeps the newest spans. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { startTestCluster } from '../support/fixtures.ts';
import { createSmallExport, type SmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const MB = 1_000_000;
/** The size of one incompressible export. */
const exportBytes = 4 * 0.7 * MB;

/** Returns the allocated size of a store's files. Files deleted during the scan count as zero. */
function measureAllocatedBytes(directory: string): number {
  return readdirSync(directory)
    .map((file) => statSync(join(directory, file), { throwIfNoEntry: false })?.blocks ?? 0)
    .reduce((sum, blocks) => sum + blocks * 512, 0);
}

test('every node reclaims the space of expired spans and keeps the newest', async () => {
  const cluster = await startTestCluster({ settings: { QUORATE_RETENTION_BYTES: '4MB' } });
  const random = new SeededRandom(6);
  const write = async (noiseBytes: number): Promise<SmallExport> => {
    const request = createSmallExport(random, { spans: 4, noiseBytes });
    await eventually('an ack', async () => (await random.pick(cluster.clients).export(request.body)).outcome === 'ok');
    return request;
  };
  const first = await write(exportBytes / 4);
  for (let written = exportBytes; written < 64 * MB; written += exportBytes) await write(exportBytes / 4);
  // LevelDB keeps up to 16 MiB of recent writes in addition to the retained data.
  await eventually('space on every disk', async () => {
    await write(1_000);
    return cluster.nodes.every(({ data }) => measureAllocatedBytes(join(data, 'log')) < 32 * MB);
  });
  const last = await write(1_000);
  for (const client of cluster.clients) {
    expect((await client.fetchSpanIds(last.traceId)).toSorted()).toEqual(last.spanIds.toSorted());
    expect((await client.lookUp(first.traceId)).spanIds).toEqual([]);
  }
});
