/** Backups keep running through an upgrade, whichever is upgraded first (docs/upgrade.md). */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import type { ApiResponse } from '../../src/api/v1/client-types.ts';
import { supportedFormatLevels } from '../../src/raft/format-level.ts';
import { type BackupPlace, createBucketPlace, createDirectoryPlace, restore } from '../cli/backup/backup-fixtures.ts';
import { createCleanEnvironment, quorateExecutable } from '../cli/run-quorate.ts';
import { createBucketEnvironment } from '../object-store/mock-bucket.ts';
import { createTestDirectory, startTestCluster } from '../support/fixtures.ts';
import { getJson } from '../support/json-spans.ts';
import { deleteKeywordTrace, findKeywordTraces, sendKeywordTrace } from '../support/keyword-traces.ts';
import { eventually } from '../support/quorate-client.ts';
import { unpackRelease } from '../support/release.ts';

test('backups of 1.2.0 continue with either command, and restore', async () => {
  const { program: oldProgram, remove } = unpackRelease('1.2.0');
  onTestFinished(remove);
  const node = (await startTestCluster({ nodes: 1, program: oldProgram })).node('n1');
  const [bucket, directory, lateDirectory] = [
    await createBucketPlace(),
    await createDirectoryPlace(),
    await createDirectoryPlace(),
  ];
  const env = { ...createCleanEnvironment(), ...createBucketEnvironment(`http://127.0.0.1:${bucket.bucket.port}`) };
  const backUp = (program: string, { location }: BackupPlace) =>
    promisify(execFile)(program, ['backup', '--url', node.http, '--to', location], { env });
  const keywords = ['Ada-Lovelace', 'Charles-Babbage', 'Grace-Hopper', 'Alan-Turing', 'Edsger-Dijkstra'] as const;
  const [ada, charles, grace, alan, edsger] = keywords;
  const places = [bucket, directory, lateDirectory];

  for (const keyword of [ada, charles]) await sendKeywordTrace(node.http, keyword);
  await deleteKeywordTrace(node.http, ada);
  for (const place of places) await backUp(oldProgram, place);

  // The command is upgraded before the nodes, and then rolled back.
  for (const place of [bucket, directory]) await backUp(quorateExecutable, place);
  await sendKeywordTrace(node.http, grace);
  for (const place of [bucket, directory]) await backUp(oldProgram, place);
  expect(await node.stop()).toBe('exit code 0');
  node.program = currentProgramPath;
  await node.start();
  const fetchStatus = () => getJson<ApiResponse<'getClusterStatus'>>(`${node.http}/api/v1/cluster`);
  await eventually('the new level', async () => (await fetchStatus()).formatLevel === supportedFormatLevels.newest);
  await sendKeywordTrace(node.http, alan);
  await deleteKeywordTrace(node.http, charles);
  for (const place of [bucket, directory]) await backUp(quorateExecutable, place);
  const fetchPurgedDeletions = async () =>
    (await fetchStatus()).backups?.map(({ purgedDeletion }) => purgedDeletion).toSorted((a, b) => a - b);
  expect(await fetchPurgedDeletions()).toEqual([1, 2, 2]);

  // The old command copies the reports of the others, and purges its own files.
  await backUp(oldProgram, lateDirectory);
  await sendKeywordTrace(node.http, edsger);
  await backUp(oldProgram, lateDirectory);
  for (const place of [bucket, directory]) await backUp(quorateExecutable, place);
  expect(await fetchPurgedDeletions()).toEqual([2, 2, 2]);
  for (const place of places) {
    expect(await place.findKeywords(...keywords)).toEqual([grace, alan, edsger]);
    expect(await place.quorate('backup', 'verify', place.location)).toMatchObject({ code: 0 });
    const { url, stdout } = await restore(place);
    expect(stdout).not.toContain('may be lost');
    await sendKeywordTrace(url, ada);
    expect(await findKeywordTraces(url, keywords)).toEqual([grace, alan, edsger]);
  }
});

test.each([16, 17])('the commands of 1.2.0 copy the log of a node at format level %i', async (level) => {
  const { program: oldProgram, remove } = unpackRelease('1.2.0');
  onTestFinished(remove);
  const node = (await startTestCluster({ nodes: 1, settings: { QUORATE_MAX_FORMAT_LEVEL: String(level) } })).node('n1');
  const run = (...args: string[]) =>
    promisify(execFile)(oldProgram, [...args, '--url', node.http], { env: createCleanEnvironment() });
  const backup = await createDirectoryPlace();
  const archiveDirectory = createTestDirectory('old-archive-write');
  const keywords = ['Ada-Lovelace', 'Grace-Hopper'];

  for (const keyword of keywords) {
    await sendKeywordTrace(node.http, keyword);
    await run('backup', '--to', backup.location);
    expect((await run('archive', 'write', '--to', archiveDirectory)).stdout).toMatch(/Added \d+ spans?/);
  }
  expect(await getJson(`${node.http}/api/v1/cluster`)).toMatchObject({ formatLevel: level });
  expect(await findKeywordTraces((await restore(backup)).url, keywords)).toEqual(keywords);
});
