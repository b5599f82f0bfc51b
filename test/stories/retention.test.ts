/** Retention gives space back on every disk while clients write, and keeps what is newest. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { clusterForTest } from '../support/for-test.ts';
import { smallExport, type SmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const MB = 1_000_000;
/** Of one export that does not compress. */
const exportBytes = 4 * 0.7 * MB;

/** What the files of a store take. A file that goes while it is counted takes nothing. */
function spaceOf(directory: string): number {
  return readdirSync(directory)
    .map((file) => statSync(join(directory, file), { throwIfNoEntry: false })?.blocks ?? 0)
    .reduce((sum, blocks) => sum + blocks * 512, 0);
}

test('what has expired gives its space back on every node; what is newest stays', async () => {
  const cluster = await clusterForTest({ extendDeadlines: true, settings: { QUORATE_RETENTION_BYTES: '4MB' } });
  const random = new SeededRandom(6);
  const write = async (noiseBytes: number): Promise<SmallExport> => {
    const made = smallExport(random, { spans: 4, noiseBytes });
    await eventually('an ack', async () => (await random.pick(cluster.clients).export(made.body)).outcome === 'ok');
    return made;
  };
  const first = await write(exportBytes / 4);
  for (let written = exportBytes; written < 64 * MB; written += exportBytes) await write(exportBytes / 4);
  // LevelDB keeps up to 16 MiB of its newest writes beside what is retained.
  await eventually('space on every disk', async () => {
    await write(1_000);
    return cluster.nodes.every(({ data }) => spaceOf(join(data, 'log')) < 32 * MB);
  });
  const last = await write(1_000);
  for (const client of cluster.clients) {
    expect((await client.spanIds(last.traceId)).toSorted()).toEqual(last.spanIds.toSorted());
    expect((await client.lookUp(first.traceId)).spanIds).toEqual([]);
  }
});
