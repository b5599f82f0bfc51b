/** What an earlier release archived and held stays found, held and unchanged after an upgrade. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { thisVersion } from '../../cluster/local-process.ts';
import { run } from '../cli/run-quorate.ts';
import { clusterForTest, directoryForTest } from '../support/for-test.ts';
import { smallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { type Release, unpackRelease } from '../support/release.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { trimLog } from '../support/trim-log.ts';

test.each<Release>(['0.5.0', '0.7.0'])(
  'an archive of %s keeps its traces and holds after the upgrade',
  async (release) => {
    const { program, remove } = unpackRelease(release);
    onTestFinished(remove);
    const place = join(directoryForTest('release-archive'), 'archive');
    const settings = { QUORATE_ARCHIVE: place, QUORATE_ARCHIVE_EVERY: '1s' };
    const cluster = await clusterForTest({ nodes: 1, program, settings });
    const [node, client] = [cluster.node('n1'), cluster.client('n1')];
    const random = new SeededRandom(50);
    const store = async (): Promise<string> => {
      const { traceId, body } = smallExport(random, { spans: 2 });
      await eventually('an ack', async () => (await client.export(body)).outcome === 'ok');
      return traceId;
    };
    const archive = async (): Promise<{ readonly spans: number; readonly archivedTo: number }> =>
      (
        (await (await fetch(`${client.url}/api/v1/cluster`)).json()) as {
          archive: { spans: number; archivedTo: number };
        }
      ).archive;
    const sums = (): Readonly<Record<string, string>> =>
      Object.fromEntries(
        globSync('{spans,filters}/**/*.{parquet,filter}', { cwd: place }).map((name) => [
          name,
          createHash('sha256')
            .update(readFileSync(join(place, name)))
            .digest('hex'),
        ]),
      );

    const old = await store();
    await eventually('an archived trace', async () => (await archive()).spans >= 2, { timeoutMs: 60_000 });
    await promisify(execFile)(program, ['trace', 'hold', old, '--ticket', 'case 12', '--url', client.url]);
    const { archivedTo } = await archive();
    await store();
    expect(await node.stop()).toBe('exit code 0');
    await trimLog(node.data, archivedTo);
    const before = sums();
    expect(Object.keys(before).length).toBeGreaterThan(1);

    node.program = thisVersion;
    await node.start();
    expect(await run(['trace', 'get', old, '--url', client.url])).toMatchObject({ code: 0, stderr: '' });
    expect((await run(['trace', 'holds', '--url', client.url])).stdout).toContain('case 12');
    await store();
    await eventually('more files', async () => (await archive()).spans >= 4, { timeoutMs: 60_000 });
    expect(sums()).toMatchObject(before);
  },
  240_000,
);
