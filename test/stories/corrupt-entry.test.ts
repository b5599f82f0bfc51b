/**
 * After a bit flips in its log, a node detects the corruption, fetches the entry from a peer, and matches the other
 * nodes again.
 */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { startTestCluster } from '../support/fixtures.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { corruptionRows } from '../system/corruption/rows.ts';

const quorate = join(import.meta.dirname, '../../bin/quorate');

test('repairs a corrupt entry from another node', async () => {
  const cluster = await startTestCluster();
  const random = new SeededRandom(5);
  // One flipped bit makes LevelDB discard a 32 KiB block. The log must span many blocks, so that its tail survives.
  const written = Array.from({ length: 40 }, () => createSmallExport(random, { spans: 1, noiseBytes: 10_000 }));
  for (const { body } of written) expect(await cluster.client('n1').export(body)).toMatchObject({ outcome: 'ok' });

  const victim = cluster.node('n3');
  await victim.stop();
  const bitFlip = corruptionRows.find(({ damage }) => damage === 'one bit in the write-ahead log');
  if (bitFlip === undefined) throw new Error('the corruption table has no such row');
  bitFlip.inflict(victim.data, { traceIds: [], olderCopy: '', otherNode: '' });
  await victim.start({ ready: false });
  for (const message of bitFlip.messages) await victim.waitForLine(message);
  await victim.waitUntilReady();

  for (const { traceId, spanIds } of written) expect(await cluster.client('n3').fetchSpanIds(traceId)).toEqual(spanIds);
  expect(execFileSync(quorate, ['verify', '--url', victim.http], { encoding: 'utf8' })).toMatch(
    /^Checked 3 nodes at entry \d+: no differences\./,
  );
});
