/** With the usual umask, other users cannot read the spans in a data, backup or archive directory. */
import { chmodSync, chownSync, mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { isTempFile } from '../../src/object-store/temp-files.ts';
import { openRealPlatform } from '../../src/platform/real/platform.ts';
import { TestNode } from '../api/test-node.ts';
import { createBucketEnvironment, MockBucket } from '../object-store/mock-bucket.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { sendKeywordTrace } from '../support/keyword-traces.ts';
import { runCli } from './run-quorate.ts';

const readMode = (...path: readonly string[]): string => (statSync(join(...path)).mode & 0o777).toString(8);
/** The distinct modes of everything below a directory: those of the files, then those of the subdirectories. */
const listModes = (directory: string): string[] =>
  [
    ...new Set(readdirSync(directory, { recursive: true, encoding: 'utf8' }).map((name) => readMode(directory, name))),
  ].toSorted();

function createDirectory(mode: number): string {
  const path = join(createTestDirectory('modes'), 'existing');
  mkdirSync(path);
  chmodSync(path, mode);
  return path;
}

describe.skipIf(process.platform === 'win32')('with the umask 022', () => {
  let node: TestNode;
  let previousUmask = 0;
  beforeAll(async () => {
    previousUmask = process.umask(0o022);
    node = await TestNode.start();
    await sendKeywordTrace(node.url, 'private');
  });
  afterAll(async () => {
    process.umask(previousUmask);
    await node.stop();
  });

  async function run(args: readonly string[], environment = {}): Promise<void> {
    const { code, stderr } = await runCli(args, environment);
    expect(code, stderr).toBe(0);
  }

  test('a new data directory is private, but its new parents are not', async () => {
    const parent = join(createTestDirectory('modes'), 'parent');
    await openRealPlatform({ dataDir: join(parent, 'n1') });
    expect([readMode(parent), readMode(parent, 'n1')]).toEqual(['755', '700']);
  });

  test('a new backup, and the data directory that is restored from it, are private', async () => {
    const [backup, data] = [join(createTestDirectory('modes'), 'backup'), join(createTestDirectory('modes'), 'data')];
    await run(['backup', '--url', node.url, '--to', backup]);
    await run(['restore', '--from', backup, '--data', data]);
    expect([readMode(backup), readMode(data), readMode(data, 'log')]).toEqual(['700', '700', '700']);
    expect(listModes(backup)).toEqual(['600', '700']);
  });

  test.for([
    ['755', '600', '700'],
    ['777', '600', '700'],
    ['775', '640', '770'],
    ['750', '640', '750'],
  ] as const)('an existing backup directory keeps its mode %s, and its files get %s', async ([mode, ...modes]) => {
    const backup = createDirectory(Number.parseInt(mode, 8));
    await run(['backup', '--url', node.url, '--to', backup]);
    expect([readMode(backup), ...listModes(backup)]).toEqual([mode, ...modes]);
  });

  test('the next run closes the files of a backup that every user can read, but no unrelated file', async () => {
    const backup = createDirectory(0o755);
    await run(['backup', '--url', node.url, '--to', backup]);
    writeFileSync(join(backup, 'notes.txt'), '');
    const logName = readdirSync(backup).find((name) => name.endsWith('.log')) ?? 'missing';
    chmodSync(join(backup, logName), 0o644);
    await run(['backup', '--url', node.url, '--to', backup]);
    expect([readMode(backup, logName), readMode(backup, 'notes.txt')]).toEqual(['600', '644']);
  });

  describe.runIf(process.geteuid?.() === 0)('root leaves the files to the owner of the directory', () => {
    const listOwners = (directory: string): number[] => [
      ...new Set(
        readdirSync(directory, { recursive: true, encoding: 'utf8' }).map(
          (name) => statSync(join(directory, name)).uid,
        ),
      ),
    ];

    test('in a public backup, and after restore and reindex', async () => {
      const [backup, data] = [createDirectory(0o755), createDirectory(0o700)];
      for (const directory of [backup, data]) chownSync(directory, 65_532, 65_532);
      await run(['backup', '--url', node.url, '--to', backup]);
      expect(listOwners(backup)).toEqual([65_532]);
      for (const args of [['restore', '--from', backup], ['reindex']]) {
        await run([...args, '--data', data]);
        expect(listOwners(data), args[0]).toEqual([65_532]);
      }
    });
  });

  test.runIf(process.geteuid?.() === 0)("root's backup stays readable for the owner of the directory", async () => {
    const backup = createDirectory(0o700);
    chownSync(backup, 65_532, 65_532);
    await run(['backup', '--url', node.url, '--to', backup]);
    expect([readMode(backup), ...listModes(backup)]).toEqual(['700', '644', '700']);
    expect(statSync(join(backup, 'metadata')).uid).toBe(65_532);
  });

  test('an existing data directory keeps its mode, but only its group can read a new store', async () => {
    const dataDir = createDirectory(0o775);
    const { disk } = await openRealPlatform({ dataDir });
    await (await disk.openKeyValue('log')).close();
    expect([readMode(dataDir), readMode(dataDir, 'log')]).toEqual(['775', '750']);
  });

  test('a new archive is private, and so are the spans in an existing one, unless a group shares it', async () => {
    const created = join(createTestDirectory('modes'), 'archive');
    const locations = [created, createDirectory(0o755), createDirectory(0o750)];
    for (const location of locations) await run(['archive', 'write', '--url', node.url, '--to', location]);
    expect(locations.map((location) => [readMode(location), readMode(location, 'spans')])).toEqual([
      ['700', '755'],
      ['755', '700'],
      ['750', '755'],
    ]);
  });

  test('an archive file is private while it waits for its upload', async () => {
    const [bucket, scratch] = [new MockBucket(), createDirectory(0o1777)];
    await bucket.listen(scratch);
    onTestFinished(() => bucket.close());
    const modes: string[] = [];
    bucket.override = ({ method, key }) => {
      if (method === 'PUT' && key.endsWith('.parquet'))
        for (const name of readdirSync(scratch).filter(isTempFile)) modes.push(readMode(scratch, name));
      return null;
    };
    const environment = { ...createBucketEnvironment(`http://127.0.0.1:${bucket.port}`), TMPDIR: scratch };
    await run(['archive', 'write', '--url', node.url, '--to', 's3://traces'], environment);
    expect(new Set(modes)).toEqual(new Set(['600']));
  });
});
