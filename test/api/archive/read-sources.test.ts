/** Every read covers the sources that its time range needs, or fails and names the range that the log covers. */
import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { jaegerRequests } from '../../../src/api/jaeger/grpc-messages.ts';
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';
import { ReadingProcess } from '../../../src/archive/process/reading-process.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { writeObject } from '../../../src/otlp/write-object.ts';
import { SearchService } from '../../../src/service/searches.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { TestGateway } from '../../gateway/test-gateway.ts';
import { restartWithArchiveOnly } from '../../support/archived-node.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { GrpcClient } from '../../support/grpc-client.ts';
import { deriveTraceId, getJson, type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { recordReadRoutes } from '../query/read-route-fixtures.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('read-sources', afterAll);
const nowMs = Math.floor(Date.now() / minuteMs) * minuteMs;
const archivedMs = nowMs - 30 * minuteMs;
const loggedMs = nowMs - 5 * minuteMs;
/** The starts of a range that needs the archive, and of one that the log covers. */
const oldMs = nowMs - 40 * minuteMs;
const recentMs = nowMs - 10 * minuteMs;
const toIso = (ms: number): string => new Date(ms).toISOString().replace('.000', '');
/** Stands for `logStart` in tables, which are built before it is known. */
const namesLogStart = null;

const modelCall = { 'gen_ai.operation.name': 'chat', 'gen_ai.request.model': 'opal-4' };

function pay(trace: string, startMs: number, amount: number, service = 'Payment'): JsonSpan {
  const values = { amount, customer: trace, ...modelCall, 'gen_ai.conversation.id': trace };
  return { trace, id: `${trace} ${amount}`, service, values, startNs: toNs(startMs), endNs: toNs(startMs + amount) };
}

const createOptions = (name: string, duckdb: string | null = null) => ({
  archive: { location: join(directory, name), everyMs: 1_000, keep: [], duckdb },
});

let readRoutes: readonly string[];
/** The first whole second after the last entry that has expired. */
let logStart: string;
let node: TestNode;
let otherCell: TestNode;
let gateway: TestGateway;

beforeAll(async () => {
  const options = createOptions('archive');
  [node, readRoutes] = await recordReadRoutes(() => TestNode.start(options));
  const archived = [pay('ada', archivedMs, 100), pay('split', archivedMs, 20), pay('eve', archivedMs, 3, 'Retired')];
  await sendSpans(node.url, archived);
  node = await restartWithArchiveOnly(node, options, archived.length);
  await sendSpans(node.url, [pay('bob', loggedMs, 5), pay('split', loggedMs + 1, 2)]);
  const { retention } = await getJson<ApiResponse<'getClusterStatus'>>(`${node.url}/api/v1/cluster`, {});
  logStart = toIso(1_000 * (Math.floor((retention?.trimmedToMs ?? 0) / 1_000) + 1));
  otherCell = await TestNode.start();
  const cells = [node, otherCell].map(({ url }, index) => ({ name: `c${index}`, state: 'write', urls: [url] }));
  writeFileSync(join(directory, 'cells.json'), JSON.stringify({ cells }));
  gateway = await TestGateway.start({ cells: join(directory, 'cells.json') });
  await eventually('the gateway knows that a cell has an archive', async () => {
    const response = await fetch(`${gateway.url}/api/v1/traces?from=${oldMs}&limit=1`);
    return (await response.text()).includes('includesArchive');
  });
});
afterEach(() => vi.restoreAllMocks());
afterAll(async () => {
  await gateway.stop();
  await Promise.all([node.stop(), otherCell.stop()]);
});

type Query = (fromMs: number) => string;

const native =
  (parameters = ''): Query =>
  (fromMs) =>
    `from=${fromMs}&${parameters}`;
const tempo =
  (q: string): Query =>
  (fromMs) =>
    `q=${encodeURIComponent(q)}&start=${fromMs / 1_000}&end=${nowMs / 1_000}`;
const jaeger: Query = (fromMs) => `query.startTimeMin=${toIso(fromMs)}&query.startTimeMax=${toIso(nowMs)}`;
const adaId = deriveTraceId('ada');

/** Each has a path, its query, and a text that is in the response only if the archive was read. */
const archiveReads: readonly (readonly [string, Query, string])[] = [
  ['/api/v1/traces', native(), adaId],
  ['/api/v1/traces', native('timeout=max'), adaId],
  ['/api/v1/traces', native('order=oldest'), adaId],
  ['/api/v1/traces', native('order=longest&timeout=max'), adaId],
  ['/api/v1/turns', native(), adaId],
  ['/api/v1/aggregate', native('measure=sum(amount)'), '"values":[130]'],
  ['/api/v1/groups', native('by=customer'), '"value":"ada"'],
  ['/api/v1/export/groups', native('measure=sum(amount)'), '\r\n130\r\n'],
  ['/api/v1/export/spans', native(), adaId],
  ['/tempo/api/search', tempo('{ span.amount > 0 }'), adaId],
  ['/jaeger/api/traces', (fromMs) => `service=Payment&start=${fromMs}000`, adaId],
  ['/jaeger/api/v3/traces', jaeger, adaId],
  ['/jaeger/api/v3/trace-summaries', jaeger, adaId],
  ['/zipkin/api/v2/traces', (fromMs) => `lookback=${nowMs - fromMs}&endTs=${nowMs}`, adaId],
  ['/zipkin/api/v2/traces', (fromMs) => `serviceName=retired&lookback=${nowMs - fromMs}`, deriveTraceId('eve')],
];

const toRequest = ([path, query]: (typeof archiveReads)[number]): readonly [string, Query] => [path, query];

/** The reads that the archive cannot answer. */
const refusedReads: readonly (readonly [string, Query])[] = [
  ['/api/v1/aggregate', native('q={service:Payment} {amount>1}')],
  ['/api/v1/aggregate', native('by=root.customer')],
  ['/api/v1/groups', native('by=customer&q={service:Payment} !{error}')],
  ['/api/v1/export/groups', native('measure=cost')],
  ['/api/v1/export/spans', native('q={service:Payment} {amount>1}')],
  ['/api/v1/usage', native()],
  ['/api/v1/traces/differences', native('q=amount>4')],
  ['/tempo/api/metrics/query_range', tempo('{} | rate()')],
  ['/tempo/api/metrics/query', tempo('{} | count_over_time()')],
];

/** The statistics of the overview pages. */
const overviews = ['traces/histogram', 'usual', 'services', 'services/red', 'services/:service/red', 'map'];

const otherRoutes = {
  lookups: /\/traces?\/:traceId|traceMany/,
  listingsAndOverviewsOfOtherApis:
    /\/(?:operations|attributes|conditions|tags?|spans|remoteServices|autocomplete\w+|dependencies)\b|^\/(?:jaeger|zipkin)\/.*\/(?:services|metrics)\b/,
  followersOfTheLog: /^\/api\/v1\/(?:events|tail|changes|alerts|traces\/join)\b/,
  withoutSpans:
    /^\/api\/v1\/(?:cluster|deletions|tenants|team-settings|prices|query-warnings|openapi|traces\/archived)\b/,
  testedByTool: /\/mcp$/,
};

test('every read route has a rule for the archive', () => {
  const paths = [...archiveReads, ...refusedReads].map(([path]) => path);
  const tested = new Set([...paths, ...overviews.map((path) => `/api/v1/${path}`)]);
  const hasRule = (path: string): boolean =>
    tested.has(path) || Object.values(otherRoutes).some((pattern) => pattern.test(path));
  expect(readRoutes.filter((route) => !hasRule(route.split(' ')[1] ?? ''))).toEqual([]);
});

/** Returns a function that counts how often a node has opened the archive for a search or a scan. */
function spyOnArchive(): () => number {
  const searches = vi.spyOn(ReadingProcess.prototype, 'findCandidates');
  const views = vi.spyOn(SearchService.prototype, 'withSearchView');
  return () => searches.mock.calls.length + views.mock.calls.filter((call) => call[3] === true).length;
}

type Page = ApiResponse<'searchTraces'>;
const traceNames = new Map(['ada', 'bob', 'eve', 'split'].map((name) => [deriveTraceId(name), name]));
const listNames = ({ traces }: Page): string[] => traces.map(({ traceId }) => traceNames.get(traceId) ?? traceId);

async function readPages(url: string, parameters: Record<string, string>, headers = {}): Promise<Page[]> {
  const pages = [await getJson<Page>(`${url}/api/v1/traces`, parameters, headers)];
  for (let after = pages[0]?.next; after != null && pages.length < 10; after = pages.at(-1)?.next)
    pages.push(await getJson<Page>(`${url}/api/v1/traces`, { ...parameters, after }, headers));
  return pages;
}

describe.each(['node', 'gateway'])('on a %s', (target) => {
  const getServer = () => (target === 'node' ? node : gateway);
  async function read(path: string, query: string, headers = {}) {
    const response = await fetch(`${getServer().url}${path}?${query}`, { headers });
    return { status: response.status, gaps: response.headers.get('quorate-gaps'), text: await response.text() };
  }
  const isRefused = ([path]: (typeof archiveReads)[number]): boolean =>
    target === 'gateway' && path === '/api/v1/export/spans';

  test.each(archiveReads.filter((row) => !isRefused(row)))(
    '%s includes the archive only if the range needs it (%#)',
    async (path, query, archivedText) => {
      const countArchiveReads = spyOnArchive();
      const recent = await read(path, query(recentMs));
      expect([recent.status, recent.text.includes(archivedText), countArchiveReads()]).toEqual([200, false, 0]);
      expect(await read(path, query(oldMs))).toEqual({
        status: 200,
        gaps: null,
        text: expect.stringContaining(archivedText),
      });
    },
  );

  test.each([...refusedReads, ...archiveReads.filter(isRefused).map(toRequest)])(
    '%s fails if it cannot read the archive, and names a start that works (%#)',
    async (path, query) => {
      expect(await read(path, query(oldMs))).toMatchObject({ status: 400, text: expect.stringContaining(logStart) });
      // The first step of a metric begins before its start.
      const startMs = path.startsWith('/tempo') ? recentMs : Date.parse(logStart);
      expect(await read(path, query(startMs))).toMatchObject({ status: 200 });
    },
  );

  test.each([...archiveReads.map(toRequest), ...refusedReads].filter(([path]) => path.startsWith('/api/')))(
    '%s reads only the log with archive=false, and reports the gap (%#)',
    async (path, query) => {
      const { status, gaps, text } = await read(path, `${query(oldMs)}&archive=false`, {
        accept: 'application/x-ndjson',
      });
      expect([status, `${gaps} ${text}`]).toEqual([200, expect.stringContaining('expired')]);
      expect(text).not.toContain(adaId);
    },
  );

  test.each(overviews)('/%s stays on the log, and reports where that begins', async (path) => {
    const query = `from=${oldMs}${path === 'services/red' ? '&service=Payment' : ''}`;
    expect(await read(`/api/v1/${path.replace(':service', 'Payment')}`, query)).toMatchObject({
      status: 200,
      gaps: expect.stringContaining(`expired; archived=true; logFromMs=${Date.parse(logStart)}`),
    });
  });

  test.each(['/tempo/api/search', '/jaeger/api/traces?service=Payment&', '/zipkin/api/v2/traces'])(
    '%s stays on the log without a start',
    async (path) => {
      const { status, text } = await read(path, '');
      expect([status, text.includes(deriveTraceId('bob')), text.includes(adaId)]).toEqual([200, true, false]);
    },
  );

  test("Jaeger's gRPC API includes the archive", async () => {
    const client = new GrpcClient(getServer().grpcAddress);
    onTestFinished(() => client.close());
    const query = { startTimeMin: { seconds: oldMs / 1_000 }, startTimeMax: { seconds: nowMs / 1_000 } };
    const request = writeObject(jaegerRequests.querySearch, { query });
    const { code, messages } = await client.readStream('/jaeger.api_v3.QueryService/FindTraces', request);
    expect([code, Buffer.concat(messages).includes(adaId, 'hex')]).toEqual([0, true]);
  });

  test.each([
    ['service:Payment', ['split', 'bob'], ['ada']],
    ['customer=ada', [], ['ada']],
    [`trace:${adaId}`, [], ['ada']],
    // Each of these needs a span of `split` from the archive.
    ['{amount=2} {amount=20}', [], ['split']],
  ])('a search for %s without a start lists the log first, and no trace twice', async (q, inLog, inArchive) => {
    const countArchiveReads = spyOnArchive();
    const first = await getJson<Page>(`${getServer().url}/api/v1/traces`, { q });
    expect([listNames(first), first.isArchiveNext, countArchiveReads()]).toEqual([inLog, true, 0]);
    const pages = await readPages(getServer().url, { q, limit: '1' });
    expect(pages.flatMap(listNames)).toEqual([...inLog, ...inArchive]);
    expect(pages.at(-1)).toMatchObject({ next: null, includesArchive: true });
    expect(pages.at(-1)?.gaps).toBeUndefined();
  });

  test.each([
    ['{service:Payment} !{amount=100}', { from: String(recentMs) }, ['bob', 'split']],
    ['{service:Payment} !{amount=20}', { from: String(recentMs) }, ['bob']],
    ['{service:Payment} !{amount=20}', {}, ['ada', 'bob']],
  ])('a search for %s with %j decides a partly archived trace in the archive', async (q, range, names) => {
    const pages = await readPages(getServer().url, { q, limit: '1', ...range });
    expect(pages.flatMap(listNames).toSorted()).toEqual(names);
    expect(pages.flatMap(({ gaps = [] }) => gaps).filter((gap) => gap !== 'more-pages')).toEqual([]);
  });

  test('the steps of an export that precede all archived spans are complete', async () => {
    const { text } = await read('/api/v1/export/groups', `from=${nowMs - 60 * minuteMs}&to=${nowMs}&step=20m`);
    expect(text.match(/(?<=,)\d+/g)?.reduce((sum, count) => sum + Number(count), 0)).toBe(5);
  });

  test('a search with an older start has the same pages as one with archive=true', async () => {
    const parameters = { from: String(oldMs), limit: '1' };
    const listPages = async (extra = {}) =>
      (await readPages(getServer().url, { ...parameters, ...extra })).flatMap(listNames);
    const names = await listPages();
    expect([names.length, names]).toEqual([4, await listPages({ archive: 'true' })]);
  });

  test('a streamed search has the cursor into the archive, which archive=false rejects', async () => {
    const { text } = await read('/api/v1/traces', 'q=customer=ada', { accept: 'application/x-ndjson' });
    const query = `q=customer=ada&after=${encodeURIComponent((JSON.parse(text) as Page).next ?? '')}`;
    expect((await read('/api/v1/traces', query, { accept: 'application/x-ndjson' })).text).toContain(adaId);
    expect((await read('/api/v1/traces', `${query}&archive=false`)).status).toBe(400);
  });

  test.each([
    ['find_traces', { query: 'amount>0' }, adaId],
    ['aggregate_spans', { query: '', measures: ['sum(amount)'] }, '\n130\n'],
    ['group_spans', { query: '', by: 'customer' }, '"ada"'],
    ['read_conversation', { conversation: 'ada' }, 'opal-4'],
    ['list_usage', {}, namesLogStart],
    ['explain_traces', { query: 'amount>4' }, namesLogStart],
  ])('the MCP tool %s includes the archive, or names a start that works', async (name, args, text) => {
    const client = new Client({ name: 'test', version: '1' });
    await client.connect(new StreamableHTTPClientTransport(new URL(`${getServer().url}/mcp`)));
    onTestFinished(() => client.close());
    const { content, isError = false } = await client.callTool({ name, arguments: args });
    expect([isError, content]).toMatchObject([
      text === namesLogStart,
      [{ text: expect.stringContaining(text ?? logStart) }],
    ]);
    if (name === 'read_conversation') return;
    expect(await client.callTool({ name, arguments: { ...args, archive: false } })).toEqual({
      content: [{ type: 'text', text: expect.stringContaining('only in the archive, which was not read') }],
    });
  });
});

test('a gateway of release 1.2.0 gets only the log, unless it asks for the archive', async () => {
  const pages = await readPages(node.url, { from: String(oldMs) }, { 'quorate-gateway': '1' });
  expect(pages.flatMap(listNames)).toEqual(['split', 'bob']);
  expect(pages.at(-1)?.gaps?.join()).toContain('archived=true');
});

test.each([
  [['trace', 'search', 'customer=ada', '--json'], 0, adaId],
  [['trace', 'search', 'customer=ada', '--archive=false'], 0, namesLogStart],
  [['trace', 'aggregate', '--measure', 'sum(amount)', '--json'], 0, '"values":[130]'],
  [['trace', 'aggregate', '--measure', 'sum(amount)', '--json', '--archive=false'], 0, '"values":[7]'],
  [['trace', 'export'], 0, adaId],
  [['services'], 1, namesLogStart],
])('quorate %j exits with %i', async (args, code, text) => {
  const result = await runCli([...args, '--url', node.url]);
  expect([result.code, result.stdout + result.stderr]).toEqual([code, expect.stringContaining(text ?? logStart)]);
});

describe('with tenants', () => {
  const tokens = [
    { name: 'a', tenants: ['a'], roles: ['read', 'admin'] },
    { name: 'b', tenants: ['b'], roles: ['read'] },
    { name: 'retired', tenants: ['a'], roles: ['read'], services: ['Retired'] },
  ].map((token) => ({ ...token, sha256: createHash('sha256').update(token.name).digest('hex') }));
  const options = createOptions('tenants');
  const auth = join(directory, 'auth.json');
  const as = (token: string) => ({ authorization: `Bearer ${token}` });
  let tenantNode: TestNode;

  beforeAll(async () => {
    writeFileSync(auth, JSON.stringify({ tokens }));
    tenantNode = await TestNode.start({ ...options, trustsTenantHeader: true });
    const spans = [pay('ada', archivedMs, 100), pay('eve', archivedMs - 1, 3, 'Retired')];
    await sendSpans(tenantNode.url, spans, { 'x-scope-orgid': 'a' });
    await sendSpans(tenantNode.url, [pay('ada', archivedMs, 40)], { 'x-scope-orgid': 'b' });
    tenantNode = await restartWithArchiveOnly(tenantNode, { ...options, auth }, 3);
  });
  afterAll(() => tenantNode.stop());

  async function readAll(token: string): Promise<unknown[]> {
    const { url } = tenantNode;
    const report = await getJson<ApiResponse<'aggregateSpans'>>(
      `${url}/api/v1/aggregate`,
      { measure: 'sum(amount)' },
      as(token),
    );
    const ordered = await getJson<Page>(`${url}/api/v1/traces`, { order: 'longest' }, as(token));
    return [report.total.values[0], (await readPages(url, {}, as(token))).flatMap(listNames), listNames(ordered)];
  }

  test.each([
    ['a', 103, ['ada', 'eve']],
    ['b', 40, ['ada']],
    ['retired', 3, ['eve']],
  ])('the reader %s gets only its own archived spans', async (token, sum, names) => {
    expect(await readAll(token)).toEqual([sum, names, names]);
  });

  test('the start that an error names does not reveal the times of other tenants', async () => {
    const response = await fetch(`${tenantNode.url}/api/v1/usage`, { headers: as('b') });
    const { error } = (await response.json()) as { error: { logFromMs: number } };
    expect([error.logFromMs % minuteMs, error.logFromMs > nowMs]).toEqual([0, true]);
  });

  test('a deleted trace is missing at once, in its tenant only', async () => {
    const tokenFile = join(directory, 'token');
    writeFileSync(tokenFile, 'a', { mode: 0o600 });
    const deletion = await runCli(['trace', 'delete', adaId, '--url', tenantNode.url, '--token-file', tokenFile]);
    expect(deletion).toMatchObject({ code: 0 });
    // The purge can replace a file during a search, which then fails with a retryable error.
    await expect.poll(() => readAll('a')).toEqual([3, ['eve'], ['eve']]);
    await expect.poll(() => readAll('b')).toEqual([40, ['ada'], ['ada']]);
  });
});

test.each([
  ['DuckDB', createOptions('archive', join(directory, 'no-duckdb')), 409],
  ['--archive', {}, 400],
])('without %s, a search that needs the archive fails, and names a start that works', async (name, options, status) => {
  await node.stopAndKeepData();
  node = await TestNode.start(options, node.dataDir);
  const { next } = await getJson<Page>(`${node.url}/api/v1/traces`, {});
  for (const path of [
    `api/v1/traces?from=${oldMs}`,
    `api/v1/traces?after=${encodeURIComponent(next ?? '')}`,
    `jaeger/api/v3/traces?${jaeger(oldMs)}`,
  ]) {
    const response = await fetch(`${node.url}/${path}`, { headers: { accept: 'application/x-ndjson' } });
    expect([response.status, await response.text()]).toEqual([status, expect.stringMatching(`${name}.*${logStart}`)]);
  }
  expect((await readPages(node.url, { from: String(recentMs) })).flatMap(listNames)).toEqual(['split', 'bob']);
});
