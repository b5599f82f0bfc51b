/** `quorate backup` purges deleted traces from a backup, even if that backup is corrupt or cannot be extended. */
import { once } from 'node:events';
import { cpSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage, request as sendRequest, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { parseBackupFileName } from '../../../../src/recovery/backup-file.ts';
import { decodeDeletions, encodeDeletions } from '../../../../src/store/log/deletion-list.ts';
import { TestNode } from '../../../api/test-node.ts';
import { deepTest } from '../../../support/depth.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { findStoredKeywords } from '../../../support/stored-bytes.ts';
import { trimLog } from '../../../support/trim-log.ts';
import { createKeywordExport } from '../../../support/keyword-export.ts';
import { type CliResult, runCli } from '../../run-quorate.ts';

const directory = createTestDirectory('backup-deletions', afterAll);
const data = join(directory, 'n1');
const [deletedKeyword, keptKeyword] = ['Ada-Lovelace-4711', 'Charles-Babbage-12'];
const [deletedId, keptId] = ['1'.repeat(32), '2'.repeat(32)];
let node: TestNode;

async function sendTrace({ url }: TestNode, traceId: string, word: string): Promise<void> {
  const headers = { 'content-type': 'application/x-protobuf' };
  const body = new Uint8Array(createKeywordExport(traceId, word));
  expect((await fetch(`${url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
}

async function deleteTrace({ url }: TestNode, traceId: string): Promise<void> {
  const [headers, body] = [{ 'content-type': 'application/json' }, JSON.stringify({ traceId })];
  expect((await fetch(`${url}/api/v1/deletions`, { method: 'POST', headers, body })).status).toBe(200);
}

const backUp = (to: string, { url } = node): Promise<CliResult> => runCli(['backup', '--url', url, '--to', to]);

/** Copies a backup that predates the deletion. The second of its two files contains the trace. */
function copyOldBackup(name: string): string {
  cpSync(join(directory, 'old'), join(directory, name), { recursive: true });
  return join(directory, name);
}

/** Passes a request on to the node. `inspect` may change the headers of the response. */
function forward(
  request: IncomingMessage,
  response: ServerResponse,
  { path = request.url, inspect }: { path?: string; inspect?: (upstream: IncomingMessage) => void } = {},
): void {
  const { method, headers } = request;
  const upstreamRequest = sendRequest(node.url + (path ?? ''), { method, headers }, (upstream) => {
    inspect?.(upstream);
    upstream.pipe(response.writeHead(upstream.statusCode ?? 500, upstream.headers));
  });
  request.pipe(upstreamRequest);
}

function corruptFile(path: string): void {
  const bytes = readFileSync(path);
  bytes[bytes.length - 1] = (bytes.at(-1) ?? 0) ^ 1;
  writeFileSync(path, bytes);
}

beforeAll(async () => {
  mkdirSync(data);
  node = await TestNode.start({}, data);
  for (const [traceId, word] of [
    [keptId, keptKeyword],
    [deletedId, deletedKeyword],
  ] as const) {
    await sendTrace(node, traceId, word);
    expect((await backUp(join(directory, 'old'))).code).toBe(0);
  }
  await deleteTrace(node, deletedId);
});
afterAll(async () => node.stop());

test('a corrupt file with a deleted trace is copied again without it', async () => {
  const backup = copyOldBackup('damaged');
  const [, second = ''] = readdirSync(backup).toSorted();
  corruptFile(join(backup, second));
  expect(await backUp(backup)).toMatchObject({ code: 0, stderr: expect.stringContaining(`${second} is corrupt`) });
  expect(await findStoredKeywords(backup, [deletedKeyword, keptKeyword])).toEqual([keptKeyword]);
  expect((await runCli(['backup', 'verify', backup])).code).toBe(0);
});

deepTest('detects a corrupt deletion list before a restore needs it', async () => {
  const backup = copyOldBackup('list');
  expect((await backUp(backup)).code).toBe(0);
  corruptFile(join(backup, 'deletions'));
  const advice = expect.stringMatching(/deletions is corrupt.*to recreate it/);
  expect(await runCli(['backup', 'verify', backup])).toMatchObject({ code: 1, stdout: advice });
  expect((await backUp(backup)).code).toBe(0);
  expect((await runCli(['backup', 'verify', backup])).code).toBe(0);
});

deepTest('names the flag if the deletion list cannot be written', async () => {
  const outcome = await runCli(['deletions', '--export', join(directory, 'none/list'), '--url', node.url]);
  expect(outcome).toMatchObject({ code: 1, stderr: expect.stringMatching(/failed to write the --export file/) });
});

test('a restore with --deletions reports the time up to which deletions are known', async () => {
  const list = join(directory, 'exported');
  expect((await runCli(['deletions', '--export', list, '--url', node.url])).code).toBe(0);
  const exportTime = new Date(decodeDeletions(readFileSync(list), list).atMs).toISOString();
  const flags = ['--from', copyOldBackup('with-list'), '--data', join(directory, 'filtered'), '--deletions', list];
  expect(await runCli(['restore', ...flags])).toMatchObject({
    code: 0,
    stdout: expect.stringContaining(`Deletions made up to ${exportTime} were applied.`),
    stderr: expect.not.stringContaining('Warning'),
  });
});

test("a restore warns about another cluster's deletion list, and does not report its time", async () => {
  const list = join(directory, 'unrelated');
  writeFileSync(list, encodeDeletions({ clusterId: 'f'.repeat(32), atMs: Date.UTC(2099, 0), parts: [] }));
  const flags = ['--from', copyOldBackup('other-list'), '--data', join(directory, 'unfiltered'), '--deletions', list];
  const { code, stdout, stderr } = await runCli(['restore', ...flags]);
  expect([code, stdout]).toEqual([0, expect.stringContaining('Deletions made up to')]);
  expect(stderr).toContain(`unrelated cluster ${'f'.repeat(32)}`);
  expect(stdout).not.toContain('up to 2099');
});

test('purges the trace even if the deletion has expired from the log', async () => {
  await sendTrace(node, '3'.repeat(32), 'later');
  const { appliedIndex } = (await (await fetch(`${node.url}/api/v1/cluster`)).json()) as { appliedIndex: number };
  await node.stopAndKeepData();
  await trimLog(data, appliedIndex);
  node = await TestNode.start({}, data);
  const backup = copyOldBackup('behind');
  const until = String(parseBackupFileName(readdirSync(backup).toSorted()[1] ?? '')?.last);
  const { code, stderr } = await backUp(backup);
  expect([code, stderr]).toEqual([1, expect.stringContaining('expired before they were copied')]);
  expect(await findStoredKeywords(backup, [deletedKeyword, keptKeyword])).toEqual([keptKeyword]);

  const restored = join(directory, 'restored');
  expect((await runCli(['restore', '--from', backup, '--data', restored, '--until', until])).code).toBe(0);
  const restoredNode = await TestNode.start({}, restored);
  onTestFinished(async () => restoredNode.stop());
  await sendTrace(restoredNode, deletedId, deletedKeyword);
  const getLookupStatus = async (id: string): Promise<number> =>
    (await fetch(`${restoredNode.url}/api/v1/traces/${id}`)).status;
  expect([await getLookupStatus(deletedId), await getLookupStatus(keptId)]).toEqual([404, 200]);
});

test('a corrupt file that cannot be copied again keeps the deletion incomplete', async () => {
  const backup = copyOldBackup('beyond repair');
  const [, second = ''] = readdirSync(backup).toSorted();
  corruptFile(join(backup, second));
  const { code, stderr } = await backUp(backup);
  expect([code, stderr]).toEqual([1, expect.stringContaining('may still contain deleted traces')]);
  expect((await runCli(['backup', '--url', node.url, '--to', backup, '--accept-loss'])).code).toBe(0);
  expect(readdirSync(backup)).not.toContain(second);
});

test('a cluster whose log has diverged from the backup after a restore still purges its deleted traces from it', async () => {
  const [backup, restored] = [copyOldBackup('diverged'), join(directory, 'earlier')];
  // The last entry of the first file, which contains the trace `keptId`.
  const until = String(parseBackupFileName(readdirSync(backup).toSorted()[0] ?? '')?.last);
  expect((await runCli(['restore', '--from', backup, '--data', restored, '--until', until])).code).toBe(0);
  const restoredNode = await TestNode.start({}, restored);
  onTestFinished(async () => restoredNode.stop());
  await sendTrace(restoredNode, '4'.repeat(32), 'later');
  await deleteTrace(restoredNode, keptId);
  expect(await backUp(backup, restoredNode)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('differs from the backup'),
  });
  expect(await findStoredKeywords(backup, [deletedKeyword, keptKeyword])).toEqual([deletedKeyword]);
  expect((await runCli(['restore', '--from', backup, '--data', join(directory, 'earlier-again')])).code).toBe(0);
});

test.each(['backup', 'archive write'])('%s fails if the node had no leader before the copy', async (command) => {
  // The node regains its leader only once its log has been requested, so the copy may be stale.
  let hasLeader = false;
  const proxy = createServer((request, response) => {
    const { url: path = '' } = request;
    hasLeader ||= path.startsWith('/api/v1/log') && !path.includes('linearizable');
    if (!hasLeader && path.includes('linearizable'))
      response
        .writeHead(503, { 'content-type': 'application/json' })
        .end(JSON.stringify({ error: { code: 'unavailable', message: 'no leader' } }));
    else forward(request, response);
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void proxy.close());
  const url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  expect(
    await runCli([...command.split(' '), '--url', url, '--to', join(directory, `stale ${command}`)]),
  ).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('may lack recent spans'),
  });
});

test('a backup fails if the node returns none of its new entries, because they expired during the request', async () => {
  // The proxy raises the reported commit index, so the node appears to have entries that it does not return.
  let expiredEntryCount = 0;
  const proxy = createServer((request, response) => {
    const { url: path = '' } = request;
    const inspect = ({ headers }: IncomingMessage): void => {
      if (path.startsWith('/api/v1/log?'))
        headers['quorate-commit-index'] = `${Number(headers['quorate-commit-index']) + expiredEntryCount}`;
    };
    forward(request, response, { inspect });
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void proxy.close());
  const url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const command = ['backup', '--url', url, '--to', join(directory, 'expiring')];
  expect(await runCli(command)).toMatchObject({ code: 0 });
  expiredEntryCount = 3;
  expect(await runCli(command)).toMatchObject({ code: 1, stderr: expect.stringContaining('expired') });
});

test('purges nothing from the backup of another cluster', async () => {
  const otherCluster = await TestNode.start();
  onTestFinished(async () => otherCluster.stop());
  const backup = join(directory, 'other');
  await sendTrace(otherCluster, deletedId, deletedKeyword);
  expect((await backUp(backup, otherCluster)).code).toBe(0);
  const before = readdirSync(backup);
  expect(await backUp(backup)).toMatchObject({ code: 1, stderr: expect.stringContaining('that follow have expired') });
  expect([readdirSync(backup), await findStoredKeywords(backup, [deletedKeyword])]).toEqual([before, [deletedKeyword]]);
});
