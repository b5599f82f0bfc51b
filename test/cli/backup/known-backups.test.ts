/** The cluster's list of backups, and deletions that search a backup (rule BK5). */
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { parseDeletionCondition } from '../../../src/api/parameters/deletion-request.ts';
import { assertSearchable, searchBackup } from '../../../src/backup/backup-search.ts';
import { fetchBackups } from '../../../src/cli/backup/cluster-state.ts';
import { readBackup } from '../../../src/cli/backup/open-backup.ts';
import type { DeletionPreview } from '../../../src/common/api-types.ts';
import { limits } from '../../../src/common/limits.ts';
import { Visibility } from '../../../src/query/visibility.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { deleteKeywordTrace, sendKeywordTrace } from '../../support/keyword-traces.ts';
import { eventually } from '../../support/quorate-client.ts';
import { testHashKey } from '../../support/secrets.ts';
import { restoreLimits } from '../../support/time-limits.ts';
import { createDirectoryPlace, ExpiringNode, findLogKey, listFiles, restore, runBackup } from './backup-fixtures.ts';

const [ada, charles] = ['Ada-Lovelace', 'Charles-Babbage'];

async function preview({ url }: ExpiringNode, where: string): Promise<DeletionPreview> {
  const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify({ where }) };
  return (await (await fetch(`${url}/api/v1/deletions/found`, request)).json()) as DeletionPreview;
}

function createSpan(trace: string, values: JsonSpan['values'] = {}, service = 'shop'): JsonSpan {
  const startNs = toNs(Date.now());
  return { trace, id: trace, service, startNs, endNs: startNs + 1n, values };
}

test('runs report their range and their purges, and idle runs add nothing to the log', async () => {
  const [place, node] = [await createDirectoryPlace(), await ExpiringNode.start()];
  await sendKeywordTrace(node.url, ada);
  await runBackup(place.open(), node.url);
  const { backups, appliedIndex } = await node.fetchStatus();
  expect(backups).toMatchObject([
    { destination: place.location, first: 1, last: appliedIndex - 1, needsSearch: false },
  ]);
  for (let run = 0; run < 3; run += 1) await runBackup(place.open(), node.url);
  expect((await node.fetchStatus()).appliedIndex).toBe(appliedIndex);

  await deleteKeywordTrace(node.url, ada);
  const listDeletions = async (): Promise<string> => (await place.quorate('deletions', '--url', node.url)).stdout;
  expect(await listDeletions()).toContain(`backup ${place.location}`);
  await runBackup(place.open(), node.url);
  expect(await listDeletions()).not.toContain('backup');
  expect((await place.quorate('cluster', 'status', '--url', node.url)).stdout).toMatch(
    /^backup \w+ in .*purged through deletion 1/m,
  );
});

test('a report that expires before the next run is not a gap', async () => {
  const [place, node] = [await createDirectoryPlace(), await ExpiringNode.start()];
  await sendKeywordTrace(node.url, ada);
  await runBackup(place.open(), node.url);
  await node.expireAll();
  await runBackup(place.open(), node.url);
  expect((await node.fetchStatus()).backups).toMatchObject([{ gaps: 0 }]);
});

test('an erasure is incomplete until it searches the backup, or the backup is forgotten', async () => {
  const [place, node] = [await createDirectoryPlace(), await ExpiringNode.start()];
  await sendKeywordTrace(node.url, ada);
  await runBackup(place.open(), node.url);
  const olderCopy = createTestDirectory('copy');
  cpSync(place.location, olderCopy, { recursive: true });
  await sendKeywordTrace(node.url, charles);
  await runBackup(place.open(), node.url);
  await node.expireAll();
  await sendSpans(node.url, [createSpan('recent', { 'user.name': ada })]);
  await runBackup(place.open(), node.url);
  const erase = (...flags: string[]) =>
    place.quorate('trace', 'delete', '--where', `user.name=${ada}`, '--url', node.url, ...flags);
  const incomplete = { code: 1, stdout: expect.stringContaining(`Its location is ${place.location}`) };
  expect(await erase()).toMatchObject(incomplete);
  expect(await erase('--backup', olderCopy)).toMatchObject(incomplete);
  expect(await erase('--backup', place.location, '--confirm', '2')).toMatchObject({ code: 0 });
  expect(await erase('--backup', place.location)).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('nothing to delete'),
  });
  await runBackup(place.open(), node.url);
  expect(await place.findKeywords(ada, charles)).toEqual([charles]);

  expect(await place.quorate('backup', 'forget', place.location, '--url', node.url)).toMatchObject({ code: 0 });
  expect(await preview(node, 'user.id=1')).toMatchObject({ complete: true });
});

test('a search of one copy of a backup does not cover another that reaches further back', async () => {
  const [place, copy, node] = [await createDirectoryPlace(), await createDirectoryPlace(), await ExpiringNode.start()];
  await sendKeywordTrace(node.url, ada);
  await runBackup(place.open(), node.url);
  cpSync(place.location, copy.location, { recursive: true });
  await node.expireAll();
  for (const keepMs of [null, 0]) await runBackup(copy.open(), node.url, { keepMs });
  const erase = () =>
    place.quorate('trace', 'delete', '--where', `user.name=${ada}`, '--backup', copy.location, '--url', node.url);
  expect(await erase()).toMatchObject({
    code: 1,
    stdout: expect.stringContaining(`Its location is ${place.location}`),
  });
  expect(await place.quorate('backup', 'forget', place.location, '--url', node.url)).toMatchObject({ code: 0 });
  expect((await node.fetchStatus()).backups).toMatchObject([{ destination: copy.location }]);
});

test('a restored cluster knows its source, which needs a search if the restore omitted its end', async () => {
  const [place, node] = [await createDirectoryPlace(), await ExpiringNode.start()];
  await sendKeywordTrace(node.url, ada);
  await runBackup(place.open(), node.url);
  const until = String((await listFiles(place)).at(-1)?.last);
  expect(await fetchBackups((await restore(place)).url)).toMatchObject([
    { destination: place.location, needsSearch: false },
  ]);
  await sendKeywordTrace(node.url, charles);
  await runBackup(place.open(), node.url);
  const { url } = await restore(place, '--until', until);
  const erase = (...flags: string[]) =>
    place.quorate('trace', 'delete', '--where', `user.name=${charles}`, '--url', url, ...flags);
  expect(await erase()).toMatchObject({ code: 1 });
  expect(await erase('--backup', place.location, '--confirm', '1')).toMatchObject({ code: 0 });
});

test('an erasure of all tenants finds a hashed value in a tenant that only the backup has', async () => {
  const redaction = { remove: [], hash: ['user.id'], hashKey: Buffer.from(testHashKey), cards: false, prompts: false };
  const [place, node] = [
    await createDirectoryPlace(),
    await ExpiringNode.start({ redaction, trustsTenantHeader: true }),
  ];
  await sendSpans(
    node.url,
    [createSpan('a', { 'user.id': '4711', note: ada }), createSpan('b', { 'user.id': '12', note: charles })],
    { 'x-scope-orgid': 'shop' },
  );
  await runBackup(place.open(), node.url);
  await node.expireAll();
  const keyFile = join(createTestDirectory('key'), 'key');
  writeFileSync(keyFile, `${testHashKey}\n`);
  const erase = (...flags: string[]) =>
    place.quorate(
      'trace',
      'delete',
      '--where',
      'user.id=4711',
      '--backup',
      place.location,
      '--url',
      node.url,
      ...flags,
    );
  expect(await erase('--all-tenants')).toMatchObject({ code: 1, stdout: expect.stringContaining('--redact-key-file') });
  expect(await erase('--redact-key-file', keyFile)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('single tenant'),
  });
  expect(await erase('--redact-key-file', keyFile, '--all-tenants', '--confirm', '1')).toMatchObject({ code: 0 });
  await runBackup(place.open(), node.url);
  expect(await place.findKeywords(ada, charles)).toEqual([charles]);
});

test.each([
  ['began before the backup', true],
  ['began after its first spans had expired', false],
])('a backup with expired spans, and an archive that %s', async (_, isCovered) => {
  // The archiver would otherwise wait a minute for late spans.
  Object.assign(limits, { archiveMarginMs: 100 });
  onTestFinished(restoreLimits);
  const archive = { location: createTestDirectory('archive'), everyMs: 1_000, keep: [], duckdb: null };
  const [place, node] = [await createDirectoryPlace(), await ExpiringNode.start(isCovered ? { archive } : {})];
  await sendKeywordTrace(node.url, ada);
  await runBackup(place.open(), node.url);
  if (isCovered) await eventually('the archive', async () => (await node.fetchStatus()).archive?.spans === 1);
  await node.expireAll();
  await node.restart({ archive });
  await eventually('the archive', async () => (await node.fetchStatus()).archive != null);
  expect((await preview(node, `trace:${'1'.repeat(32)}`)).complete).toBe(isCovered);
});

describe('the search of a backup', () => {
  const search = (location: string, where: string) =>
    readBackup(location, (backup) =>
      searchBackup(backup, {
        ...parseDeletionCondition({ where }, Date.now()),
        visibility: Visibility.all,
        hashKey: null,
        onProgress: () => undefined,
      }),
    );

  test('selects the same traces as the cluster, with log records in other files than their spans', async () => {
    const [place, node] = [await createDirectoryPlace(), await ExpiringNode.start({ logs: 'all' })];
    await sendSpans(node.url, [
      createSpan('span', { user: 'ada' }),
      createSpan('joined', { order: 1 }, 'cart'),
      createSpan('other', { user: 'bob' }),
    ]);
    await runBackup(place.open(), node.url);
    const timeNs = toNs(Date.now());
    await sendLogs(node.url, [
      { trace: 'joined', span: 'joined', timeNs, values: { user: 'ada' } },
      { trace: 'derived', span: 'derived', timeNs, severityNumber: 17, body: { account: { id: '4711' } } },
      { trace: 'alone', span: 'alone', timeNs, values: { user: 'ada' }, body: 'refund' },
    ]);
    await runBackup(place.open(), node.url);
    const counts = [];
    for (const where of [
      'user=ada',
      'user=ada order=1',
      'user=ada service:cart',
      'text:refund',
      'account.id=4711',
      'log.body.account.id=4711',
      'log.severity=ERROR',
      'service:shop',
      '*=bob',
      'user=eve',
      `trace:${deriveTraceId('alone')}`,
    ]) {
      const [{ matches, gaps }, { traces, spans }] = [await search(place.location, where), await preview(node, where)];
      expect([where, matches.length, matches.reduce((sum, match) => sum + match.spans, 0), gaps]).toEqual([
        where,
        traces,
        spans,
        // A search does not show the traces that have only log records of the service.
        where === 'service:shop' ? [expect.objectContaining({ reason: 'log-source' })] : [],
      ]);
      counts.push(traces);
    }
    expect(counts.slice(0, 7)).toEqual([3, 1, 1, 1, 1, 1, 1]);

    place.put(await findLogKey(place, 0), Buffer.from('truncated'));
    expect((await search(place.location, 'user=eve')).gaps).toMatchObject([{ mayRemainReadable: true }]);
  });

  test('reports a key that is inside a JSON string', async () => {
    const [place, node] = [await createDirectoryPlace(), await ExpiringNode.start()];
    await sendSpans(node.url, [createSpan('json', { metadata: '{"user":"ada"}' })]);
    await runBackup(place.open(), node.url);
    expect((await search(place.location, 'metadata.user=ada')).gaps).toMatchObject([{ reason: 'json-string' }]);
    expect((await search(place.location, 'metadata.user=bob')).gaps).toEqual([]);
  });

  test.each(['user!=ada', '{user=ada} {error}', '!{error}', 'trace<1s'])('refuses %s', (where) => {
    expect(() => assertSearchable(parseDeletionCondition({ where }, 0).query)).toThrow('nothing was deleted');
  });
});
