/** A Quorate 0.5.0 archive from which an operator removed a trace with DuckDB, following that release's manual. */
import { execFile } from 'node:child_process';
import { globSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { type CliResult, runCli } from '../cli/run-quorate.ts';
import { checkTraces, fetchSpans, fixtureRange } from '../releases/fixture.ts';
import { DataFixture, fetchStatus } from '../support/data-fixtures.ts';
import { deriveTraceId } from '../support/json-spans.ts';
import { eventually } from '../support/quorate-client.ts';
import { installDuckDbCli } from './duckdb.ts';

test('rejects a manually rewritten 0.5.0 file after the upgrade, and serves it once it is accepted', async ({
  skip,
}) => {
  const duckdb = await installDuckDbCli(skip);
  const fixture = new DataFixture('0.5.0');
  const location = fixture.resolve('archive');
  const [removed, kept, later] = ['proven', 'archived', 'doomed-in-archive'].map(deriveTraceId) as [
    string,
    string,
    string,
  ];

  // The first file has the traces that are only in the archive.
  const [file = ''] = globSync('spans/**/*.parquet', { cwd: location }).toSorted();
  const path = join(location, file);
  const sql = `COPY (SELECT * FROM read_parquet('${path}', hive_partitioning = false) WHERE TraceId <> '${removed}')
    TO '${path}.new' (FORMAT parquet, COMPRESSION zstd, ROW_GROUP_SIZE 50000);`;
  await promisify(execFile)(duckdb, ['-c', sql]);
  renameSync(`${path}.new`, path);

  const { url } = (await fixture.start({ QUORATE_DUCKDB: duckdb })).client('n1');
  const quorate = (...args: string[]): Promise<CliResult> => runCli([...args, '--url', url]);
  const countArchivedSpans = async (): Promise<number> => (await fetchStatus(url)).archive?.spans ?? 0;
  const spanCount = await countArchivedSpans();
  const mentionsFile = expect.stringContaining(file) as string;
  expect(await quorate('trace', 'get', kept)).toMatchObject({ code: 1, stderr: mentionsFile });
  expect(await quorate('verify')).toMatchObject({ code: 1, stdout: mentionsFile });

  expect(await quorate('archive', 'accept', file, '--ticket', 'DSR-812', '--yes')).toMatchObject({ code: 0 });
  await checkTraces(
    url,
    fixture.manifest.traces.filter(({ traceId }) => traceId !== removed),
  );
  expect([await fetchSpans(url, removed, 'default'), await countArchivedSpans()]).toEqual([[], spanCount - 1]);
  expect((await quorate('verify')).code).toBe(0);
  const search = ['trace', 'search', 'user.name=keyword-doomed-in-archive', '--from', fixtureRange.from];
  expect(await quorate(...search, '--archive', '--json')).toMatchObject({
    code: 0,
    stdout: expect.stringContaining(later) as string,
  });
  expect((await quorate('trace', 'delete', later)).code).toBe(0);
  await eventually('the deletion reaches the archive', async () => (await countArchivedSpans()) === spanCount - 2);
});
