/** A Quorate 0.5.0 archive from which an operator removed a trace with DuckDB, following that release's manual. */
import { execFile } from 'node:child_process';
import { globSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { type CliResult, runCli } from '../cli/run-quorate.ts';
import { startTestCluster, createTestDirectory } from '../support/fixtures.ts';
import { type SmallExport, createSmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { unpackRelease } from '../support/release.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { trimLog } from '../support/trim-log.ts';
import { installDuckDbCli } from './duckdb.ts';

test('rejects a manually rewritten 0.5.0 file after the upgrade, and serves it once it is accepted', async ({
  skip,
}) => {
  const duckdb = await installDuckDbCli(skip);
  const { program, remove } = unpackRelease('0.5.0');
  onTestFinished(remove);
  const location = join(createTestDirectory('archive-accept'), 'archive');
  const settings = { QUORATE_ARCHIVE: location, QUORATE_ARCHIVE_EVERY: '1s', QUORATE_DUCKDB: duckdb };
  const cluster = await startTestCluster({ nodes: 1, program, settings });
  const [node, client] = [cluster.node('n1'), cluster.client('n1')];
  const quorate = (...args: string[]): Promise<CliResult> => runCli([...args, '--url', client.url]);
  const fetchStatus = async (): Promise<{ formatLevel: number; archive: { spans: number; archivedTo: number } }> =>
    (await fetch(`${client.url}/api/v1/cluster`)).json() as ReturnType<typeof fetchStatus>;
  const lookUp = (trace: SmallExport): Promise<Response> => fetch(`${client.url}/api/v1/traces/${trace.traceId}`);

  const random = new SeededRandom(50);
  const [removed, kept, later] = [2, 3, 4].map((spans) => createSmallExport(random, { spans })) as [
    SmallExport,
    SmallExport,
    SmallExport,
  ];
  const body = Buffer.concat([removed.body, kept.body, later.body]);
  await eventually('an ack', async () => (await client.export(body)).outcome === 'ok');
  await eventually('an archive file', async () => (await fetchStatus()).archive.spans >= 9);
  const original = await (await lookUp(kept)).text();
  const { archivedTo } = (await fetchStatus()).archive;
  expect(await node.stop()).toBe('exit code 0');
  await trimLog(node.data, archivedTo);

  const [file = ''] = globSync('spans/**/*.parquet', { cwd: location });
  const path = join(location, file);
  const sql = `COPY (SELECT * FROM read_parquet('${path}', hive_partitioning = false) WHERE TraceId <> '${removed.traceId}')
    TO '${path}.new' (FORMAT parquet, COMPRESSION zstd, ROW_GROUP_SIZE 50000);`;
  await promisify(execFile)(duckdb, ['-c', sql]);
  renameSync(`${path}.new`, path);

  node.program = currentProgramPath;
  await node.start();
  await eventually('the format level rises', async () => (await fetchStatus()).formatLevel >= 5);
  const mentionsFile = expect.stringContaining(file) as string;
  expect(await quorate('trace', 'get', kept.traceId)).toMatchObject({ code: 1, stderr: mentionsFile });
  expect(await quorate('verify')).toMatchObject({ code: 1, stdout: mentionsFile });

  expect(await quorate('archive', 'accept', file, '--ticket', 'DSR-812', '--yes')).toMatchObject({ code: 0 });
  expect(await (await lookUp(kept)).text()).toBe(original);
  expect([(await lookUp(removed)).status, (await fetchStatus()).archive.spans]).toEqual([404, 7]);
  expect((await quorate('verify')).code).toBe(0);
  expect(await quorate('trace', 'search', 'n=3', '--archive', '--json')).toMatchObject({
    code: 0,
    stdout: expect.stringContaining(later.traceId) as string,
  });
  expect((await quorate('trace', 'delete', later.traceId)).code).toBe(0);
  await eventually('the deletion reaches the archive', async () => (await fetchStatus()).archive.spans === 3);
});
