/** A bit flips in the log of a node: it notices, fetches the entry from another node, and holds the same as the others again. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { clusterForTest } from '../support/for-test.ts';
import { smallExport } from '../support/otlp-workload.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { corruptionRows } from '../system/corruption/rows.ts';

const quorate = join(import.meta.dirname, '../../bin/quorate');

test('a damaged entry is repaired from another node', async () => {
  const cluster = await clusterForTest({ extendDeadlines: true });
  const random = new SeededRandom(5);
  // LevelDB gives up a block of 32 KiB for one bit: there have to be many, or the end of the log is lost with it.
  const written = Array.from({ length: 40 }, () => smallExport(random, { spans: 1, noiseBytes: 10_000 }));
  for (const { body } of written) expect(await cluster.client('n1').export(body)).toMatchObject({ outcome: 'ok' });

  const damaged = cluster.node('n3');
  await damaged.stop();
  const bitInLog = corruptionRows.find(({ damage }) => damage === 'one bit in the write-ahead log');
  if (bitInLog === undefined) throw new Error('the corruption table has no such row');
  bitInLog.inflict(damaged.data, { itself: '', other: '' });
  await damaged.start({ ready: false });
  for (const message of bitInLog.says) await damaged.waitForLine(message);
  await damaged.waitUntilReady();

  for (const { traceId, spanIds } of written) expect(await cluster.client('n3').spanIds(traceId)).toEqual(spanIds);
  expect(execFileSync(quorate, ['verify', '--url', damaged.http], { encoding: 'utf8' })).toMatch(
    /^3 nodes at entry \d+: equal\./,
  );
});
