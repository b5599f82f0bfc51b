/** The packs of an earlier release gain their run index in the background, and queries return the same results. */
import { expect, onTestFinished, test } from 'vitest';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import type { GroupsResponse } from '../../src/common/api-types.ts';
import { minuteMs } from '../../src/common/units.ts';
import { runCli } from '../cli/run-quorate.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { fetchMetric } from '../support/metrics.ts';
import { packLog, waitUntilIndexed } from '../support/node-packing.ts';
import { OtlpWorkload } from '../support/otlp-workload.ts';
import { eventually, type SearchPage } from '../support/quorate-client.ts';
import { unpackRelease } from '../support/release.ts';

const exportCount = 32;
const resultCount = 20;

test('indexes the packs of 5dcdaf9c, even with packing off', async () => {
  const { program, remove } = unpackRelease('5dcdaf9c');
  onTestFinished(remove);
  // The scrub would read packs too.
  const cluster = await startTestCluster({ nodes: 1, program, settings: { QUORATE_SCRUB_BYTES_PER_SECOND: '0' } });
  const [node, client] = [cluster.node('n1'), cluster.client('n1')];
  const minuteStartMs = minuteMs * Math.floor(Date.now() / minuteMs - 1);
  const workload = new OtlpWorkload({
    seed: 9,
    batches: exportCount,
    spansPerBatch: 512,
    startMs: minuteStartMs - 400,
  });
  for (let index = 0; index < exportCount; index += 1)
    expect(await client.export(workload.body(index))).toMatchObject({ outcome: 'ok' });
  expect((await packLog(node)).packCount).toBeGreaterThan(1);

  const get = async (path: string): Promise<string> => {
    const response = await fetch(
      `${client.url}/api/v1/${path}&from=${minuteStartMs - minuteMs}&to=${minuteStartMs + minuteMs}`,
    );
    expect(response.status).toBe(200);
    return response.text();
  };
  // On a busy machine, a page can run out of time before it is full.
  const search = async (query: string): Promise<string[]> => {
    const traceIds: string[] = [];
    for (let after = ''; traceIds.length < resultCount;) {
      const { traces, next } = JSON.parse(await get(`traces?q=${encodeURIComponent(query)}${after}`)) as SearchPage;
      traceIds.push(...traces.map(({ traceId }) => traceId));
      if (next === null) break;
      after = `&after=${next}`;
    }
    return traceIds.slice(0, resultCount);
  };
  const readResults = async () => {
    const { groups } = JSON.parse(await get('groups?by=http.method')) as GroupsResponse;
    return [
      groups.map(({ value, calls, errors }) => ({ value, calls, errors })),
      ...(await Promise.all(['http.status>=500', 'http.status=200', '*=POST'].map(search))),
    ];
  };
  const before = await readResults();
  expect(before.map(({ length }) => length)).not.toContain(0);
  expect(await node.stop()).toBe('exit code 0');

  node.program = currentProgramPath;
  node.environment = { ...node.environment, QUORATE_PACK_AFTER: 'off' };
  await node.start();
  // The packs fill no run, so they are indexed once the node is idle.
  await eventually('a run index', async () => (await fetchMetric(node.http, 'quorate_run_index_bytes')) > 0);
  await waitUntilIndexed(node);
  expect(await readResults()).toEqual(before);
  const packReads = await fetchMetric(node.http, 'quorate_pack_reads_total');
  for (const query of ['*=nobody', 'db.rows>1000000000']) expect(await search(query)).toEqual([]);
  expect(await fetchMetric(node.http, 'quorate_pack_reads_total')).toBe(packReads);
  expect(await node.stop()).toBe('exit code 0');
  expect(await runCli(['verify', '--data', node.data])).toMatchObject({ code: 0 });
});
