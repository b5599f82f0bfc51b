/** A gateway does not silently skip the archive of a cell in which only some members run with `--archive`. */
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';
import { createFederationOptions, type FederatedReads } from '../../../src/gateway/federation/federated-reads.ts';
import { realCodec as codec } from '../../../src/platform/real/codec.ts';
import { openRealExecutor } from '../../../src/platform/real/executor.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { createArchiveUnreadableError, requireArchiveHeader } from '../../../src/service/archive/archive-lookup.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { eventually } from '../../support/quorate-client.ts';
import { createCell, FakeMember, respondUnavailable } from '../fake-members.ts';
import { createAnonymousReads } from './federated-cells.ts';

const traceId = 'ab'.repeat(16);
const time = { fromNs: 0n, toNs: 2_000n };
const unreadableArchive = { code: 'unavailable', message: expect.stringContaining('--archive') as string };
let archiving: FakeMember;
let plain: FakeMember;

/** Serves empty pages. With `hasCandidate`, a search finds one trace, which a member with the archive fails to read. */
function serve(member: FakeMember, { hasCandidate = false } = {}): void {
  member.onRequest = (request, response) => {
    const { pathname, searchParams } = new URL(request.url ?? '', member.url);
    const send = (status: number, body: object): void =>
      void response.writeHead(status, { 'quorate-applied-index': 1 }).end(JSON.stringify(body));
    const hasArchive = (member.archive?.settings ?? null) !== null;
    if (pathname === '/api/v1/cluster') return member.onProbe(request, response);
    if (requireArchiveHeader in request.headers && member.archive?.holdsBack === true && !hasArchive)
      return send(503, { error: { code: 'unavailable', message: createArchiveUnreadableError().message } });
    if (pathname.endsWith('/archived')) return send(200, { hasArchive, files: 0, bytes: 0 });
    if (pathname.endsWith(traceId))
      return hasArchive && hasCandidate
        ? respondUnavailable(request, response)
        : send(404, { error: { code: 'not-found' } });
    if (searchParams.get('archive') === 'true' && !hasArchive)
      return send(400, { error: { code: 'bad-request', message: 'this node has no archive' } });
    const traces = hasCandidate ? [{ traceId, rankNs: '1000', archived: true }] : [];
    send(200, { traces, searchedTo: null, next: null });
  };
}

beforeEach(async () => {
  [archiving, plain] = await Promise.all([FakeMember.start('n1'), FakeMember.start('n2')]);
  // Both report that the cluster is archiving (`holdsBack`), but only a member with `--archive` has settings.
  archiving.archive = { holdsBack: true, settings: { keep: [] } };
  plain.archive = { holdsBack: true, settings: null };
  for (const member of [archiving, plain]) {
    member.clusterId = 'c1';
    serve(member);
  }
});
afterEach(() => Promise.all([archiving.stop(), plain.stop()]));

async function connect(...members: readonly FakeMember[]): Promise<FederatedReads> {
  const clock = new ManualClock();
  const urls = members.map(({ url }) => url);
  const cell = createCell(urls, clock);
  onTestFinished(() => cell.close());
  await eventually('the probes', async () => cell.members.every(({ hasResponded }) => hasResponded));
  const targets = { cells: () => [cell], getLookupTargets: () => cell.lookupTargets };
  return createAnonymousReads(createFederationOptions({ clock, codec, executor: openRealExecutor(), ...targets }));
}

const operations = {
  search: ({ searches }: FederatedReads) => {
    const archive = new AbortController().signal;
    return searches.readPage(
      { query: parseQuery(''), time, limit: 1, after: null, timeBudgetMs: 1_000, archive },
      null,
    );
  },
  estimate: ({ searches }: FederatedReads) => searches.estimateArchiveSearch(time),
  lookup: (reads: FederatedReads) => reads.read(Buffer.from(traceId, 'hex'), null),
};

test.each(['search', 'estimate', 'lookup'] as const)('every %s goes to the member with the archive', async (name) => {
  const reads = await connect(archiving, plain);
  for (let n = 0; n < 12; n += 1) await operations[name](reads);
  expect(archiving.requestCount).toBeGreaterThanOrEqual(12);
  expect(plain.requestCount).toBe(0);
});

test.each(['search', 'estimate'] as const)('the %s fails if no member can read the archive', async (name) => {
  await expect(operations[name](await connect(plain))).rejects.toMatchObject(unreadableArchive);
});

test('a search fails if its member has restarted without the archive since the last probe', async () => {
  const reads = await connect(archiving);
  archiving.archive = plain.archive;
  await expect(operations.search(reads)).rejects.toMatchObject(unreadableArchive);
});

test('a search that a cell rejects regardless of its archive is a bad request', async () => {
  archiving.onRequest = (request, response) =>
    request.url?.startsWith('/api/v1/cluster') === true
      ? archiving.onProbe(request, response)
      : void response.writeHead(400).end(JSON.stringify({ error: { code: 'bad-request' } }));
  await expect(operations.search(await connect(archiving))).rejects.toMatchObject({ code: 'bad-request' });
});

test('a search fails if only a member without the archive could look up a candidate', async () => {
  for (const member of [archiving, plain]) serve(member, { hasCandidate: true });
  await expect(operations.search(await connect(archiving, plain))).rejects.toMatchObject(unreadableArchive);
});

test.each([null, { holdsBack: false, settings: null }])(
  'only the log is searched if the cluster is not archiving (archive status %j)',
  async (archive) => {
    plain.archive = archive;
    expect(await operations.search(await connect(plain))).toMatchObject({ traces: [], end: { next: null } });
  },
);
