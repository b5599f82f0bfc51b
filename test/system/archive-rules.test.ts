/** With `--archive-rules`, each acknowledged trace is archived once, under its period, while leaders are killed. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { ArchiveFileList } from '../../src/archive/file-list.ts';
import { readStoredSpans } from '../../src/archive/process/parquet/stored-spans.ts';
import { startTestCluster, createTestDirectory } from '../support/fixtures.ts';
import { getJson, postSpans, toNs } from '../support/json-spans.ts';
import { eventually } from '../support/quorate-client.ts';

test('every leader applies the rules, including one that lacks the file', async () => {
  const directory = createTestDirectory('archive-rules');
  const [location, rulesFile] = [join(directory, 'archive'), join(directory, 'keep.yaml')];
  writeFileSync(rulesFile, "rules: [{ name: payments, query: 'payment.id=*', keep: 2557d }]");
  const settings = { QUORATE_ARCHIVE: location, QUORATE_ARCHIVE_EVERY: '2s', QUORATE_ARCHIVE_KEEP: '*=8d' };
  const cluster = await startTestCluster({ settings: { ...settings, QUORATE_ARCHIVE_RULES: rulesFile } });
  const expected: string[] = [];
  for (let round = 0; round < 3; round += 1) {
    const { id } = await cluster.leader();
    for (let number = 0; number < 20; number += 1) {
      const [isPayment, startNs] = [number % 4 === 0, toNs(Date.now())];
      const span = { trace: `${round}-${number}`, id: `span-${round}-${number};`, startNs, endNs: startNs };
      const response = await postSpans(cluster.client(id).url, [
        { ...span, values: isPayment ? { 'payment.id': 'p' } : {} },
      ]);
      if (response.ok) expected.push(`${span.id} ${isPayment ? 2_557 : 8}`);
    }
    await cluster.node(id).kill('SIGKILL');
    await cluster.leader(cluster.clientsExcept(id));
    // From now on, the nodes restart without the rules.
    writeFileSync(rulesFile, 'rules: []');
    await cluster.node(id).start();
  }
  expect(expected.length).toBeGreaterThan(40);
  const readArchive = async (): Promise<string[]> => {
    const { files } = await getJson<ArchiveFileList>(`${cluster.client('n1').url}/api/v1/cluster/archive/files`);
    const rows: string[] = [];
    for (const { key } of files)
      for await (const batch of readStoredSpans(new Blob([readFileSync(join(location, key))]), { has: () => false }))
        for (const { raw } of batch)
          rows.push(`${/span-[\d-]+;/.exec(Buffer.from(raw).toString('latin1'))?.[0]} ${/keep=(\d+)/.exec(key)?.[1]}`);
    return rows.filter((row) => expected.some((other) => other.split(' ')[0] === row.split(' ')[0]));
  };
  // With retention rules, a range is due a minute after its end.
  await eventually('the archive', async () => (await readArchive()).length >= expected.length, { timeoutMs: 200_000 });
  expect((await readArchive()).toSorted()).toEqual(expected.toSorted());
}, 300_000);
