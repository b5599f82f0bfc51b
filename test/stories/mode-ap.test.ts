/** Mode AP with real processes: one survivor of three serves alone, and what it took is never lost. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { clusterForTest } from '../support/for-test.ts';
import { smallExport } from '../support/otlp-workload.ts';
import { eventually, type QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const quorate = join(import.meta.dirname, '../../bin/quorate');
const run = async (...args: string[]): Promise<string> => (await promisify(execFile)(quorate, args)).stdout;

test('two of three are killed: the third takes writes and answers reads, also after its own kill; then all have all', async () => {
  const cluster = await clusterForTest({ extendDeadlines: true, settings: { QUORATE_MODE: 'ap' } });
  const [n1, n2, n3] = cluster.clients as [QuorateClient, QuorateClient, QuorateClient];
  const random = new SeededRandom(15);
  const exports = Array.from({ length: 4 }, () => smallExport(random, { spans: 2 }));
  const [together, alone, again, last] = exports as [
    (typeof exports)[0],
    (typeof exports)[0],
    (typeof exports)[0],
    (typeof exports)[0],
  ];
  expect(await n3.export(together.body)).toMatchObject({ outcome: 'ok', mode: 'ap' });
  await eventually('a copy on n1', async () => (await n1.spanIds(together.traceId, 'stale')).length === 2);

  for (const { id } of [n1, n2]) await cluster.node(id).kill('SIGKILL');
  expect(await n3.export(alone.body)).toMatchObject({ outcome: 'ok', mode: 'ap' });
  await cluster.node('n3').kill('SIGKILL');
  await cluster.node('n3').start();
  expect(await n3.export(again.body)).toMatchObject({ outcome: 'ok', mode: 'ap' });
  for (const { traceId, spanIds } of [together, alone, again])
    expect(new Set(await n3.spanIds(traceId, 'stale'))).toEqual(new Set(spanIds));

  // Its disk does not come back either, but what it took does.
  await cluster.node('n3').kill('SIGKILL');
  const { data } = cluster.node('n3');
  expect(await run('verify', '--data', data)).toMatch(/^[23] blocks of spans may be on this disk alone/m);
  for (const { id } of [n1, n2]) await cluster.node(id).start();
  expect(await run('export', '--data', data, '--url', n1.url)).toMatch(/^[46] spans of [23] blocks were sent to /);

  expect(await run('cluster', 'mode', 'cp', '--url', n2.url)).toMatch(
    /^The cluster is in mode cp now: .*\n.*n3 cannot be reached/,
  );
  expect(await n2.export(last.body)).toMatchObject({ outcome: 'ok', mode: 'cp' });
  for (const { traceId, spanIds } of exports) expect(new Set(await n2.spanIds(traceId))).toEqual(new Set(spanIds));

  // It comes back after all: sent twice, shown once.
  await cluster.node('n3').start();
  for (const client of cluster.clients)
    for (const { traceId, spanIds } of exports)
      expect((await client.spanIds(traceId)).toSorted()).toEqual([...spanIds].toSorted());
});
