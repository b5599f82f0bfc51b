/** Runs the commands as a user would, against a mock node with scripted responses. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { createServer, type IncomingMessage, type Server } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { version } from '../../src/common/version.ts';
import { invalidTraceIdMessage } from '../../src/otlp/trace-id.ts';
import { encodeSpansAsExport } from '../otlp/bytes.ts';
import { deepTest, sampleCases } from '../support/depth.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { bytesField, fixed64Field } from '../support/protobuf-writer.ts';
import { checkoutLauncher, runCli } from './run-quorate.ts';
import { withVersion } from './mock-version.ts';

const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';

interface MockResponse {
  readonly status: number;
  /** Bytes and strings are sent unchanged, and anything else as JSON. */
  readonly body: unknown;
  readonly headers?: Record<string, string>;
}
let server: Server | undefined;
afterEach(() => server?.close());

/**
 * Starts a node that sends the responses in order, and then repeats the last one. Records requests and their bodies.
 */
async function startMockNode(
  ...responses: MockResponse[]
): Promise<{ url: string; requests: IncomingMessage[]; bodies: string[] }> {
  const requests: IncomingMessage[] = [];
  const bodies: string[] = [];
  server = createServer(
    withVersion((request, response) => {
      const {
        status,
        body,
        headers = {},
      } = responses[Math.min(requests.length, responses.length - 1)] ?? { status: 500, body: '' };
      requests.push(request);
      request.setEncoding('utf8').on('data', (text: string) => bodies.push(text));
      response.writeHead(status, { 'content-type': 'application/json', ...headers });
      response.end(typeof body === 'string' || body instanceof Uint8Array ? body : JSON.stringify(body));
    }),
  );
  await new Promise<void>((resolve) => server?.listen(0, '127.0.0.1', resolve));
  const address = server.address();
  const port = typeof address === 'object' && address !== null ? address.port : 0;
  return { url: `http://127.0.0.1:${port}`, requests, bodies };
}

const encodeSpan = (number: number): Uint8Array =>
  Buffer.concat([
    bytesField(1, Buffer.from(traceId, 'hex')),
    bytesField(2, Buffer.from(`a1a2a3a4a5a6a7a${number}`, 'hex')),
    bytesField(5, `GET /${number}`),
    fixed64Field(7, BigInt(1_000 + number)),
    fixed64Field(8, 2_000n),
  ]);
const createJsonSpan = (number: number): object => ({
  traceId,
  spanId: `a1a2a3a4a5a6a7a${number}`,
  name: `GET /${number}`,
  startTimeUnixNano: String(1_000 + number),
  endTimeUnixNano: '2000',
});
const createJsonTrace = (...numbers: number[]): object => ({
  resourceSpans: [{ scopeSpans: [{ spans: numbers.map(createJsonSpan) }] }],
});

/**
 * Creates a response with the numbered spans, and a link to the next page if `next` is given. `partial` is the
 * `quorate-gaps` header, which lists why spans are missing.
 */
function createPage(
  numbers: readonly number[],
  next?: string,
  partial = next === undefined ? undefined : 'more-pages',
): MockResponse {
  const pagingHeaders = {
    ...(partial === undefined ? {} : { 'quorate-gaps': partial }),
    ...(next === undefined ? {} : { link: `<${next}>; rel="next"` }),
  };
  const body = numbers.length === 0 ? new Uint8Array(0) : encodeSpansAsExport(...numbers.map(encodeSpan));
  return { status: 200, body, headers: { 'content-type': 'application/x-protobuf', ...pagingHeaders } };
}

describe('quorate trace get', () => {
  it('prints a tree, without colors if stdout is not a terminal', async () => {
    const { url, requests } = await startMockNode(createPage([1]));
    const { code, stdout, stderr } = await runCli(['trace', 'get', traceId.toUpperCase(), '--url', url]);
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    expect(stdout).toContain('unknown service  GET /1');
    expect(stdout).not.toContain('\u001B');
    expect(requests.map((request) => request.url)).toEqual([
      `/api/v1/traces/${traceId}`,
      // The command also fetches the usual durations of the trace's operations.
      expect.stringContaining('/api/v1/usual?q='),
    ]);
  });

  it('prints OTLP JSON, and reads every flag from the environment', async () => {
    const { url, requests } = await startMockNode(createPage([1]));
    const environment = { QUORATE_URL: url, QUORATE_FORMAT: 'json', QUORATE_CONSISTENCY: 'stale' };
    const { code, stdout } = await runCli(['trace', 'get', traceId], environment);
    expect({ code, stdout }).toEqual({ code: 0, stdout: `${JSON.stringify(createJsonTrace(1))}\n` });
    expect(requests[0]?.url).toContain('consistency=stale');
  });

  it('merges the pages of a large trace in order, and deduplicates spans', async () => {
    const path = `/api/v1/traces/${traceId}?after=`;
    const { url, requests } = await startMockNode(
      createPage([3, 2], `${path}7`),
      createPage([], `${path}9`),
      createPage([1, 2]),
    );
    const { code, stdout } = await runCli(['trace', 'get', traceId, '--url', url, '--format', 'json']);
    expect({ code, stdout }).toEqual({ code: 0, stdout: `${JSON.stringify(createJsonTrace(1, 2, 3))}\n` });
    expect(requests.map((request) => request.url).slice(1)).toEqual([`${path}7`, `${path}9`]);
  });

  it.each(
    sampleCases(3, [
      ['the first page', ['more-pages, expired', 'more-pages', undefined]],
      ['a middle page', ['more-pages', 'more-pages,expired', undefined]],
      ['the last page', ['more-pages', 'more-pages', 'expired']],
    ]),
  )('merges the pages of a partly expired trace, and reports the expiry flagged on %s', async (_, partial) => {
    const path = `/api/v1/traces/${traceId}?after=`;
    const responses = [
      createPage([1], `${path}7`, partial[0]),
      createPage([2], `${path}9`, partial[1]),
      createPage([3], undefined, partial[2]),
    ];
    const message = 'Part of this trace has expired.\n';
    const json = await startMockNode(...responses);
    expect(await runCli(['trace', 'get', traceId, '--url', json.url, '--json'])).toEqual({
      code: 0,
      stdout: `${JSON.stringify(createJsonTrace(1, 2, 3))}\n`,
      stderr: message,
    });
    server?.close();
    const tree = await startMockNode(...responses);
    const { code, stdout, stderr } = await runCli(['trace', 'get', traceId, '--url', tree.url]);
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    expect(stdout).toContain('GET /3');
    expect(stdout.endsWith(`\n\n${message}`)).toBe(true);
  });

  it('prints the trace but exits with code 1 if a gateway left out a cell', async () => {
    const { url } = await startMockNode(createPage([1], undefined, 'cell-unreachable; cell=b'));
    expect(await runCli(['trace', 'get', traceId, '--url', url, '--json', '--consistency', 'stale'])).toEqual({
      code: 1,
      stdout: `${JSON.stringify(createJsonTrace(1))}\n`,
      stderr: 'Cell b is unavailable, so the result may be incomplete.\n',
    });
  });

  deepTest('a search also exits with code 1 if a gateway left out a cell', async () => {
    const body = Buffer.from(`${JSON.stringify({ searchedTo: null, next: null })}\n`);
    const headers = { 'content-type': 'application/x-ndjson', 'quorate-gaps': 'cell-unreachable; cell=b' };
    const { url } = await startMockNode({ status: 200, body, headers });
    expect(await runCli(['trace', 'search', 'error', '--url', url, '--json', '--consistency', 'stale'])).toEqual({
      code: 1,
      stdout: '',
      stderr: 'Cell b is unavailable, so the result may be incomplete.\n',
    });
  });

  deepTest('reports a trace as not found if all of its spans have expired', async () => {
    const { url } = await startMockNode(createPage([], undefined, 'expired'));
    const { code, stderr } = await runCli(['trace', 'get', traceId, '--url', url]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: expect.stringContaining(`trace ${traceId} not found`),
    });
  });

  deepTest('prints no spans if a page fails', async () => {
    const body = { error: { code: 'damaged', message: 'entry 9 of the log is damaged: ask another node' } };
    const next = `/api/v1/traces/${traceId}?after=7`;
    const { url } = await startMockNode(createPage([1], next), { status: 503, body, headers: { 'retry-after': '1' } });
    expect(await runCli(['trace', 'get', traceId, '--url', url, '--format', 'json'])).toEqual({
      code: 1,
      stdout: '',
      stderr: `the node at ${url} is unavailable (503: entry 9 of the log is damaged: ask another node): retry in 1s\n`,
    });
  });

  it.each(
    sampleCases(3, [
      ['omits the link to the next page', undefined],
      ['links to the same page again', `/api/v1/traces/${traceId}?after=7`],
      ['omits the link on a partly expired page', undefined, 'more-pages, expired'],
    ]),
  )('fails if the node %s', async (_, next, partial: string = 'more-pages') => {
    const { url } = await startMockNode(createPage([1], next, partial));
    const { code, stdout, stderr } = await runCli(['trace', 'get', traceId, '--url', url]);
    expect({ code, stdout }).toEqual({ code: 1, stdout: '' });
    expect(stderr).toMatch(
      /^the node at http\S+ returned page \d of the trace without a valid link to the next page: [^\n]+\n$/,
    );
  });

  deepTest('returns to an earlier page if the node asks for it after spans have expired', async () => {
    const [archivePage, logPage] = ['a', '7'].map((cursor) => `/api/v1/traces/${traceId}?after=${cursor}`);
    const pages = [
      createPage([1], archivePage),
      createPage([2], logPage),
      createPage([], archivePage),
      createPage([3]),
    ];
    const { url } = await startMockNode(...pages);
    const { code, stdout } = await runCli(['trace', 'get', traceId, '--url', url]);
    expect([code, stdout.match(/GET \/\d/g)]).toEqual([0, ['GET /1', 'GET /2', 'GET /3']]);
  });

  deepTest('reports a trace as not found if all pages are empty', async () => {
    const { url } = await startMockNode(createPage([], `/api/v1/traces/${traceId}?after=7`), createPage([]));
    const { code, stderr } = await runCli(['trace', 'get', traceId, '--url', url]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: expect.stringContaining(`trace ${traceId} not found`),
    });
  });

  it('reports an unknown trace as not found', async () => {
    const { url } = await startMockNode({
      status: 404,
      body: { error: { code: 'not-found', message: 'no such trace' } },
    });
    expect(await runCli(['trace', 'get', traceId, '--url', url])).toEqual({
      code: 1,
      stdout: '',
      stderr: expect.stringContaining(`trace ${traceId} not found`),
    });
  });

  it.each([
    ['cp', false],
    ['ap', true],
  ])('mentions replication lag for an unknown trace only in ap mode: %s', async (mode, isMentioned) => {
    const { url } = await startMockNode({
      status: 404,
      body: { error: { code: 'not-found', message: 'no such trace' } },
      headers: { 'quorate-mode': mode },
    });
    const { code, stderr } = await runCli(['trace', 'get', traceId, '--url', url]);
    expect([code, /\bap\b/.test(stderr)]).toEqual([1, isMentioned]);
  });

  it('reports a lost quorum, with the retry delay', async () => {
    const body = { error: { code: 'unavailable', message: 'No majority of the cluster answers.' } };
    const { url } = await startMockNode({ status: 503, body, headers: { 'retry-after': '2' } });
    expect(await runCli(['trace', 'get', traceId, '--url', url])).toEqual({
      code: 1,
      stdout: '',
      stderr: `the node at ${url} is unavailable (503: No majority of the cluster answers): retry in 2s\n`,
    });
  });

  deepTest('reports a server that is not a Quorate node', async () => {
    const { url } = await startMockNode({ status: 200, body: '<html>' });
    const { code, stderr } = await runCli(['trace', 'get', traceId, '--url', url]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: `the server at ${url} is not a Quorate node (expected a trace in the response): set --url to a node's HTTP address\n`,
    });
  });

  it('reports a refused connection', async () => {
    const { url } = await startMockNode(createPage([1]));
    await new Promise((resolve) => server?.close(resolve));
    const { code, stderr } = await runCli(['trace', 'get', traceId, '--url', url]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: `failed to connect to ${url} (connection refused): start the node, or use --url to select another\n`,
    });
  });

  it('rejects an invalid trace ID without sending a request', async () => {
    const { code, stderr } = await runCli(['trace', 'get', 'xyz']);
    expect({ code, stderr }).toEqual({ code: 1, stderr: `"xyz" ${invalidTraceIdMessage}\n` });
  });
});

describe('quorate cluster status', () => {
  const member = { voter: true, learner: false, replaces: null, connected: true, ready: true, recovering: false };
  const [n1, n2, n3] = [
    {
      ...member,
      id: 'n1',
      peer: 'h1:4319',
      http: 'http://h1:4318',
      role: 'leader',
      appliedIndex: 120,
      matchIndex: 123,
      lagMs: 0,
    },
    {
      ...member,
      id: 'n2',
      peer: 'h2:4319',
      http: null,
      role: 'follower',
      appliedIndex: 9,
      matchIndex: 9,
      lagMs: 40,
      recovering: true,
    },
    {
      ...member,
      id: 'n3',
      peer: 'h3:4319',
      http: null,
      role: 'unknown',
      connected: false,
      ready: false,
      appliedIndex: null,
      matchIndex: 7,
      lagMs: 12_000,
    },
  ];
  const status = {
    mode: 'cp',
    id: 'n1',
    clusterId: 'c1',
    role: 'leader',
    leader: 'n1',
    term: 4,
    commitIndex: 123,
    appliedIndex: 120,
    formatLevel: null,
    waiting: null,
    joint: false,
    applicants: [],
    unsettled: [],
    disagreements: [],
    brokenLinks: [],
    backups: [],
    archive: null,
    retention: { ageMs: null, bytes: null, trimmedTo: 0, trimmedToMs: null },
    retentionPolicy: null,
  };

  deepTest('reports spans that are not replicated yet', async () => {
    // `uncopied` is the API's name for a member's unreplicated spans.
    const uncopied = { blocks: 3, spans: 24, bytes: 812_000, ageMs: 112 };
    const members = [n1, { ...n2, uncopied }, n3];
    const { url } = await startMockNode({ status: 200, body: { ...status, mode: 'ap', members } });
    const { stdout } = await runCli(['cluster', 'status', '--url', url]);
    expect(stdout).toContain('\nunreplicated on n2: 0.8 MB, oldest 112 ms\n');
    expect(stdout).toContain('\nn3 may have unreplicated spans, which will be replicated when it reconnects\n');
  });

  deepTest('warns that a starting node may have unreplicated spans, as does `cluster remove --force`', async () => {
    const members = [n1, { ...n2, modeEpoch: 0 }, n3];
    const body = { ...status, mode: 'ap', members, voters: ['n1', 'n3'], learners: [] };
    const { url } = await startMockNode({ status: 200, body });
    expect((await runCli(['cluster', 'status', '--url', url])).stdout).toContain('n2 may have unreplicated spans');
    expect((await runCli(['cluster', 'remove', 'n2', '--force', '--url', url])).stdout).toContain('`quorate export`');
  });

  it('prints why a member is not ready, and each broken link with its last error', async () => {
    const members = [n1, { ...n2, ready: false, waiting: 'its disk hangs' }, n3];
    const brokenLinks = [
      { from: 'n1', to: 'n3', channel: 'control', error: 'connect ECONNREFUSED' },
      { from: 'n2', to: 'n1', channel: 'bulk', error: 'no data received' },
    ];
    const { url } = await startMockNode({ status: 200, body: { ...status, members, brokenLinks } });
    const { stdout } = await runCli(['cluster', 'status', '--url', url]);
    expect(stdout.split('\n\n')[2]?.split('\n')).toEqual([
      'n2 is not ready: its disk hangs',
      'broken link: n1 cannot reach n3 (connect ECONNREFUSED)',
      'broken link: n2 cannot send log entries to n1 (no data received)',
    ]);
  });

  it('prints the leader and the progress of each member', async () => {
    const health = {
      disk: { freeBytes: 1.5 * 2 ** 30, totalBytes: 36 * 2 ** 30, level: 'low' },
      logWrites: { syncP50Ms: 1.26, queueP50Ms: 0.2 },
      queues: { exports: 3, blocks: 1 },
      eventLoopDelayP99Ms: 12.4,
      lastHandOver: { from: 'n3', to: 'n1', why: 'slow disk', atMs: Date.UTC(2026, 10, 25, 10) },
    };
    const members = [{ ...n1, version: '2.0.0' }, { ...n2, version: '1.2.0' }, n3];
    const { url, requests } = await startMockNode({
      status: 200,
      body: { ...status, ...health, formatLevel: 1, members },
    });
    const { code, stdout } = await runCli(['cluster', 'status', '--url', url]);
    expect(code).toBe(0);
    expect(requests[0]?.url).toBe('/api/v1/cluster');
    expect(`\n${stdout}`).toBe(`
mode cp, leader n1, term 4, commit 123, format level 1, reported by n1

ID  ROLE      STATE          VOTER  PEER     APPLIED  MATCH       LAG
n1  leader    ready          yes    h1:4319      120    123      0 ms
n2  follower  recovering     yes    h2:4319        9      9     40 ms
n3  unknown   not connected  yes    h3:4319        -      7  12000 ms

ID  HTTP            TERM   WRITE    WAIT  FREE             LOOP  EXPORTS  BLOCKS
n1  http://h1:4318     4  1.3 ms  0.2 ms  1.5 GiB 4% low  12 ms        3       1
n2  -                  -       -       -  -                   -        -       -
n3  -                  -       -       -  -                   -        -       -

versions: n1 2.0.0, n2 1.2.0

last leadership transfer: n3 to n1, 2026-11-25T10:00:00.000Z (slow disk)
`);
  });

  deepTest('fits into 100 columns, even with the longest values', async () => {
    const http = 'http://127.0.0.1:14318';
    const longestValues = { role: 'follower', peer: '127.0.0.1:14319', connected: false, voter: false, learner: true };
    const members = ['n1', 'n2'].map((id) => ({
      ...n1,
      ...longestValues,
      id,
      http,
      replaces: 'n3',
      appliedIndex: 1e7,
      matchIndex: 1e7,
      lagMs: 99_999,
    }));
    const health = {
      disk: { freeBytes: 1_023 * 2 ** 30, totalBytes: 2_000 * 2 ** 30, level: 'reserve' },
      logWrites: { syncP50Ms: 10_000, queueP50Ms: 10_000 },
      queues: { exports: 99_999, blocks: 4 },
      eventLoopDelayP99Ms: 1_000,
    };
    const body = { ...status, ...health, term: 99_999, commitIndex: 1e7, members };
    const { url } = await startMockNode({ status: 200, body });
    const { stdout } = await runCli(['cluster', 'status', '--url', url]);
    expect(Math.max(...stdout.split('\n').map((line) => line.length))).toBeLessThanOrEqual(100);
    expect(stdout).toContain('learner for n3, 100%');
  });

  deepTest('shows the retention, the expired range and clock alarms', async () => {
    const retention = { ageMs: 604_800_000, bytes: 50e9, trimmedTo: 0, trimmedToMs: null };
    const trimmed = { ...retention, trimmedTo: 70, trimmedToMs: Date.UTC(2026, 10, 25, 10) };
    const renderStatus = async (limits: object, fields: object = {}): Promise<string> => {
      const body = {
        ...status,
        members: [n1],
        retention: limits,
        retentionPolicy: { ...limits, settings: [] },
        ...fields,
      };
      const { url } = await startMockNode({ status: 200, body });
      const { stdout } = await runCli(['cluster', 'status', '--url', url]);
      server?.close();
      return stdout;
    };
    const expired = 'spans stored up to 2026-11-25T10:00:00.000Z have expired (log entry 70)';
    expect(await renderStatus(trimmed)).toMatch(`\n\nretention: 7d, 50GB; ${expired}\n`);
    expect(await renderStatus({ ...trimmed, ageMs: null, bytes: null }, { clockAlarm: 'its clock is wrong' })).toMatch(
      `\n\nretention: unlimited; ${expired}\n\nclock alarm on n1: its clock is wrong\n`,
    );
    expect(await renderStatus(retention)).toContain('\n\nretention: 7d, 50GB; nothing has expired\n');
    expect(await renderStatus(status.retention, { clockAlarm: null })).not.toMatch(/retention|alarm/);
  });

  it("fetches each node's health from that node", async () => {
    const disk = { freeBytes: 7 * 2 ** 20, totalBytes: 70 * 2 ** 20, level: 'ample' };
    const otherNode = await startMockNode({ status: 200, body: { ...status, id: 'n2', disk, members: [] } });
    const members = [n1, { ...n2, http: otherNode.url }];
    const { url } = await startMockNode({ status: 200, body: { ...status, members } });
    const { stdout } = await runCli(['cluster', 'status', '--url', url]);
    expect(stdout).toMatch(/^n2 +http:\S+ +4 +- +- +7 MiB 10%/m);
  });

  deepTest("exits with 1 if a different node responds at a member's address", async () => {
    const body: object = { ...status };
    const { url } = await startMockNode({ status: 200, body });
    Object.assign(body, { members: [n1, { ...n2, http: url }] });
    const { code, stdout } = await runCli(['cluster', 'status', '--url', url]);
    expect(code).toBe(1);
    expect(stdout).toContain(`\n\nfailed to query n2: ${url} belongs to n1; start n2 with --advertise HOST`);
    expect(stdout).toMatch(/^n2 +http:\S+ +-/m);
  });

  deepTest('shows learners, whom they replace, applicants, and a membership change in progress', async () => {
    const learner = { ...n2, voter: false, learner: true };
    const members = [n1, learner, { ...learner, id: 'n4', replaces: 'n3' }, { ...n3, voter: false }];
    const body = { ...status, joint: true, members, applicants: [{ id: 'n9', peer: 'h9:4319' }] };
    const { url } = await startMockNode({ status: 200, body });
    const { stdout } = await runCli(['cluster', 'status', '--url', url]);
    expect(stdout).toContain('reported by n1; membership change in progress\n');
    expect(stdout).toMatch(/^n2 +follower +recovering +learner, 7% +h2:4319/m);
    expect(stdout).toMatch(/^n4 +follower +recovering +learner for n3, 7% +h2:4319/m);
    expect(stdout).toMatch(/^n3 +unknown +not connected +no +h3:4319/m);
    expect(stdout).toMatch(/\nn9 at h9:4319 is waiting to be added: quorate cluster add n9\n$/);
  });

  deepTest('tries the leader if the node is a follower, which does not track replication progress', async () => {
    const unknown = { matchIndex: null, lagMs: null };
    const { url, requests } = await startMockNode({
      status: 200,
      body: {
        ...status,
        id: 'n2',
        members: [
          { ...n1, ...unknown, http: 'http://127.0.0.1:1' },
          { ...n2, ...unknown },
        ],
      },
    });
    const { code, stdout } = await runCli(['cluster', 'status', '--url', url]);
    // The leader is unreachable, so the follower's status is printed instead.
    expect([code, requests.length]).toEqual([0, 1]);
    expect(stdout).toMatch(/^n2 +follower +recovering +yes +h2:4319 +9 +- +-$/m);
  });

  it('without a leader, reports why the node is not ready and exits with 1', async () => {
    const body = { ...status, leader: null, waiting: 'no leader', members: [n1] };
    const { url } = await startMockNode({ status: 200, body });
    const { code, stdout } = await runCli(['cluster', 'status', '--url', url]);
    expect(code).toBe(1);
    expect(stdout).toContain('no leader, term 4, commit 123, reported by n1; n1 is not ready: no leader');
  });
});

describe('quorate ready', () => {
  it('reports readiness in its exit code, and what the node is waiting for', async () => {
    const { url } = await startMockNode(
      { status: 503, body: { ready: false, waiting: 'no leader' } },
      { status: 200, body: { ready: true, waiting: null } },
    );
    expect(await runCli(['ready', '--url', url])).toEqual({
      code: 1,
      stdout: '',
      stderr: `the node at ${url} is unavailable (503: no leader): retry later\n`,
    });
    expect(await runCli(['ready', '--url', url])).toEqual({
      code: 0,
      stdout: `The node at ${url} is ready.\n`,
      stderr: '',
    });
  });
});

describe('quorate cluster mode', () => {
  // `askedMode` is the member's --mode flag. `unsettled` lists the members that may still have unreplicated spans.
  const member = { id: 'n1', voter: true, connected: true, modeEpoch: 2, askedMode: null, uncopied: null };
  const createStatusResponse = (modeEpoch: number, overrides: object = {}) => ({
    status: 200,
    body: { mode: 'cp', modeEpoch, unsettled: [], members: [member], ...overrides },
  });

  it('sends the current mode epoch with the switch, and prints the new guarantees', async () => {
    const { url, requests, bodies } = await startMockNode(
      createStatusResponse(1),
      createStatusResponse(2),
      createStatusResponse(2),
    );
    const { code, stdout } = await runCli(['cluster', 'mode', 'cp', '--url', url]);
    expect({ code, stdout }).toEqual({
      code: 0,
      stdout:
        'The cluster is now in cp mode: exports are acknowledged once a quorum has stored them, and are visible to every lookup.\n' +
        'All nodes have switched.\n',
    });
    expect([requests[1]?.method, requests[1]?.url, bodies]).toEqual([
      'POST',
      '/api/v1/cluster/mode',
      ['{"mode":"cp","modeEpoch":1}'],
    ]);
  });

  deepTest('lists the nodes that cannot switch yet, and those started with the other mode', async () => {
    const members = [
      { ...member, askedMode: 'ap' },
      { ...member, id: 'n3', connected: false, modeEpoch: 1 },
      // This node was removed but is still running. The switch does not wait for it.
      { ...member, id: 'n4', voter: false, modeEpoch: 0 },
    ];
    const { url } = await startMockNode(createStatusResponse(2, { members, unsettled: ['n3'] }));
    const { stdout } = await runCli(['cluster', 'mode', 'cp', '--url', url]);
    expect(stdout.split('\n').slice(1)).toEqual([
      'n3 is unreachable and will switch after reconnecting.',
      'The --mode flag on n1 no longer matches the cluster and is ignored. Update it to cp.',
      '',
    ]);
  });

  deepTest('rejects an unknown mode', async () => {
    const { code, stderr } = await runCli(['cluster', 'mode', 'eventual']);
    expect({ code, stderr }).toEqual({ code: 1, stderr: 'mode must be cp or ap, got "eventual"\n' });
  });
});

describe('quorate cluster ok-to-stop', () => {
  const createResponse = (okToStop: boolean, reason: string) => ({
    status: 200,
    body: { id: 'n2', okToStop, reason, forMs: 60_000 },
  });
  const notYet = createResponse(false, 'n3 must be ready first');

  it('waits until the node may stop, and prints what it is waiting for', async () => {
    const { url, bodies } = await startMockNode(
      notYet,
      notYet,
      createResponse(true, 'the other nodes go on without it'),
    );
    const { code, stdout } = await runCli(['cluster', 'ok-to-stop', '--url', url]);
    expect({ code, stdout }).toEqual({
      code: 0,
      stdout:
        'n2 is waiting: n3 must be ready first\nn2 may stop within the next 60s: the other nodes go on without it\n',
    });
    expect(bodies).toEqual(['{}', '{}', '{}']);
  });

  it('exits with 1 when --wait has elapsed', async () => {
    const { url } = await startMockNode(notYet);
    const { code, stderr } = await runCli(['cluster', 'ok-to-stop', '--wait', '1s', '--url', url]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr:
        'it is not safe to stop n2: n3 must be ready first; to shut down the whole cluster, run `quorate cluster ok-to-stop --all`\n',
    });
  });

  deepTest('--all lists the nodes that were notified', async () => {
    const { url, bodies } = await startMockNode({ status: 200, body: { nodes: ['n1', 'n2'], forMs: 60_000 } });
    const { code, stdout } = await runCli(['cluster', 'ok-to-stop', '--all', '--url', url]);
    expect({ code, stdout, bodies }).toEqual({
      code: 0,
      stdout: 'All nodes may stop within the next 60s. Notified: n1, n2\n',
      bodies: ['{"all":true}'],
    });
  });
});

describe('quorate cluster transfer', () => {
  const transferred = { status: 200, body: { leader: 'n2', term: 5 } };

  it.each([
    [['--to', 'n2'], '{"to":"n2"}'],
    [[], '{}'],
  ])('%j: sends the request to the --url node, and prints the new leader', async (args, expectedBody) => {
    const { url, requests, bodies } = await startMockNode(transferred);
    const { code, stdout, stderr } = await runCli(['cluster', 'transfer', '--url', url, ...args]);
    expect({ code, stdout, stderr }).toEqual({ code: 0, stdout: 'n2 is now the leader (term 5)\n', stderr: '' });
    expect([requests[0]?.method, requests[0]?.url, requests[0]?.headers['content-type']]).toEqual([
      'POST',
      '/api/v1/cluster/leader',
      'application/json',
    ]);
    expect(bodies).toEqual([expectedBody]);
  });

  deepTest('fails if a different node was elected', async () => {
    const { url } = await startMockNode(transferred);
    const { code, stdout, stderr } = await runCli(['cluster', 'transfer', '--url', url, '--to', 'n3']);
    expect({ code, stdout }).toEqual({ code: 1, stdout: '' });
    expect(stderr).toBe('failed to transfer leadership to n3: n2 is the leader (term 5); retry the command\n');
  });

  deepTest('shows a plain-text error, such as the one from the gRPC port', async () => {
    const { url } = await startMockNode({ status: 400, body: 'this port takes gRPC' });
    const { stderr } = await runCli(['cluster', 'transfer', '--url', url]);
    expect(stderr).toBe(`request to ${url} failed (400): this port takes gRPC\n`);
  });

  it('prints a rejection as a single line', async () => {
    const body = { error: { code: 'conflict', message: 'n2 is the leader already' } };
    const { url } = await startMockNode({ status: 409, body });
    const { code, stderr } = await runCli(['cluster', 'transfer', '--url', url, '--to', 'n2']);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: `request to ${url} failed (409): n2 is the leader already\n`,
    });
  });
});

describe('quorate cluster add, replace and remove', () => {
  const changed = { configurationIndex: 9, voters: ['n1', 'n2', 'n3'], learners: ['n4'] };

  deepTest('--force reports the unreplicated spans of the removed member', async () => {
    const uncopied = { blocks: 2, spans: 24, bytes: 812_000, ageMs: 112 };
    const { url, requests } = await startMockNode(
      { status: 200, body: { members: [{ id: 'n4', uncopied }] } },
      { status: 200, body: changed },
    );
    const { stdout } = await runCli(['cluster', 'remove', '--force', 'n4', '--url', url]);
    expect(stdout).toMatch(
      /^unreplicated on n4: 0\.8 MB, oldest 112 ms, 24 spans\. Keep its data directory.*\nn4 was removed/,
    );
    expect(requests[1]?.url).toBe('/api/v1/cluster/members/n4?force=true');
  });

  it.each([
    [['add', 'n4'], 'POST', '/api/v1/cluster/members', ['{"id":"n4"}'], 'n4 was added'],
    [
      ['replace', 'n3', 'n4'],
      'POST',
      '/api/v1/cluster/members',
      ['{"id":"n4","replaces":"n3"}'],
      'n4 was added and will replace n3',
    ],
    [['remove', 'n4'], 'DELETE', '/api/v1/cluster/members/n4', [], 'n4 was removed'],
  ])('%j sends the change, and prints the new membership', async (args, method, path, expectedBody, summary) => {
    const { url, requests, bodies } = await startMockNode({ status: 200, body: changed });
    const { code, stdout, stderr } = await runCli(['cluster', ...args, '--url', url]);
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    expect(stdout).toBe(`${summary}; voters: n1, n2, n3, catching up: n4\n`);
    expect([requests[0]?.method, requests[0]?.url, bodies]).toEqual([method, path, expectedBody]);
  });

  it('waits for a node that is still starting, and then adds it', async () => {
    const { url, requests } = await startMockNode(
      { status: 409, body: { error: { code: 'conflict', message: 'n4 is not connected to the leader' } } },
      { status: 200, body: { members: [], applicants: [] } },
      { status: 200, body: { members: [], applicants: [{ id: 'n4' }] } },
      { status: 200, body: changed },
    );
    const { code, stderr } = await runCli(['cluster', 'add', 'n4', '--url', url]);
    expect({ code, stderr }).toEqual({ code: 0, stderr: 'waiting up to 30s for n4 to connect\n' });
    expect(requests.map(({ method }) => method)).toEqual(['POST', 'GET', 'GET', 'POST']);
  });

  it('prints a rejection as a single line', async () => {
    const body = { error: { code: 'conflict', message: 'n4 is no member' } };
    const { url } = await startMockNode({ status: 409, body });
    const { code, stderr } = await runCli(['cluster', 'remove', 'n4', '--url', url]);
    expect({ code, stderr }).toEqual({ code: 1, stderr: `request to ${url} failed (409): n4 is no member\n` });
  });
});

describe('a usage error prints one message and exits with 1, or with 78 (EX_CONFIG) for a server command', () => {
  it('--check-settings validates the files of a node, and creates no data directory', async () => {
    const data = join(createTestDirectory('check'), 'data');
    const args = ['start', '--check-settings', '--id', 'n1', '--data', data, '--cluster', 'n1=127.0.0.1:1'];
    expect(await runCli(args)).toMatchObject({ code: 0 });
    expect(await runCli([...args, '--auth', `${data}.json`])).toMatchObject({ code: 78 });
    expect(existsSync(data)).toBe(false);
  });

  it('a node rejects an unknown environment variable', async () => {
    const { code, stderr } = await runCli(['start', '--data', 'x'], { QUORATE_IDD: 'n1' });
    expect({ code, stderr }).toEqual({
      code: 78,
      stderr: expect.stringMatching(/^QUORATE_IDD .*QUORATE_ID\?\n$/) as string,
    });
  });

  it.each(
    sampleCases(4, [
      [
        [],
        /^quorate dev +run a local[^\n]+\nquorate init +create[^\n]+\nquorate start +run one node[^\n]+\nquorate --help +list all commands\n$/,
      ],
      [['strat'], /^unknown command: did you mean start\?\n$/],
      [['status'], /^unknown command: did you mean `quorate cluster status`\?\n$/],
      [['trace', traceId], /^unknown command: did you mean `quorate trace get 4b\w+`\?\n$/],
      [
        ['trace'],
        /^a subcommand is required: run `quorate trace search` to find traces, or `quorate trace get TRACE_ID` to show one\n$/,
      ],
      [['search', 'error'], /^unknown command: did you mean `quorate trace search`\?\n$/],
      [
        ['cluster', 'remove', 'n4', '--force=perhaps'],
        /^--force: "perhaps" is not a boolean\. Use the flag on its own, or set it to true or false\.\n$/,
      ],
      // `=true` is valid, so the next error is reported.
      [['verify', '--json=true', '--data', '/none'], /^\/none does not exist: [^\n]+\n$/],
      [
        ['recover', '--yes=false', '--accept-loss=true', '--data', '/none'],
        /^--accept-loss requires --keep ID, [^\n]+\n$/,
      ],
      [['start', '--id', 'n1', '--joni', 'x'], /^--joni is not a valid setting for this command\. [^\n]*\n$/],
      [
        ['start', '--id', 'n1', '--data', 'x', '--cluster', 'n2=h:1'],
        /^--id: "n1" is not in --cluster, which lists n2\. [^\n]*\n$/,
      ],
      [['start', '--id'], /^--id: "" is not a valid node ID\. [^\n]*\n$/],
      [['cluster'], /^a subcommand is required: use status, [^\n]+\n$/],
      [['cluster', 'add'], /^missing argument \(got 0, expected 1\): see --help [^\n]+\n$/],
      [['cluster', 'transfer', '--to', 'n 2'], /^--to: "n 2" is not a valid node ID\. [^\n]*\n$/],
      [
        ['cluster', 'status', '--format', 'json'],
        /^--format is not a valid setting for this command\. Valid settings are --url, --token-file, --ca-file, --certificate, --tenant\.\n$/,
      ],
    ]),
  )('rejects %j', async (args, message) => {
    const { code, stdout, stderr } = await runCli(args);
    expect({ code, stdout }).toEqual({ code: args[0] === 'start' ? 78 : 1, stdout: '' });
    expect(stderr).toMatch(message);
  });

  deepTest('a gateway without members also exits with 78', async () => {
    expect(await runCli(['gateway'])).toMatchObject({
      code: 78,
      stderr: expect.stringMatching(/^--members is required/),
    });
  });
});

it('the launcher works from any directory and through a symlink', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-link-'));
  symlinkSync(checkoutLauncher, join(folder, 'q'));
  const stdout = execFileSync(join(folder, 'q'), ['--version'], { cwd: folder, encoding: 'utf8' });
  rmSync(folder, { recursive: true });
  expect(stdout).toBe(`${version}\n`);
});

describe('malloc settings', () => {
  const settings = ['MALLOC_ARENA_MAX', 'MALLOC_MMAP_THRESHOLD_', 'MALLOC_TRIM_THRESHOLD_'];
  /** Returns the settings as seen by the process that runs the command. */
  const getChildSettings = async (environment: Record<string, string>): Promise<string | undefined> => {
    const script = `console.log(${JSON.stringify(settings)}.map((name) => process.env[name]).join(' '))`;
    const options = { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(script)}` };
    return (await runCli(['--version'], { ...options, ...environment })).stdout.split('\n')[0];
  };

  it('default to one arena and mmap for large allocations, and can be overridden', async () => {
    const unset = Object.fromEntries(settings.map((name) => [name, '']));
    expect(await getChildSettings(unset)).toBe('1 1048576 8388608');
    expect(await getChildSettings({ ...unset, MALLOC_ARENA_MAX: '4' })).toBe('4 1048576 8388608');
  });
});

it.each([
  ['start', 78],
  ['gateway', 78],
  ['dev', 1],
])('%s rejects arguments after --', async (command, code) => {
  // The unknown flag prevents a server from starting if the extra argument is ignored.
  expect(await runCli([command, '--unknown', '1', '--', '--redact', 'password'])).toMatchObject({
    code,
    stderr: 'unexpected argument "--redact" after --\n',
  });
});

it.each([
  [['start'], '--redact-keep'],
  [['gateway', '--log-level', 'invalid'], '--members'],
  [['token', 'create', 'ada', '--roles', 'write'], '--writes'],
])('%j warns that the values of a repeated %s are not combined', async (command, flag) => {
  const { stderr } = await runCli([...command, flag, 'a', flag, 'b']);
  expect(stderr).toContain(`Warning: ${flag} was specified more than once`);
});
