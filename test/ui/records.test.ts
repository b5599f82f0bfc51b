/** Tests the safeguards of the Records page: what it deletes, when it reports a purge, and whom it lets act. */
import { h } from 'preact';
import { expect, onTestFinished, test, vi } from 'vitest';
import type { Deletion } from '../../src/common/api-types.ts';
import { findProofShortfall } from '../../src/common/proof-coverage.ts';
import { tenantHeader } from '../../src/common/tenants.ts';
import { versionHeader } from '../../src/common/version.ts';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { access } from '../../ui/session.ts';
import { useAdminAccess } from '../../ui/views/records/admin-access.ts';
import { DeletionList } from '../../ui/views/records/deletion-list.tsx';
import { excludeTraces } from '../../ui/views/records/deletion-preview.tsx';
import { deletePreviewedTraces, fetchDeletions, previewDeletion } from '../../ui/views/records/deletion-requests.ts';
import { fetchHolds } from '../../ui/views/records/hold-requests.ts';
import { createPage } from './render.ts';

const { signal } = new AbortController();
const purged: Deletion = {
  deletion: 17,
  traces: 312,
  spans: 4_870,
  ticket: 'DSR-812',
  by: 'ada',
  atMs: 0,
  nodes: [{ id: 'n1', state: 'clean', sinceMs: 1 }],
  archive: { files: 9, left: 0, sinceMs: 1, failure: null },
  backups: [{ id: 'b1', isPurged: true }],
};

function showDeletions(items: readonly Deletion[], warning: string | null = null): Promise<string> {
  const request = { value: { items, warning }, error: null, isLoading: false, retry: () => undefined };
  return createPage(() => null).show(h(DeletionList, { request }));
}

test.each<[string, Partial<Deletion>]>([
  ['n2', { nodes: [...purged.nodes, { id: 'n2', state: 'away', sinceMs: null }] }],
  ['n1', { nodes: [{ id: 'n1', state: 'cleaning', sinceMs: null }] }],
  ['archive', { archive: { files: 8, left: 1, sinceMs: null, failure: null } }],
  ['archive', { archive: { files: 0, left: 0, sinceMs: null, failure: 'access denied' } }],
  ['backup b2', { backups: [...purged.backups, { id: 'b2', isPurged: false }] }],
])('shows a deletion as pending while %s has its traces, even far down the list', async (location, progress) => {
  const newer = Array.from({ length: 30 }, (_, index) => ({ ...purged, deletion: 100 - index }));
  const text = await showDeletions([...newer, { ...purged, ticket: 'OLD', ...progress }]);
  expect(text).toContain(`OLDPending Still on disk: ${location}Show all 31 deletions`);
});

test.each<[string, Partial<Deletion>]>([
  ['Purged', {}],
  ['Purged (no backup is tracked)', { backups: [] }],
  ['Purged in cell eu', { cell: 'eu' }],
])('states the scope of a finished purge: %s', async (status, fields) => {
  expect((await showDeletions([{ ...purged, ...fields }])).split('DSR-812')[1]?.trim()).toBe(status);
});

test('does not report an incomplete list as empty', async () => {
  expect(await showDeletions([], 'cell us is down')).not.toContain('No deletions');
  expect(await showDeletions([])).toContain('No deletions');
});

test.each([
  ['user.id=1', 'user.id=1 HELD'],
  ['user.id=1 or user.id=2', '(user.id=1 or user.id=2) HELD'],
  ['user.id=1 or user.id=2 last:7d', '(user.id=1 or user.id=2) HELD last:7d'],
  ['note="a last:7d"', 'note="a last:7d" HELD'],
  ['user.id=1 trace>2s', '{user.id=1} trace>2s {HELD}'],
  ['{user.id=1} !{service:a}', '{user.id=1} !{service:a} {HELD}'],
  ['{user.id=1} or {user.id=2} last:7d', '({user.id=1} or {user.id=2}) {HELD} last:7d'],
])('excludes held traces from %s', (where, expected) => {
  const ids = ['ab'.repeat(16), 'cd'.repeat(16)];
  const exclusions = `-trace:${ids[0]} -trace:${ids[1]}`;
  expect(parseQuery(excludeTraces(where, ids))).toEqual(parseQuery(expected.replace('HELD', exclusions)));
});

type SentRequest = RequestInit & { readonly headers: Record<string, string> };

function stubFetch(respond: (path: string, request: SentRequest) => Response): void {
  vi.stubGlobal('fetch', async (path: string, request: SentRequest) => respond(path, request));
  onTestFinished(() => void vi.unstubAllGlobals());
}

const traceIds = ['4bf92f3577b34da6a3ce929d0e0e4736', '000000000000000000000000000000ff'];
const totals = { traces: 2, spans: 5, matching: 2, uncopied: [], gaps: [] };
const chunks = traceIds.map((id) => ({ ...totals, traceIds: [id], searchedTo: null }));

function previewWith(lines: readonly object[], livenessHeaders: Record<string, string> = { [versionHeader]: '2.0.0' }) {
  stubFetch((path) =>
    path === '/livez'
      ? Response.json({}, { headers: livenessHeaders })
      : new Response(lines.map((line) => `${JSON.stringify(line)}\n`).join('')),
  );
  return previewDeletion(
    'prod',
    { where: 'user.id=1', range: null, includesLogSources: false },
    signal,
    () => undefined,
  );
}

test('posts the IDs of all batches of the preview to its tenant', async () => {
  const traces = await previewWith([...chunks, totals]);
  const sent: unknown[] = [];
  stubFetch((path, { headers, body }) => {
    sent.push(path, headers[tenantHeader], Buffer.from(body as Uint8Array).toString('hex'));
    return Response.json(purged);
  });
  await deletePreviewedTraces('prod', traces, 'a&b');
  expect(sent).toEqual(['/api/v1/deletions?spans=5&ticket=a%26b', 'prod', traceIds.join('')]);
});

test.each([
  ['its totals', chunks],
  ['a batch', [...chunks.slice(1), totals]],
])('rejects a preview that lacks %s', async (_, lines) => {
  await expect(previewWith(lines)).rejects.toMatchObject({ code: 'cut-off' });
});

test('refuses to preview on a server of an earlier release', async () => {
  await expect(previewWith([...chunks, totals], {})).rejects.toThrow(/earlier release/);
});

const respondUnavailable = (fields: object = {}): Response =>
  Response.json({ error: { code: 'unavailable', message: 'cell us is down', ...fields } }, { status: 503 });

test('lists the deletions and holds of the cells that respond, with a warning', async () => {
  stubFetch(() => respondUnavailable({ deletions: [purged], holds: [] }));
  expect(await fetchDeletions('prod', signal)).toEqual({ items: [purged], warning: 'cell us is down' });
  expect(await fetchHolds('prod', signal)).toEqual({ items: [], warning: 'cell us is down' });
});

test('warns that the holds may be outdated if there is no quorum', async () => {
  stubFetch((path) => (path.includes('linearizable') ? respondUnavailable() : Response.json({ holds: [] })));
  expect((await fetchHolds('prod', signal)).warning).toContain('may be outdated');
});

test.each([
  [['prod'], ['prod'], { kind: 'allowed', tenant: 'prod' }],
  // Without a tenant in the request, the node would apply it to the one that the user administers.
  [['prod'], ['staging'], { kind: 'denied' }],
  [['prod', 'staging'], ['staging'], { kind: 'choose-tenant', tenants: ['staging'] }],
  [['prod', 'staging'], [], { kind: 'denied' }],
  [['*'], ['default'], { kind: 'choose-tenant', tenants: ['default'] }],
])('decides the access of a reader of %j who administers %j', async (selected, administered: string[], expected) => {
  const page = createPage(() => null);
  stubFetch((_, { headers }) => {
    const allowed = administered.includes(headers[tenantHeader] ?? '');
    return { ok: true, headers: new Headers(), json: async () => ({ allowed }) } as Response;
  });
  access.value = { kind: 'granted', tenantList: { tenants: [], canSelectAny: selected[0] === '*', selected } };
  onTestFinished(() => void (access.value = { kind: 'unknown' }));
  const Access = () => JSON.stringify(useAdminAccess());
  expect(JSON.parse(await page.show(h(Access, {})))).toEqual(expected);
});

test.each([
  [{}, undefined],
  [{ proof: null }, 'none'],
  [{ unproven: 1 }, 'partial'],
  [{ unprovenRecords: 1 }, 'partial'],
  [{ skippedFiles: [{ name: 'spans/a.parquet', problem: 'missing' as const, reason: 'it is gone' }] }, 'unreadable'],
])('finds the shortfall of a proof with %j', (fields, kind) => {
  const response = { proof: 'proof', unproven: 0, provableFromMs: 1, ...fields };
  expect(findProofShortfall('id', response, String)?.kind).toBe(kind);
});
