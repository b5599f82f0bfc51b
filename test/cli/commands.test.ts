/** The commands as a user runs them, against a node that answers what each story needs. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { createServer } from 'node:http';
import type { IncomingMessage, Server } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { version } from '../../src/common/version.ts';
import { afterEach, describe, expect, it } from 'vitest';
import { invalidTraceIdMessage } from '../../src/otlp/trace-id.ts';
import { exportOf } from '../otlp/bytes.ts';
import { deepTest, sampleCases } from '../support/depth.ts';
import { bytesField, fixed64Field } from '../support/protobuf-writer.ts';
import { checkoutLauncher, run } from './run-quorate.ts';

const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';

interface Answer {
  readonly status: number;
  /** Bytes and text go out as they are, all else as JSON. */
  readonly body: unknown;
  readonly headers?: Record<string, string>;
}
let server: Server | undefined;
afterEach(() => server?.close());

/** A node that gives these answers, the last one again and again; `asked` holds what it was asked, `bodies` what came with it. */
async function nodeAnswering(
  ...answers: Answer[]
): Promise<{ url: string; asked: IncomingMessage[]; bodies: string[] }> {
  const asked: IncomingMessage[] = [];
  const bodies: string[] = [];
  server = createServer((request, response) => {
    const {
      status,
      body,
      headers = {},
    } = answers[Math.min(asked.length, answers.length - 1)] ?? { status: 500, body: '' };
    asked.push(request);
    request.setEncoding('utf8').on('data', (text: string) => bodies.push(text));
    response.writeHead(status, { 'content-type': 'application/json', ...headers });
    response.end(typeof body === 'string' || body instanceof Uint8Array ? body : JSON.stringify(body));
  });
  await new Promise<void>((resolve) => server?.listen(0, '127.0.0.1', resolve));
  const address = server.address();
  const port = typeof address === 'object' && address !== null ? address.port : 0;
  return { url: `http://127.0.0.1:${port}`, asked, bodies };
}

const spanOf = (number: number): Uint8Array =>
  Buffer.concat([
    bytesField(1, Buffer.from(traceId, 'hex')),
    bytesField(2, Buffer.from(`a1a2a3a4a5a6a7a${number}`, 'hex')),
    bytesField(5, `GET /${number}`),
    fixed64Field(7, BigInt(1_000 + number)),
    fixed64Field(8, 2_000n),
  ]);
const jsonOf = (number: number): object => ({
  traceId,
  spanId: `a1a2a3a4a5a6a7a${number}`,
  name: `GET /${number}`,
  startTimeUnixNano: String(1_000 + number),
  endTimeUnixNano: '2000',
});
const traceOf = (...numbers: number[]): object => ({
  resourceSpans: [{ scopeSpans: [{ spans: numbers.map(jsonOf) }] }],
});

/** A page that holds these spans, and says where the next one is. */
function page(numbers: readonly number[], next?: string, partial = next === undefined ? undefined : 'page'): Answer {
  const rest = {
    ...(partial === undefined ? {} : { 'quorate-partial': partial }),
    ...(next === undefined ? {} : { link: `<${next}>; rel="next"` }),
  };
  const body = numbers.length === 0 ? new Uint8Array(0) : exportOf(...numbers.map(spanOf));
  return { status: 200, body, headers: { 'content-type': 'application/x-protobuf', ...rest } };
}

describe('quorate trace get', () => {
  it('prints a tree, without colours when nobody looks', async () => {
    const { url, asked } = await nodeAnswering(page([1]));
    const { code, stdout, stderr } = await run(['trace', 'get', traceId.toUpperCase(), '--url', url]);
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    expect(stdout).toContain('unknown service  GET /1');
    expect(stdout).not.toContain('\u001B');
    expect(asked.map((request) => request.url)).toEqual([
      `/api/v1/traces/${traceId}`,
      expect.stringContaining('/api/v1/usual?q='),
    ]);
  });

  it('prints OTLP JSON, and takes every flag from the environment', async () => {
    const { url, asked } = await nodeAnswering(page([1]));
    const environment = { QUORATE_URL: url, QUORATE_FORMAT: 'json', QUORATE_CONSISTENCY: 'stale' };
    const { code, stdout } = await run(['trace', 'get', traceId], environment);
    expect({ code, stdout }).toEqual({ code: 0, stdout: `${JSON.stringify(traceOf(1))}\n` });
    expect(asked[0]?.url).toContain('consistency=stale');
  });

  it('joins the pages of a large trace in order, a span that stands on two of them once', async () => {
    const path = `/api/v1/traces/${traceId}?after=`;
    const { url, asked } = await nodeAnswering(page([3, 2], `${path}7`), page([], `${path}9`), page([1, 2]));
    const { code, stdout } = await run(['trace', 'get', traceId, '--url', url, '--format', 'json']);
    expect({ code, stdout }).toEqual({ code: 0, stdout: `${JSON.stringify(traceOf(1, 2, 3))}\n` });
    expect(asked.map((request) => request.url).slice(1)).toEqual([`${path}7`, `${path}9`]);
  });

  it.each(
    sampleCases(3, [
      ['the first', ['page, expired', 'page', undefined]],
      ['one in the middle', ['page', 'page,expired', undefined]],
      ['the last', ['page', 'page', 'expired']],
    ]),
  )('joins the pages of a trace part of which expired, and says so: before %s', async (_, partial) => {
    const path = `/api/v1/traces/${traceId}?after=`;
    const answers = [
      page([1], `${path}7`, partial[0]),
      page([2], `${path}9`, partial[1]),
      page([3], undefined, partial[2]),
    ];
    const message = 'A part of this trace has expired. These are the spans that are left.\n';
    const json = await nodeAnswering(...answers);
    expect(await run(['trace', 'get', traceId, '--url', json.url, '--json'])).toEqual({
      code: 0,
      stdout: `${JSON.stringify(traceOf(1, 2, 3))}\n`,
      stderr: message,
    });
    server?.close();
    const tree = await nodeAnswering(...answers);
    const { code, stdout, stderr } = await run(['trace', 'get', traceId, '--url', tree.url]);
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    expect(stdout).toContain('GET /3');
    expect(stdout.endsWith(`\n\n${message}`)).toBe(true);
  });

  deepTest('a trace that has expired but for empty pages is unknown', async () => {
    const { url } = await nodeAnswering(page([], undefined, 'expired'));
    const { code, stderr } = await run(['trace', 'get', traceId, '--url', url]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: `No span of trace ${traceId} was found. Check the trace id; the trace may also have expired. In mode ap, another node may have it already.\n`,
    });
  });

  deepTest('prints nothing of a trace one page of which fails', async () => {
    const body = { error: { code: 'damaged', message: 'entry 9 of the log is damaged: ask another node' } };
    const next = `/api/v1/traces/${traceId}?after=7`;
    const { url } = await nodeAnswering(page([1], next), { status: 503, body, headers: { 'retry-after': '1' } });
    expect(await run(['trace', 'get', traceId, '--url', url, '--format', 'json'])).toEqual({
      code: 1,
      stdout: '',
      stderr: `The node at ${url} cannot answer now (503: entry 9 of the log is damaged: ask another node). Try again in 1 s.\n`,
    });
  });

  it.each(
    sampleCases(3, [
      ['does not say where the next page is', undefined],
      ['names the page it just gave', `/api/v1/traces/${traceId}?after=7`],
      ['has no next page, for what expired', undefined, 'page, expired'],
    ]),
  )('a node that %s is not followed for ever, nor believed', async (_, next, partial: string = 'page') => {
    const { url } = await nodeAnswering(page([1], next, partial));
    const { code, stdout, stderr } = await run(['trace', 'get', traceId, '--url', url]);
    expect({ code, stdout }).toEqual({ code: 1, stdout: '' });
    expect(stderr).toMatch(
      /^The node at http\S+ sent page \d of the trace, but did not say where the next page is\. Ask another node [^\n]+\n$/,
    );
  });

  deepTest('pages with nothing on them are an unknown trace', async () => {
    const { url } = await nodeAnswering(page([], `/api/v1/traces/${traceId}?after=7`), page([]));
    const { code, stderr } = await run(['trace', 'get', traceId, '--url', url]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: `No span of trace ${traceId} was found. Check the trace id; the trace may also have expired. In mode ap, another node may have it already.\n`,
    });
  });

  it('an unknown trace', async () => {
    const { url } = await nodeAnswering({
      status: 404,
      body: { error: { code: 'not-found', message: 'no such trace' } },
    });
    expect(await run(['trace', 'get', traceId, '--url', url])).toEqual({
      code: 1,
      stdout: '',
      stderr: `No span of trace ${traceId} was found. Check the trace id; the trace may also have expired. In mode ap, another node may have it already.\n`,
    });
  });

  it('no quorum', async () => {
    const body = { error: { code: 'unavailable', message: 'No majority of the cluster answers.' } };
    const { url } = await nodeAnswering({ status: 503, body, headers: { 'retry-after': '2' } });
    expect(await run(['trace', 'get', traceId, '--url', url])).toEqual({
      code: 1,
      stdout: '',
      stderr: `The node at ${url} cannot answer now (503: No majority of the cluster answers). Try again in 2 s.\n`,
    });
  });

  deepTest('something that is not Quorate', async () => {
    const { url } = await nodeAnswering({ status: 200, body: '<html>' });
    const { code, stderr } = await run(['trace', 'get', traceId, '--url', url]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: `The server at ${url} is not a Quorate node: it did not answer with a trace. Give --url the HTTP address of a Quorate node.\n`,
    });
  });

  it('nobody there', async () => {
    const { url } = await nodeAnswering(page([1]));
    await new Promise((resolve) => server?.close(resolve));
    const { code, stderr } = await run(['trace', 'get', traceId, '--url', url]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: `No node answers at ${url} (connection refused). Start that node, or ask another one with --url URL.\n`,
    });
  });

  it('something that is no trace id is not even asked for', async () => {
    const { code, stderr } = await run(['trace', 'get', 'xyz']);
    expect({ code, stderr }).toEqual({ code: 1, stderr: `"xyz" ${invalidTraceIdMessage}.\n` });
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
  };

  deepTest('says which spans are on one disk alone', async () => {
    const uncopied = { blocks: 3, spans: 24, bytes: 812_000, ageMs: 112 };
    const members = [n1, { ...n2, uncopied }, n3];
    const { url } = await nodeAnswering({ status: 200, body: { ...status, mode: 'ap', members } });
    const { stdout } = await run(['cluster', 'status', '--url', url]);
    expect(stdout).toContain('\nonly on n2 so far: 0.8 MB, oldest 112 ms\n');
    expect(stdout).toContain(
      '\nn3 may have spans that the others lack: they come in by themselves once it is connected\n',
    );
  });

  it('prints who leads and how far each member is', async () => {
    const health = {
      disk: { freeBytes: 1.5 * 2 ** 30, totalBytes: 36 * 2 ** 30, level: 'low' },
      logWrites: { syncP50Ms: 1.26, queueP50Ms: 0.2 },
      queues: { exports: 3, blocks: 1 },
      eventLoopDelayP99Ms: 12.4,
      lastHandOver: { from: 'n3', to: 'n1', why: 'slow disk', atMs: Date.UTC(2026, 10, 25, 10) },
    };
    const members = [{ ...n1, version: '0.3.0' }, { ...n2, version: '0.2.0' }, n3];
    const { url, asked } = await nodeAnswering({
      status: 200,
      body: { ...status, ...health, formatLevel: 1, members },
    });
    const { code, stdout } = await run(['cluster', 'status', '--url', url]);
    expect(code).toBe(0);
    expect(asked[0]?.url).toBe('/api/v1/cluster');
    expect(`\n${stdout}`).toBe(`
mode cp, leader n1, term 4, commit 123, format level 1, as n1 sees it

ID  ROLE      STATE          VOTER  PEER     APPLIED  MATCH       LAG
n1  leader    ready          yes    h1:4319      120    123      0 ms
n2  follower  recovering     yes    h2:4319        9      9     40 ms
n3  unknown   not connected  yes    h3:4319        -      7  12000 ms

ID  HTTP            TERM   WRITE    WAIT  FREE              LOOP  EXPORTS  BLOCKS
n1  http://h1:4318     4  1.3 ms  0.2 ms  1.5 GiB 4 % low  12 ms        3       1
n2  -                  -       -       -  -                    -        -       -
n3  -                  -       -       -  -                    -        -       -

versions: n1 0.3.0, n2 0.2.0

last hand-over: n3 to n1, 2026-11-25T10:00:00.000Z (slow disk)
`);
  });

  deepTest('fits 100 columns, however bad things are', async () => {
    const http = 'http://127.0.0.1:14318';
    const worst = { role: 'follower', peer: '127.0.0.1:14319', connected: false, voter: false, learner: true };
    const members = ['n1', 'n2'].map((id) => ({
      ...n1,
      ...worst,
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
    const { url } = await nodeAnswering({ status: 200, body });
    const { stdout } = await run(['cluster', 'status', '--url', url]);
    expect(Math.max(...stdout.split('\n').map((line) => line.length))).toBeLessThanOrEqual(100);
    expect(stdout).toContain('learner for n3, 100 %');
  });

  deepTest('shows what is kept, what has expired, and whose clock is wrong', async () => {
    const retention = { ageMs: 604_800_000, bytes: 50e9, trimmedTo: 0, trimmedToMs: null };
    const trimmed = { ...retention, trimmedTo: 70, trimmedToMs: Date.UTC(2026, 10, 25, 10) };
    const other = await nodeAnswering({ status: 200, body: { ...status, id: 'n2', retention, members: [] } });
    const first = server;
    const members = [n1, { ...n2, http: other.url }];
    const show = async (body: object): Promise<string> => {
      const { url } = await nodeAnswering({ status: 200, body: { ...status, members, ...body } });
      const { stdout } = await run(['cluster', 'status', '--url', url]);
      server?.close();
      return stdout;
    };
    const expired = 'spans stored up to 2026-11-25T10:00:00.000Z have expired (log entry 70)';
    expect(await show({ retention: trimmed })).toMatch(`\n\nretention: 7d, 50GB; ${expired}\n`);
    expect(
      await show({ retention: { ...trimmed, ageMs: null, bytes: null }, clockAlarm: 'its clock is wrong' }),
    ).toMatch(
      `\n\nretention: n1 for ever; n2 7d, 50GB (give all nodes the same value: the value of the leader counts); ${expired}\n\n` +
        'clock alarm on n1: its clock is wrong\n',
    );
    expect(await show({ members: [n1], retention })).toContain('\n\nretention: 7d, 50GB; nothing has expired\n');
    const kept = { ageMs: null, bytes: null, trimmedTo: 0, trimmedToMs: null };
    expect(await show({ members: [n1], retention: kept, clockAlarm: null })).not.toMatch(/retention|alarm/);
    server = first;
  });

  it('asks each node how it does itself', async () => {
    const disk = { freeBytes: 7 * 2 ** 20, totalBytes: 70 * 2 ** 20, level: 'ample' };
    const other = await nodeAnswering({ status: 200, body: { ...status, id: 'n2', disk, members: [] } });
    const members = [n1, { ...n2, http: other.url }];
    const { url } = await nodeAnswering({ status: 200, body: { ...status, members } });
    const { stdout } = await run(['cluster', 'status', '--url', url]);
    expect(stdout).toMatch(/^n2 +http:\S+ +4 +- +- +7 MiB 10 %/m);
  });

  deepTest('says so when another node answers at the address of a member, and ends with exit code 1', async () => {
    const body: object = { ...status };
    const { url } = await nodeAnswering({ status: 200, body });
    Object.assign(body, { members: [n1, { ...n2, http: url }] });
    const { code, stdout } = await run(['cluster', 'status', '--url', url]);
    expect(code).toBe(1);
    expect(stdout).toContain(`\n\nn2 cannot be asked: ${url} is answered by n1. Start n2 with --advertise HOST`);
    expect(stdout).toMatch(/^n2 +http:\S+ +-/m);
  });

  deepTest('shows who is catching up, for whom, who waits to be added, and that a change is under way', async () => {
    const learner = { ...n2, voter: false, learner: true };
    const members = [n1, learner, { ...learner, id: 'n4', replaces: 'n3' }, { ...n3, voter: false }];
    const body = { ...status, joint: true, members, applicants: [{ id: 'n9', peer: 'h9:4319' }] };
    const { url } = await nodeAnswering({ status: 200, body });
    const { stdout } = await run(['cluster', 'status', '--url', url]);
    expect(stdout).toContain('as n1 sees it; the members are being changed\n');
    expect(stdout).toMatch(/^n2 +follower +recovering +learner, 7 % +h2:4319/m);
    expect(stdout).toMatch(/^n4 +follower +recovering +learner for n3, 7 % +h2:4319/m);
    expect(stdout).toMatch(/^n3 +unknown +not connected +no +h3:4319/m);
    expect(stdout).toMatch(/\nn9 at h9:4319 waits to be added: quorate cluster add n9\n$/);
  });

  deepTest('a follower does not know how far the others are: the leader is asked', async () => {
    const unknown = { matchIndex: null, lagMs: null };
    const { url, asked } = await nodeAnswering({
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
    const { code, stdout } = await run(['cluster', 'status', '--url', url]);
    // The leader named here does not answer: what is known is printed all the same.
    expect([code, asked.length]).toEqual([0, 1]);
    expect(stdout).toMatch(/^n2 +follower +recovering +yes +h2:4319 +9 +- +-$/m);
  });

  it('without a leader it says why this node is not ready, and ends with exit code 1', async () => {
    const body = { ...status, leader: null, waiting: 'no leader', members: [n1] };
    const { url } = await nodeAnswering({ status: 200, body });
    const { code, stdout } = await run(['cluster', 'status', '--url', url]);
    expect(code).toBe(1);
    expect(stdout).toContain('no leader, term 4, commit 123, as n1 sees it; n1 is not ready: no leader');
  });
});

describe('quorate ready', () => {
  it('tells by its exit code whether a node is ready, and what it waits for', async () => {
    const { url } = await nodeAnswering(
      { status: 503, body: { ready: false, waiting: 'no leader' } },
      { status: 200, body: { ready: true, waiting: null } },
    );
    expect(await run(['ready', '--url', url])).toEqual({
      code: 1,
      stdout: '',
      stderr: `The node at ${url} cannot answer now (503: no leader). Try again later.\n`,
    });
    expect(await run(['ready', '--url', url])).toEqual({
      code: 0,
      stdout: `The node at ${url} is ready.\n`,
      stderr: '',
    });
  });
});

describe('quorate cluster mode', () => {
  const member = { id: 'n1', voter: true, connected: true, modeEpoch: 2, askedMode: null, uncopied: null };
  const view = (modeEpoch: number, more: object = {}) => ({
    status: 200,
    body: { mode: 'cp', modeEpoch, unsettled: [], members: [member], ...more },
  });

  it('switches from the mode that it has seen, and says what holds from now on', async () => {
    const { url, asked, bodies } = await nodeAnswering(view(1), view(2), view(2));
    const { code, stdout } = await run(['cluster', 'mode', 'cp', '--url', url]);
    expect({ code, stdout }).toEqual({
      code: 0,
      stdout:
        'The cluster is in mode cp now: an acknowledged export is on the disks of a majority of the nodes, and every lookup finds it.\n' +
        'Every node has followed.\n',
    });
    expect([asked[1]?.method, asked[1]?.url, bodies]).toEqual([
      'POST',
      '/api/v1/cluster/mode',
      ['{"mode":"cp","modeEpoch":1}'],
    ]);
  });

  deepTest('names who cannot follow yet, and who was started with the other mode', async () => {
    const members = [
      { ...member, askedMode: 'ap' },
      { ...member, id: 'n3', connected: false, modeEpoch: 1 },
      // It was removed, and still runs: nobody waits for it.
      { ...member, id: 'n4', voter: false, modeEpoch: 0 },
    ];
    const { url } = await nodeAnswering(view(2, { members, unsettled: ['n3'] }));
    const { stdout } = await run(['cluster', 'mode', 'cp', '--url', url]);
    expect(stdout.split('\n').slice(1)).toEqual([
      'n3 cannot be reached, and will follow once connected again.',
      '--mode of n1 names the other mode. It has no effect any more: correct it there.',
      '',
    ]);
  });

  deepTest('knows two modes', async () => {
    const { code, stderr } = await run(['cluster', 'mode', 'eventual']);
    expect({ code, stderr }).toEqual({ code: 1, stderr: '"eventual" is not a mode. Use cp or ap.\n' });
  });
});

describe('quorate cluster ok-to-stop', () => {
  const answer = (okToStop: boolean, reason: string) => ({
    status: 200,
    body: { id: 'n2', okToStop, reason, forMs: 60_000 },
  });
  const notYet = answer(false, 'n3 must be ready first');

  it('waits until the node may stop, and says what for', async () => {
    const { url, bodies } = await nodeAnswering(notYet, notYet, answer(true, 'the other nodes go on without it'));
    const { code, stdout } = await run(['cluster', 'ok-to-stop', '--url', url]);
    expect({ code, stdout }).toEqual({
      code: 0,
      stdout: 'n2 waits: n3 must be ready first\nn2 may stop within the next 60 s: the other nodes go on without it\n',
    });
    expect(bodies).toEqual(['{}', '{}', '{}']);
  });

  it('gives up after --wait, with exit code 1', async () => {
    const { url } = await nodeAnswering(notYet);
    const { code, stderr } = await run(['cluster', 'ok-to-stop', '--wait', '1s', '--url', url]);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr:
        'n2 should not stop now: n3 must be ready first. To shut down the whole cluster, run `quorate cluster ok-to-stop --all`.\n',
    });
  });

  deepTest('--all names the nodes that were told', async () => {
    const { url, bodies } = await nodeAnswering({ status: 200, body: { nodes: ['n1', 'n2'], forMs: 60_000 } });
    const { code, stdout } = await run(['cluster', 'ok-to-stop', '--all', '--url', url]);
    expect({ code, stdout, bodies }).toEqual({
      code: 0,
      stdout: 'All nodes may stop within the next 60 s. Told: n1, n2\n',
      bodies: ['{"all":true}'],
    });
  });
});

describe('quorate cluster transfer', () => {
  const answer = { status: 200, body: { leader: 'n2', term: 5 } };

  it.each([
    [['--to', 'n2'], '{"to":"n2"}'],
    [[], '{}'],
  ])('%j: asks the node that is named, whoever leads, and prints who does then', async (args, sent) => {
    const { url, asked, bodies } = await nodeAnswering(answer);
    const { code, stdout, stderr } = await run(['cluster', 'transfer', '--url', url, ...args]);
    expect({ code, stdout, stderr }).toEqual({ code: 0, stdout: 'n2 is the leader now (term 5)\n', stderr: '' });
    expect([asked[0]?.method, asked[0]?.url, asked[0]?.headers['content-type']]).toEqual([
      'POST',
      '/api/v1/cluster/leader',
      'application/json',
    ]);
    expect(bodies).toEqual([sent]);
  });

  deepTest('says so when somebody else was elected', async () => {
    const { url } = await nodeAnswering(answer);
    const { code, stdout, stderr } = await run(['cluster', 'transfer', '--url', url, '--to', 'n3']);
    expect({ code, stdout }).toEqual({ code: 1, stdout: '' });
    expect(stderr).toBe('n3 did not become the leader; n2 is the leader now (term 5). Run the command again.\n');
  });

  deepTest('a port that answers in plain text is heard, too: that of gRPC names the right one', async () => {
    const { url } = await nodeAnswering({ status: 400, body: 'this port takes gRPC' });
    const { stderr } = await run(['cluster', 'transfer', '--url', url]);
    expect(stderr).toBe(`The node at ${url} refused this (400): this port takes gRPC.\n`);
  });

  it('a refusal is one sentence', async () => {
    const body = { error: { code: 'conflict', message: 'n2 is the leader already' } };
    const { url } = await nodeAnswering({ status: 409, body });
    const { code, stderr } = await run(['cluster', 'transfer', '--url', url, '--to', 'n2']);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: `The node at ${url} refused this (409): n2 is the leader already.\n`,
    });
  });
});

describe('quorate cluster add, replace and remove', () => {
  const changed = { configurationIndex: 9, voters: ['n1', 'n2', 'n3'], learners: ['n4'] };

  deepTest('--force says what is given up with the member', async () => {
    const uncopied = { blocks: 2, spans: 24, bytes: 812_000, ageMs: 112 };
    const { url, asked } = await nodeAnswering(
      { status: 200, body: { members: [{ id: 'n4', uncopied }] } },
      { status: 200, body: changed },
    );
    const { stdout } = await run(['cluster', 'remove', '--force', 'n4', '--url', url]);
    expect(stdout).toMatch(
      /^only on n4 so far: 0\.8 MB, oldest 112 ms, 24 spans\. Keep its --data: .*\nn4 was removed/,
    );
    expect(asked[1]?.url).toBe('/api/v1/cluster/members/n4?force=true');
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
  ])('%j', async (args, method, path, sent, said) => {
    const { url, asked, bodies } = await nodeAnswering({ status: 200, body: changed });
    const { code, stdout, stderr } = await run(['cluster', ...args, '--url', url]);
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    expect(stdout).toBe(`${said}; voters: n1, n2, n3, catching up: n4\n`);
    expect([asked[0]?.method, asked[0]?.url, bodies]).toEqual([method, path, sent]);
  });

  it('a refusal is one sentence', async () => {
    const body = { error: { code: 'conflict', message: 'n4 is no member' } };
    const { url } = await nodeAnswering({ status: 409, body });
    const { code, stderr } = await run(['cluster', 'remove', 'n4', '--url', url]);
    expect({ code, stderr }).toEqual({ code: 1, stderr: `The node at ${url} refused this (409): n4 is no member.\n` });
  });
});

describe('a mistake on the command line is one sentence, and exit code 1, or 78 if a node cannot start with it', () => {
  it('a variable that is no setting is only warned of', async () => {
    const { code, stderr } = await run(['start', '--data', 'x'], { QUORATE_IDD: 'n1' });
    const warning = 'Warning: QUORATE_IDD is not a setting and has no effect. Did you mean QUORATE_ID?';
    expect({ code, stderr }).toEqual({
      code: 78,
      stderr: `${warning}\n--id is missing. Give --id ID or set QUORATE_ID.\n`,
    });
  });

  it.each(
    sampleCases(4, [
      [[], /^quorate dev +try it[^\n]+\nquorate start +run one node[^\n]+\nquorate --help +all commands\n$/],
      [['strat'], /^There is no such command\. Did you mean start\?\n$/],
      [['status'], /^There is no such command\. Did you mean `quorate cluster status`\?\n$/],
      [['trace', traceId], /^There is no such command\. Did you mean `quorate trace get 4b\w+`\?\n$/],
      [
        ['trace'],
        /^A command is missing\. To find traces, run `quorate trace search`\. To show one, run `quorate trace get TRACE_ID`\.\n$/,
      ],
      [['search', 'error'], /^There is no such command\. Did you mean `quorate trace search`\?\n$/],
      [
        ['cluster', 'remove', 'n4', '--force=perhaps'],
        /^--force: "perhaps" is not allowed\. Use --force alone, or with true or false\.\n$/,
      ],
      // `=true` is allowed, so the next mistake is found.
      [['verify', '--json=true', '--data', '/none'], /^\/none does not exist: [^\n]+\n$/],
      [
        ['recover', '--yes=false', '--accept-loss=true', '--data', '/none'],
        /^--keep is missing. With --accept-loss, [^\n]+\n$/,
      ],
      [['start', '--id', 'n1', '--joni', 'x'], /^--joni is not a setting of this command\. [^\n]*\n$/],
      [
        ['start', '--id', 'n1', '--data', 'x', '--cluster', 'n2=h:1'],
        /^--id: "n1" is not in --cluster, which lists n2\. [^\n]*\n$/,
      ],
      [['start', '--id'], /^--id: "" is not a node id\. [^\n]*\n$/],
      [['cluster'], /^A command is missing\. Use `quorate cluster` with status, [^\n]+\n$/],
      [['cluster', 'add'], /^An argument is missing: 0 given, 1 needed\. Add --help [^\n]+\n$/],
      [['cluster', 'transfer', '--to', 'n 2'], /^--to: "n 2" is not a node id\. [^\n]*\n$/],
      [
        ['cluster', 'status', '--format', 'json'],
        /^--format is not a setting of this command\. The settings are --url, --token-file, --ca-file, --certificate\.\n$/,
      ],
    ]),
  )('%j', async (args, message) => {
    const { code, stdout, stderr } = await run(args);
    expect({ code, stdout }).toEqual({ code: args[0] === 'start' ? 78 : 1, stdout: '' });
    expect(stderr).toMatch(message);
  });

  deepTest('a gateway without members cannot start either', async () => {
    expect(await run(['gateway'])).toMatchObject({ code: 78, stderr: expect.stringMatching(/^--members is missing/) });
  });

  it('runs from anywhere and through a link', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'quorate-link-'));
    symlinkSync(checkoutLauncher, join(folder, 'q'));
    const stdout = execFileSync(join(folder, 'q'), ['--version'], { cwd: folder, encoding: 'utf8' });
    rmSync(folder, { recursive: true });
    expect(stdout).toBe(`${version}\n`);
  });
});

describe('the memory of a process', () => {
  const settings = ['MALLOC_ARENA_MAX', 'MALLOC_MMAP_THRESHOLD_', 'MALLOC_TRIM_THRESHOLD_'];
  /** What the process that runs the command was given. */
  const given = async (environment: Record<string, string>): Promise<string | undefined> => {
    const shown = `console.log(${JSON.stringify(settings)}.map((name) => process.env[name]).join(' '))`;
    const options = { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(shown)}` };
    return (await run(['--version'], { ...options, ...environment })).stdout.split('\n')[0];
  };

  it('comes from one arena and, where large, from the kernel, unless the user says otherwise', async () => {
    const unset = Object.fromEntries(settings.map((name) => [name, '']));
    expect(await given(unset)).toBe('1 1048576 8388608');
    expect(await given({ ...unset, MALLOC_ARENA_MAX: '4' })).toBe('4 1048576 8388608');
  });
});
