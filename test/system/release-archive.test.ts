/** The archive files and legal holds of an earlier release remain readable and unchanged after an upgrade. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import type { ArchiveFileList } from '../../src/archive/file-list.ts';
import { supportedFormatLevels } from '../../src/raft/format-level.ts';
import { runCli } from '../cli/run-quorate.ts';
import { waitUntilArchived } from '../support/archived-node.ts';
import { startTestCluster, createTestDirectory } from '../support/fixtures.ts';
import { getJson } from '../support/json-spans.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { type Release, unpackRelease } from '../support/release.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { trimLog } from '../support/trim-log.ts';

test.each<Release>(['0.5.0', '0.7.0', '0.9.0', '0.10.0', '1.0.0-rc.1', '5dcdaf9c', '1.0.0', '1.1.0', '1.2.0'])(
  'an archive written by %s keeps its traces and holds after the upgrade',
  async (release) => {
    const { program, remove } = unpackRelease(release);
    onTestFinished(remove);
    const location = join(createTestDirectory('release-archive'), 'archive');
    const settings = { QUORATE_ARCHIVE: location, QUORATE_ARCHIVE_EVERY: '1s' };
    const cluster = await startTestCluster({ nodes: 1, program, settings });
    const [node, client] = [cluster.node('n1'), cluster.client('n1')];
    const random = new SeededRandom(50);
    const store = async (): Promise<string> => {
      const { traceId, body } = createSmallExport(random, { spans: 2 });
      await eventually('an ack', async () => (await client.export(body)).outcome === 'ok');
      return traceId;
    };
    const fetchArchiveStatus = async (): Promise<{ readonly spans: number; readonly archivedTo: number }> =>
      (
        (await (await fetch(`${client.url}/api/v1/cluster`)).json()) as {
          archive: { spans: number; archivedTo: number };
        }
      ).archive;
    const computeChecksums = (): Readonly<Record<string, string>> =>
      Object.fromEntries(
        globSync('{spans,filters}/**/*.{parquet,filter}', { cwd: location }).map((name) => [
          name,
          createHash('sha256')
            .update(readFileSync(join(location, name)))
            .digest('hex'),
        ]),
      );

    const oldTraceId = await store();
    await eventually('an archived trace', async () => (await fetchArchiveStatus()).spans >= 2);
    await promisify(execFile)(program, ['trace', 'hold', oldTraceId, '--ticket', 'case 12', '--url', client.url]);
    const { archivedTo } = await fetchArchiveStatus();
    await store();
    expect(await node.stop()).toBe('exit code 0');
    await trimLog(node.data, archivedTo);
    const before = computeChecksums();
    expect(Object.keys(before).length).toBeGreaterThan(1);

    node.program = currentProgramPath;
    await node.start();
    expect(await runCli(['trace', 'get', oldTraceId, '--url', client.url])).toMatchObject({ code: 0, stderr: '' });
    expect((await runCli(['trace', 'holds', '--url', client.url])).stdout).toContain('case 12');
    await store();
    await eventually('more files', async () => (await fetchArchiveStatus()).spans >= 4);
    expect(computeChecksums()).toMatchObject(before);
  },
  240_000,
);

test('checkpoints and proofs of 1.0.0 verify after a purge that copies its row groups', async () => {
  const { program, remove } = unpackRelease('1.0.0');
  onTestFinished(remove);
  const directory = createTestDirectory('release-proofs');
  const settings = {
    QUORATE_ARCHIVE: join(directory, 'archive'),
    QUORATE_ARCHIVE_EVERY: '1s',
    QUORATE_ARCHIVE_PROOFS: 'true',
  };
  const cluster = await startTestCluster({ nodes: 1, program, settings });
  const [node, client] = [cluster.node('n1'), cluster.client('n1')];
  const random = new SeededRandom(51);
  // One export is in one file, and this one fills more than a row group.
  const traces = Array.from({ length: 52 }, () => createSmallExport(random, { spans: 1_000 }));
  await eventually(
    'an ack',
    async () => (await client.export(Buffer.concat(traces.map(({ body }) => body)))).outcome === 'ok',
  );
  const archivedTo = await waitUntilArchived(client, 52_000);
  const traceIds = traces.map(({ traceId }) => traceId);
  const [deletedId = '', keptId = ''] = [traceIds[0], traceIds.at(-1)];
  const save = (name: string, { stdout }: { readonly stdout: string }): string => {
    writeFileSync(join(directory, name), stdout);
    return join(directory, name);
  };
  const runRelease = (...args: string[]) => promisify(execFile)(program, [...args, '--url', client.url]);
  const checkpoint = save('checkpoint', await runRelease('checkpoint'));
  const oldProof = save('old.proof', await runRelease('trace', 'prove', keptId));
  expect(await node.stop()).toBe('exit code 0');
  await trimLog(node.data, archivedTo);

  node.program = currentProgramPath;
  await node.start();
  const run = (...args: string[]) => runCli([...args, '--url', client.url]);
  const level = `"formatLevel":${supportedFormatLevels.newest}`;
  await eventually('the new level', async () =>
    (await (await fetch(`${client.url}/api/v1/cluster`)).text()).includes(level),
  );
  expect(await run('trace', 'delete', deletedId)).toMatchObject({ code: 0 });
  const listUrl = `${client.url}/api/v1/cluster/archive/files`;
  await eventually('the purge', async () => (await getJson<ArchiveFileList>(listUrl)).unpurgedFiles === 0);
  const count = await run('trace', 'aggregate', '--archive', '--from', '2000-01-01', '--format', 'csv');
  expect([count.stdout, count.stderr]).toEqual([expect.stringMatching(/^51000\r?$/m), expect.any(String)]);
  const newProofs = [];
  for (const traceId of [traceIds[1] ?? '', keptId])
    newProofs.push(save(traceId, await run('trace', 'prove', traceId)));
  for (const proof of [oldProof, ...newProofs])
    expect(await runCli(['proof', 'verify', proof, '--checkpoint', checkpoint])).toMatchObject({ code: 0 });
  expect(await run('verify')).toMatchObject({ code: 0 });
}, 300_000);
