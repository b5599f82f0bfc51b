/**
 * Runs `quorate backup` and `quorate restore` against one node: incremental backups, invalid arguments, and
 * point-in-time restores.
 */
import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../../../api/test-node.ts';
import { sampleCases } from '../../../support/depth.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { createSmallExport } from '../../../support/otlp-workload.ts';
import { SeededRandom } from '../../../support/seeded-random.ts';
import { type CliResult, runCli } from '../../run-quorate.ts';

const directory = createTestDirectory('backup', afterAll);
const backup = join(directory, 'backup');
const random = new SeededRandom(19);
let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start({ mode: 'ap' });
});
afterAll(async () => node.stop());

async function sendTrace({ url }: TestNode): Promise<string> {
  const { traceId, body } = createSmallExport(random, { spans: 1 });
  const headers = { 'content-type': 'application/x-protobuf' };
  const { status } = await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: new Uint8Array(body) });
  expect(status).toBe(200);
  return traceId;
}

const hasTrace = async ({ url }: TestNode, traceId: string): Promise<boolean> =>
  (await fetch(`${url}/api/v1/traces/${traceId}`)).status === 200;

const backUp = (from: TestNode): Promise<CliResult> => runCli(['backup', '--url', from.url, '--to', backup]);
/** Resolves once the node has no unreplicated (`uncopied`) blocks: the Raft log contains all that it acknowledged. */
async function waitForReplication({ url }: TestNode): Promise<void> {
  await expect
    .poll(async () => {
      const { members } = (await (await fetch(`${url}/api/v1/cluster`)).json()) as {
        members: readonly { uncopied: { blocks: number } }[];
      };
      return members[0]?.uncopied.blocks;
    })
    .toBe(0);
}

/** Returns the last log index in the backup. Its files are named `FIRST-LAST.HASH.log`, with 12-digit indexes. */
const getLastBackupIndex = (): number =>
  Number(
    readdirSync(backup)
      .filter((name) => name.endsWith('.log'))
      .toSorted()
      .at(-1)
      ?.slice(13, 25),
  );

async function startRestored(name: string, ...until: readonly string[]): Promise<TestNode> {
  const data = join(directory, name);
  expect(await runCli(['restore', '--from', backup, '--data', data, ...until])).toMatchObject({ code: 0, stderr: '' });
  const restoredNode = await TestNode.start({}, data);
  onTestFinished(async () => restoredNode.stop());
  return restoredNode;
}

test('backups are incremental, and a restore can stop at any entry', async () => {
  const early = await sendTrace(node);
  await waitForReplication(node);
  expect((await backUp(node)).stdout).toMatch(
    /Added and verified .* contains entries 1 to \d+, last written at .*\nIn ap mode, spans .* are not backed up\./,
  );
  expect((await runCli(['backup', 'verify', backup])).stdout).toContain(', 1 file, ');
  const end = getLastBackupIndex();
  expect((await backUp(node)).stdout).toMatch(/ has no new entries\. .* contains entries 1 to \d+\./);
  const late = await sendTrace(node);
  await waitForReplication(node);
  expect((await backUp(node)).code).toBe(0);

  const full = await startRestored('whole');
  expect([await hasTrace(full, early), await hasTrace(full, late)]).toEqual([true, true]);
  const past = await startRestored('past', '--until', String(end));
  expect([await hasTrace(past, early), await hasTrace(past, late)]).toEqual([true, false]);

  // The restored log is first shorter than the backup, and then diverges from it.
  expect((await backUp(past)).stderr).toMatch(/has not committed entry \d+ yet|differs from the backup/);
  for (let entries = 0; entries < 6; entries += 1) await sendTrace(past);
  await waitForReplication(past);
  expect((await backUp(past)).stderr).toMatch(
    /entry \d+ on \S+ differs from the backup in .*: the node belongs to another cluster/,
  );
  expect((await runCli(['backup', 'verify', backup])).code).toBe(0);
});

test.each(
  sampleCases(3, [
    [['restore', '--from', backup], /^--data is required\./],
    [['restore', '--data', join(directory, 'new')], /^--from is required\./],
    [['restore', '--from', directory, '--data', join(directory, 'new')], /no backup found in/],
    [
      ['restore', '--from', backup, '--data', directory],
      /is not empty \(it contains [^)]+\): set --data to an empty directory/,
    ],
    [
      ['restore', '--from', backup, '--data', join(directory, 'new'), '--until', 'noon'],
      /is not a valid time or log index/,
    ],
    [
      ['restore', '--from', backup, '--data', join(directory, 'new'), '--until', '9999999'],
      /the backup ends at entry \d+/,
    ],
    [['restore', '--from', backup, '--data', join(directory, 'new'), '--until', '2020-01-01'], /is after --until/],
    [['backup', 'verify', join(directory, 'nowhere')], /failed to read backup directory/],
  ]),
)('rejects %j', async (args, message) => {
  expect(await runCli(args)).toMatchObject({ code: 1, stderr: expect.stringMatching(message) });
});

test('rejects a concurrent backup to the same directory', async () => {
  // A running backup writes to a file with this name.
  writeFileSync(join(backup, 'partial'), '');
  onTestFinished(() => rmSync(join(backup, 'partial')));
  expect((await backUp(node)).stderr).toMatch(/^another `quorate backup` is writing to /);
});

test.each(
  sampleCases(2, [
    ['a file', 'file', 'is not a directory: move the file that is in the way, or choose another --to'],
    ['a path below a file', 'file/monday', 'or choose another --to'],
  ]),
)('rejects %s as the backup directory', async (_label, target, message) => {
  writeFileSync(join(directory, 'file'), 'old');
  const { code, stderr } = await runCli(['backup', '--url', node.url, '--to', join(directory, target)]);
  expect({ code, stderr }).toEqual({ code: 1, stderr: expect.stringContaining(message) });
  expect(stderr).not.toMatch(/another `quorate backup`|--data/);
});

test.each(
  sampleCases(2, [
    ['backup', '--to', backup],
    ['trace', 'search'],
  ]),
)('%s %s names an unusable credentials file', async (...command) => {
  const quoted = join(directory, 'token');
  writeFileSync(quoted, '"a"\n');
  for (const [flag, file] of sampleCases(2, [
    ['--token-file', quoted],
    ['--token-file', join(directory, 'none')],
    ['--ca-file', quoted],
    ['--certificate', join(directory, 'none')],
  ])) {
    const { stderr } = await runCli([...command.filter((word) => word !== undefined), '--url', node.url, flag, file]);
    expect(stderr).toMatch(new RegExp(`^${flag}: (?:failed to read )?${file}`));
  }
});
