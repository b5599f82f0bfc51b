/** The rules of a running node change their meaning when the cluster reaches format level 17. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import type { ArchiveStatus } from '../../../src/archive/archive-status.ts';
import type { AlertTestResponse } from '../../../src/common/alert-types.ts';
import { hourMs } from '../../../src/common/units.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { postJson } from '../deletion/deletion-client.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('rule-levels', afterAll);

test('failed=true tests only the attribute at level 16, and an archive rule that keeps less then stays in force', async () => {
  const rulesFile = join(directory, 'keep.yaml');
  const archiveRules = [
    { name: 'more', query: 'failed=true', keep: '400d' },
    { name: 'less', query: '-failed=true', keep: '400d' },
  ];
  writeFileSync(rulesFile, JSON.stringify({ rules: archiveRules }));
  const keep = [{ service: '*', days: 8 }];
  const archive = { location: join(directory, 'archive'), rulesFile, everyMs: hourMs, keep, duckdb: null };
  let node = await TestNode.start({ archive, maxFormatLevel: 16 });
  onTestFinished(() => node.stop());
  const startMs = Date.now() - 2 * hourMs;
  const startNs = toNs(startMs);
  await sendSpans(node.url, [{ trace: 'a', id: 'a', startNs, endNs: startNs + 1n, fields: { status: { code: 2 } } }]);
  const backtest = async (): Promise<AlertTestResponse['rules']> => {
    const rules = JSON.stringify({ rules: [{ alert: 'Failure', query: 'failed=true' }] });
    const response = await postJson(node, `/api/v1/alerts/test?from=${startMs - 1}&to=${startMs + hourMs}`, { rules });
    return ((await response.json()) as AlertTestResponse).rules;
  };
  const listArchiveQueries = async (): Promise<string[] | undefined> => {
    const status = await getJson<{ archive: ArchiveStatus | null }>(`${node.url}/api/v1/cluster`);
    return status.archive?.queryRules?.map(({ query }) => query).toSorted();
  };
  const levelWarning = expect.stringContaining('format level 17') as unknown;
  expect(await backtest()).toMatchObject([{ fired: 0, warnings: expect.arrayContaining([levelWarning]) as unknown }]);
  await expect.poll(listArchiveQueries).toEqual(['"failed"=true', '-"failed"=true']);
  // The rules are in force before they are recorded.
  await expect
    .poll(() => getJson(`${node.url}/api/v1/cluster`))
    .toMatchObject({
      retentionPolicy: { settings: expect.arrayContaining([{ name: 'archive-rules', version: 1 }]) as unknown },
    });

  await node.stopAndKeepData();
  node = await TestNode.start({ archive }, node.dataDir);
  const fallback = '"failed"=true or -failed=* error';
  await expect.poll(listArchiveQueries).toEqual([fallback, '-"failed"=true', `-(${fallback})`]);
  const [result] = await backtest();
  expect(result?.fired).toBe(1);
  expect(result?.warnings).not.toContainEqual(levelWarning);
});
