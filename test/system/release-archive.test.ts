/** The archive files and legal holds of an earlier release remain readable and unchanged after an upgrade. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { currentProgramPath } from '../../cluster/local-process.ts';
import { runCli } from '../cli/run-quorate.ts';
import { startTestCluster, createTestDirectory } from '../support/fixtures.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { type Release, unpackRelease } from '../support/release.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { trimLog } from '../support/trim-log.ts';

test.each<Release>(['0.5.0', '0.7.0', '0.9.0', '0.10.0', '1.0.0-rc.1', '5dcdaf9c', '1.0.0'])(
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
