/** `quorate backup` takes deleted traces out of a backup, also if something is wrong with that backup. */
import { once } from 'node:events';
import { cpSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer, get } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { listBackupFiles } from '../../../../src/cli/commands/data/backup-directory.ts';
import { OneNode } from '../../../api/one-node.ts';
import { deepTest } from '../../../support/depth.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { findStoredKeywords } from '../../../support/stored-bytes.ts';
import { trimLog } from '../../../support/trim-log.ts';
import { createKeywordExport } from '../../../support/keyword-export.ts';
import { type Outcome, run } from '../../run-quorate.ts';

const directory = createTestDirectory('backup-deletions', afterAll);
const data = join(directory, 'n1');
const [secret, other] = ['Ada-Lovelace-4711', 'Charles-Babbage-12'];
const [deleted, kept] = ['1'.repeat(32), '2'.repeat(32)];
let node: OneNode;

async function store({ url }: OneNode, traceId: string, word: string): Promise<void> {
  const headers = { 'content-type': 'application/x-protobuf' };
  const body = new Uint8Array(createKeywordExport(traceId, word));
  expect((await fetch(`${url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
}

async function erase({ url }: OneNode, traceId: string): Promise<void> {
  const [headers, body] = [{ 'content-type': 'application/json' }, JSON.stringify({ traceId })];
  expect((await fetch(`${url}/api/v1/deletions`, { method: 'POST', headers, body })).status).toBe(200);
}

const backUp = (to: string, { url } = node): Promise<Outcome> => run(['backup', '--url', url, '--to', to]);

/** A backup of before the deletion. The second one of its two files has the trace. */
function oldBackup(name: string): string {
  cpSync(join(directory, 'old'), join(directory, name), { recursive: true });
  return join(directory, name);
}

function damage(path: string): void {
  const bytes = readFileSync(path);
  bytes[bytes.length - 1] = (bytes.at(-1) ?? 0) ^ 1;
  writeFileSync(path, bytes);
}

beforeAll(async () => {
  mkdirSync(data);
  node = await OneNode.start({}, data);
  for (const [traceId, word] of [
    [kept, other],
    [deleted, secret],
  ] as const) {
    await store(node, traceId, word);
    expect((await backUp(join(directory, 'old'))).code).toBe(0);
  }
  await erase(node, deleted);
});
afterAll(async () => node.stop());

test('a damaged file does not keep the others from being cleaned', async () => {
  const backup = oldBackup('damaged');
  const [first = ''] = readdirSync(backup).toSorted();
  damage(join(backup, first));
  const { code, stderr } = await backUp(backup);
  expect(await findStoredKeywords(backup, [secret])).toEqual([]);
  expect([code, stderr]).toEqual([1, expect.stringContaining(`${first} is damaged`)]);
  expect(stderr).toContain('may still have deleted traces');
});

deepTest('a damaged list of deletions is noticed before a restore needs it', async () => {
  const backup = oldBackup('list');
  expect((await backUp(backup)).code).toBe(0);
  damage(join(backup, 'deletions'));
  const advice = expect.stringMatching(/deletions is damaged.*Delete that file/);
  expect(await run(['backup', 'verify', backup])).toMatchObject({ code: 1, stdout: advice });
  expect(await backUp(backup)).toMatchObject({ code: 1, stderr: advice });
});

deepTest('a list of deletions that cannot be written is refused with the name of its flag', async () => {
  const outcome = await run(['deletions', '--export', join(directory, 'none/list'), '--url', node.url]);
  expect(outcome).toMatchObject({ code: 1, stderr: expect.stringMatching(/cannot be written .*--export/) });
});

test('a backup that cannot go on, because the deletion has expired, loses the trace all the same', async () => {
  await store(node, '3'.repeat(32), 'later');
  const { appliedIndex } = (await (await fetch(`${node.url}/api/v1/cluster`)).json()) as { appliedIndex: number };
  await node.stopAndKeepData();
  await trimLog(data, appliedIndex);
  node = await OneNode.start({}, data);
  const backup = oldBackup('behind');
  const { code, stderr } = await backUp(backup);
  expect([code, stderr]).toEqual([1, expect.stringContaining('they have expired')]);
  expect(await findStoredKeywords(backup, [secret, other])).toEqual([other]);

  const restored = join(directory, 'restored');
  expect((await run(['restore', '--from', backup, '--data', restored])).code).toBe(0);
  const again = await OneNode.start({}, restored);
  onTestFinished(async () => again.stop());
  await store(again, deleted, secret);
  const statusOf = async (id: string): Promise<number> => (await fetch(`${again.url}/api/v1/traces/${id}`)).status;
  expect([await statusOf(deleted), await statusOf(kept)]).toEqual([404, 200]);
});

test('a cluster that was restored to an earlier entry still removes its deleted traces from the backup', async () => {
  const [backup, restored] = [oldBackup('diverged'), join(directory, 'earlier')];
  // The last entry of the first file, which has the trace `kept`.
  const until = String((await listBackupFiles(backup))[0]?.last);
  expect((await run(['restore', '--from', backup, '--data', restored, '--until', until])).code).toBe(0);
  const again = await OneNode.start({}, restored);
  onTestFinished(async () => again.stop());
  await store(again, '4'.repeat(32), 'later');
  await erase(again, kept);
  expect(await backUp(backup, again)).toMatchObject({ code: 1, stderr: expect.stringContaining('another entry') });
  expect(await findStoredKeywords(backup, [secret, other])).toEqual([secret]);
  expect((await run(['restore', '--from', backup, '--data', join(directory, 'earlier-again')])).code).toBe(0);
});

test('a node of a release without deletions can be backed up', async () => {
  const proxy = createServer((request, response) => {
    // Such a node responds to this route as to any other that it does not know.
    const path = request.url === '/api/v1/deletions/traces' ? '/api/v1/unknown' : request.url;
    get(node.url + (path ?? ''), { headers: request.headers }, (upstream) =>
      upstream.pipe(response.writeHead(upstream.statusCode ?? 500, upstream.headers)),
    );
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void proxy.close());
  const url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  expect(await run(['backup', '--url', url, '--to', join(directory, 'old-release')])).toMatchObject({ code: 0 });
});

test('the backup of another cluster loses nothing', async () => {
  const stranger = await OneNode.start();
  onTestFinished(async () => stranger.stop());
  const backup = join(directory, 'other');
  await store(stranger, deleted, secret);
  expect((await backUp(backup, stranger)).code).toBe(0);
  const before = readdirSync(backup);
  expect(await backUp(backup)).toMatchObject({ code: 1, stderr: expect.stringContaining('they have expired') });
  expect([readdirSync(backup), await findStoredKeywords(backup, [secret])]).toEqual([before, [secret]]);
});
