/** `quorate archive write` with one node: each run adds what is new, and refuses a place that is not meant. */
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { OneNode } from '../../../api/one-node.ts';
import { deepTest } from '../../../support/depth.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { createSmallExport } from '../../../support/otlp-workload.ts';
import { SeededRandom } from '../../../support/seeded-random.ts';
import { type Outcome, run } from '../../run-quorate.ts';

const directory = createTestDirectory('archive-write', afterAll);
const archive = join(directory, 'archive');
const random = new SeededRandom(23);
let node: OneNode;
beforeAll(async () => {
  node = await OneNode.start();
});
afterAll(async () => node.stop());

async function store(spans: number, { url } = node): Promise<void> {
  const { body } = createSmallExport(random, { spans });
  const headers = { 'content-type': 'application/x-protobuf' };
  const { status } = await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: new Uint8Array(body) });
  expect(status).toBe(200);
}

const write = (to = archive, from = node): Promise<Outcome> => run(['archive', 'write', '--url', from.url, '--to', to]);
const filesOf = (folder: string): string[] =>
  readdirSync(join(archive, folder), { recursive: true, encoding: 'utf8' }).filter((name) => /\.\w+$/.test(name));

test('each run adds what is new', async () => {
  await store(3);
  expect(await write()).toMatchObject({
    code: 0,
    stderr: '',
    stdout: expect.stringMatching(/^3 spans were added to .*: 1 file, /),
  });
  await store(1);
  expect(await write()).toMatchObject({ code: 0, stdout: expect.stringMatching(/^1 span was added to .*: 1 file, /) });
  expect(await write()).toMatchObject({ code: 0, stdout: expect.stringContaining('has no new spans for') });
  expect(filesOf('spans')).toHaveLength(2);
  expect(
    filesOf('filters')
      .map((name) => name.replace('.filter', '.parquet'))
      .toSorted(),
  ).toEqual(filesOf('spans').toSorted());
  expect(readdirSync(join(archive, 'unfinished'))).toEqual([]);
});

deepTest('an archive of another cluster, and a directory with other files, stay as they are', async () => {
  const other = await OneNode.start();
  try {
    await store(1, other);
    expect(await write(archive, other)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('has the archive of the cluster'),
    });
  } finally {
    await other.stop();
  }
  const home = join(directory, 'home');
  mkdirSync(home);
  writeFileSync(join(home, 'letter.txt'), '');
  expect(await write(home)).toMatchObject({ code: 1, stderr: expect.stringContaining('has other files') });
  expect(readdirSync(home)).toEqual(['letter.txt']);
  rmSync(join(archive, 'quorate-archive.json'));
  expect(await write()).toMatchObject({ code: 1, stderr: expect.stringContaining('has other files') });
});
