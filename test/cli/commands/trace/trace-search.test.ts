/** Runs `quorate trace search` and `quorate services` against a mock node. */
import { execFile, spawn } from 'node:child_process';
import { createServer, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, describe, expect, it } from 'vitest';
import { deepTest, sampleCases } from '../../../support/depth.ts';
import { createCleanEnvironment, type CliResult, quorateExecutable, runCli } from '../../run-quorate.ts';
import { withVersion } from '../../mock-version.ts';

const startMs = Date.UTC(2026, 10, 25, 13, 52, 7, 123);
const toNanos = (ms: number): string => `${ms}000000`;
const toTraceId = (number: number): string => `4bf92f3577b34da6a3ce929d0e0e47${String(number).padStart(2, '0')}`;

const createTrace = (number: number, overrides: object = {}): object => ({
  traceId: toTraceId(number),
  startNs: toNanos(startMs - number * 1_000),
  durationNs: '812000000',
  root: { service: 'frontend', name: 'POST /checkout' },
  spans: 14,
  errors: 0,
  services: [
    ['frontend', toNanos(startMs), '812000000'],
    ['payment', toNanos(startMs), '7000000'],
  ],
  ...overrides,
});
/** The last line of a search response that covered the whole time range. */
const finalTrailer = { searchedTo: null, next: null, truncated: false };
const progressLine = { isPart: true, progress: { fraction: 0.4, remainingMs: 9_000 } };

type Responder = (response: ServerResponse) => void;
/** Responds with NDJSON, with a separate write for each line. */
const respondWithLines =
  (...values: object[]): Responder =>
  (response) => {
    response.writeHead(200, { 'content-type': 'application/x-ndjson' });
    for (const value of values) response.write(`${JSON.stringify(value)}\n`);
    response.end();
  };
const respondWithJson =
  (status: number, body: object): Responder =>
  (response) => {
    response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
  };

let server: Server | undefined;
afterEach(() => {
  server?.closeAllConnections();
  server?.close();
});

/**
 * Starts a node that serves the given pages of search results, and other routes by path. `requests` records everything
 * except histogram requests.
 */
async function startMockNode(
  pages: readonly Responder[],
  routes: Readonly<Record<string, Responder>> = {},
): Promise<{ url: string; requests: string[] }> {
  const requests: string[] = [];
  const remainingPages = [...pages];
  server = createServer(
    withVersion((request, response) => {
      const { pathname, search } = new URL(request.url ?? '', 'http://node');
      const route = routes[pathname];
      if (pathname !== '/api/v1/traces/histogram') requests.push(pathname + decodeURIComponent(search));
      if (route !== undefined) route(response);
      else if (pathname === '/api/v1/traces') remainingPages.shift()?.(response);
      else respondWithJson(404, { error: { code: 'not-found', message: 'unknown' } })(response);
    }),
  );
  await new Promise<void>((resolve) => server?.listen(0, '127.0.0.1', resolve));
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, requests };
}

const search = (url: string, ...args: string[]): Promise<CliResult> =>
  runCli(['trace', 'search', ...args], { QUORATE_URL: url, TZ: 'UTC' });

describe('quorate trace search', () => {
  it('prints a row for each trace, and the range that was searched', async () => {
    const unusual = { root: { service: 'チェックアウト', name: 'a\u001B[31m\u009B2Jb\nc' }, errors: 3 };
    const counted = { counts: [0, 1, 4, 8], errors: [0, 0, 0, 1], searchedTo: null };
    const histogram = respondWithJson(200, { fromMs: startMs - 4 * 60_000, stepMs: 60_000, ...counted });
    const histogramSent = Promise.withResolvers<void>();
    const respondWithTraces = respondWithLines(
      createTrace(1),
      createTrace(2, unusual),
      createTrace(3, { root: null }),
      finalTrailer,
    );
    const { url, requests } = await startMockNode(
      [(response) => void histogramSent.promise.then(() => respondWithTraces(response))],
      {
        '/api/v1/traces/histogram': (response) => {
          response.once('finish', histogramSent.resolve);
          histogram(response);
        },
      },
    );
    const { code, stdout, stderr } = await search(url, 'service:frontend', '-url.path:/health', '>5ms');
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    expect(requests).toEqual(['/api/v1/traces?q=service:frontend+-url.path:/health+>5ms&limit=20']);
    expect(`\n${stdout.replaceAll(/ {20,}/g, ' ... ')}`).toBe(`
2026-11-25 13:48  ▁▄█ 2026-11-25 13:52  13 spans, 1 error

     TIME (LOCAL)             TRACE ... DURATION  SPANS  ERR  ROOT ... OTHER SERVICES
  1  2026-11-25 13:52:06.123  4bf92f3577b34da6a3ce929d0e0e4701    812 ms     14    -  frontend POST /checkout ... payment
  2  2026-11-25 13:52:05.123  4bf92f3577b34da6a3ce929d0e0e4702    812 ms     14    3  チェックアウト ab c ... frontend, payment
  3  2026-11-25 13:52:04.123  4bf92f3577b34da6a3ce929d0e0e4703    812 ms     14    -  (no root span) ... frontend, payment

3 traces. Searched the whole time range.
`);
  });

  it('continues after a node reaches its time limit, until it has enough traces', async () => {
    const stopped = { searchedTo: toNanos(startMs), truncated: true };
    const { url, requests } = await startMockNode([
      respondWithLines(createTrace(1), { ...stopped, next: 'a' }),
      respondWithLines({ ...stopped, next: 'b' }),
      respondWithLines({ ...stopped, traces: [createTrace(2), createTrace(3)], next: 'c', truncated: false }),
    ]);
    const { stdout } = await search(url, '--limit', '3', '--from', '2026-11-25 13:00', 'error');
    const basePath = '/api/v1/traces?q=error&from=2026-11-25T13:00:00.000Z';
    expect(requests).toEqual([
      `${basePath}&limit=3`,
      `${basePath}&limit=2&after=a&timeout=max`,
      `${basePath}&limit=2&after=b&timeout=max`,
    ]);
    expect(stdout).toMatch(
      /\n\n3 traces\. Searched back to 2026-11-25 13:52\. Use --all or a higher --limit to see more\.\n$/,
    );
  });

  deepTest('fails if the search makes no progress', async () => {
    const stuck = respondWithLines({ searchedTo: null, next: 'a', truncated: true });
    const { url } = await startMockNode([stuck, stuck, stuck]);
    const { code, stderr } = await search(url);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: `the search is making no progress on ${url}: use --url to select another node\n`,
    });
  });

  it('--json prints only the traces, and --all follows all pages', async () => {
    const pages = [
      respondWithLines({ ...finalTrailer, traces: [createTrace(1)], next: 'a' }),
      respondWithLines({ ...finalTrailer, traces: [createTrace(2, { root: null })] }),
    ];
    const { url } = await startMockNode(pages);
    expect(await search(url, '--json', '--all', 'error')).toEqual({
      code: 0,
      stdout: `${JSON.stringify(createTrace(1))}\n${JSON.stringify(createTrace(2, { root: null }))}\n`,
      stderr: '',
    });
  });

  it('--all repeats a page whose connection is lost, and prints each trace once', async () => {
    const { url, requests } = await startMockNode([
      respondWithLines(progressLine, { ...finalTrailer, traces: [createTrace(1)], next: 'a', gaps: ['more-pages'] }),
      respondWithLines(progressLine),
      respondWithLines(progressLine, { ...finalTrailer, traces: [createTrace(2)] }),
    ]);
    expect(await search(url, '--json', '--all')).toEqual({
      code: 0,
      stdout: `${JSON.stringify(createTrace(1))}\n${JSON.stringify(createTrace(2))}\n`,
      stderr: expect.stringMatching(/^Lost connection.*\n$/) as string,
    });
    expect(requests.slice(1)).toEqual(Array(2).fill('/api/v1/traces?limit=1000&after=a&timeout=max'));
  });

  it.runIf(process.platform === 'linux')('on a terminal, shows progress until Ctrl-C cancels the query', async () => {
    const closed = Promise.withResolvers<void>();
    const { url } = await startMockNode([
      (response) => response.once('close', closed.resolve).write(`${JSON.stringify(progressLine)}\n`),
    ]);
    const env = { ...createCleanEnvironment(), QUORATE_URL: url };
    const terminal = spawn('script', ['-qec', `exec '${quorateExecutable}' trace search --all`, '/dev/null'], { env });
    let output = '';
    terminal.stdout.setEncoding('utf8').on('data', (text: string) => {
      output += text;
      if (output.endsWith('40%  about 9 s left')) terminal.stdin.write('\u0003');
    });
    expect(await new Promise((resolve) => terminal.once('close', resolve))).toBe(130);
    await closed.promise;
    expect(output.endsWith('\r\u001B[K')).toBe(true);
  });

  deepTest('--json reports an incomplete search on stderr', async () => {
    const { url } = await startMockNode([
      respondWithLines(createTrace(1), { searchedTo: toNanos(startMs), next: 'a', truncated: false }),
    ]);
    const { stdout, stderr } = await search(url, '--json', '--limit', '1');
    expect(stdout).toBe(`${JSON.stringify(createTrace(1))}\n`);
    expect(stderr).toBe('Searched back to 2026-11-25 13:52. Use --all or a higher --limit to see more.\n');
  });

  it.each(
    sampleCases(2, [
      ['lacks its last line', respondWithLines(createTrace(1))],
      [
        'ends with a broken connection',
        (response: ServerResponse) => {
          response.writeHead(200, { 'content-type': 'application/x-ndjson' });
          response.write(`${JSON.stringify(createTrace(1))}\n{"trace`, () => setTimeout(() => response.destroy(), 50));
        },
      ],
    ]),
  )('reports a response that %s as incomplete', async (_, respond) => {
    const { url } = await startMockNode([respond]);
    const { code, stdout, stderr } = await search(url);
    expect(stdout).toContain(toTraceId(1));
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: `incomplete response from ${url}: retry, or use --url to select another node\n`,
    });
  });

  it('underlines the position of an error in the query', async () => {
    const error = { code: 'bad-request', message: 'There is no term "eror".', position: 14, length: 4 };
    const { url } = await startMockNode([respondWithJson(400, { error: { ...error, suggestion: 'error' } })]);
    expect(await search(url, 'service:レジ', 'x', 'eror', 'y')).toEqual({
      code: 1,
      stdout: '',
      stderr: `service:レジ x eror y
                ^^^^
There is no term "eror". Did you mean error?
`,
    });
  });

  it('prints an error in the query only once with --archive', async () => {
    const respond = respondWithJson(400, { error: { code: 'bad-request', message: 'unknown term', position: 0 } });
    const { url } = await startMockNode([respond], { '/api/v1/traces/archived': respond });
    expect(await search(url, 'x', '--archive')).toEqual({ code: 1, stdout: '', stderr: 'x\n^\nunknown term.\n' });
  });

  it('exits with 1 for an invalid flag, not with the 78 of a server command, if the query is "gateway"', async () => {
    const { url } = await startMockNode([]);
    expect((await search(url, 'gateway', '--limit', 'x')).code).toBe(1);
  });

  deepTest('prints a hint when nothing matches', async () => {
    const { url } = await startMockNode([respondWithLines(finalTrailer), respondWithLines(finalTrailer)]);
    expect((await search(url, 'error', '--from', '1h')).stdout).toBe(
      'No trace matches. Try fewer conditions or a wider time range, or run `quorate services` to list service names. Searched the whole time range.\n',
    );
    expect((await search(url)).stdout).toMatch(/^No traces found\. /);
  });

  it.each([
    [['expired'], 0, 'Part of this time range has expired.'],
    // A node of release 1.2.0 does not search its archive by itself.
    [['expired', 'expired; archived=true'], 1, 'only in the archive'],
  ])('after the gaps %j, exits with %i', async (gaps, code, text) => {
    const { url } = await startMockNode([respondWithLines({ ...finalTrailer, gaps })]);
    expect(await search(url, 'error')).toMatchObject({ code, stdout: expect.stringContaining(text) });
  });

  deepTest('does not wait for a slow histogram', async () => {
    const { url } = await startMockNode([respondWithLines(createTrace(1), finalTrailer)], {
      '/api/v1/traces/histogram': () => {},
    });
    expect((await search(url)).stdout).toMatch(/^ +TIME /);
  });

  it('--by prints a row for each value, in the requested order', async () => {
    const createGroup = (ms: number, calls: number[], errors: number[]): object => {
      const ns = ms * 1_000_000;
      const fineDurations = { longestNs: 3 * ns, buckets: [], counts: [] };
      return { query: 'a', calls, errors, longestNs: 3 * ns, p50Ns: ns, p95Ns: 2 * ns, fineDurations };
    };
    const groups = [
      { value: 'elm', ...createGroup(50, [4000, 5000], [0, 3]) },
      { value: 'kes\ntrel', ...createGroup(243, [0, 80], [0, 0]) },
    ];
    // `without` is the group of spans that lack the attribute.
    const body = { fromMs: startMs, stepMs: 60_000, groups, others: null, without: createGroup(9, [1, 0], [1, 0]) };
    const respond = respondWithJson(200, { ...body, counted: 'all', summarisedFrom: null });
    const { url, requests } = await startMockNode([], { '/api/v1/groups': respond });
    const { code, stdout, stderr } = await search(url, 'service:loans', '--by', 'tenant.id', '--sort', 'median');
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    expect(requests).toEqual(['/api/v1/groups?q=service:loans&by=tenant.id&limit=1000&timeout=max']);
    expect(`\n${stdout}`).toBe(`
TENANT.ID  CALLS  ERRORS      P50      P95  LONGEST  CALLS OVER TIME
kes trel      80       -   243 ms   486 ms   729 ms   █
elm         9000   <0.1%  50.0 ms   100 ms   150 ms  ▇█
(not set)      1  100.0%  9.00 ms  18.0 ms  27.0 ms  █

2 values since 2026-11-25 13:52.
`);
    const printed = (await search(url, '--by', 'tenant.id', '--json')).stdout.trim().split('\n');
    expect(printed.map((line) => JSON.parse(line) as object)).toMatchObject([
      { group: 'value', value: 'elm', calls: 9000, errors: 3, overTime: [4000, 5000] },
      { group: 'value', value: 'kes\ntrel', calls: 80 },
      { group: 'without', value: null, calls: 1, query: 'a' },
    ]);
  });

  deepTest('rejects --sort without --by', async () => {
    const { code, stderr } = await search('http://127.0.0.1:1', 'service:loans', '--sort', 'p95');
    expect({ code, stderr }).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('--sort requires --by') as string,
    });
  });

  deepTest('rejects an invalid time', async () => {
    const { code, stderr } = await search('http://127.0.0.1:1', '--from', 'lately');
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr:
        '--from: "lately" is not a valid time. Use an age such as 2h, or a timestamp such as "2026-12-21 13:52".\n',
    });
  });

  it('exits successfully when the reader closes the pipe', async () => {
    const many = Array.from({ length: 2_000 }, (_, index) => createTrace(index));
    const { url } = await startMockNode([respondWithLines({ ...finalTrailer, traces: many })]);
    const outcome = await new Promise((resolve) => {
      const script = 'set -o pipefail; "$0" trace search --all | head -n 2 | wc -l';
      const env = { ...createCleanEnvironment(), QUORATE_URL: url };
      execFile('bash', ['--norc', '-c', script, quorateExecutable], { env }, (error, stdout, stderr) => {
        resolve({ code: error?.code ?? 0, stdout: stdout.trim(), stderr });
      });
    });
    expect(outcome).toEqual({ code: 0, stdout: '2', stderr: '' });
  });

  it.runIf(process.platform === 'linux')(
    'on a terminal, opens traces by number and loads more on request',
    async () => {
      const trace = respondWithJson(404, { error: { code: 'not-found', message: 'no such trace' } });
      const pages = [
        respondWithLines(createTrace(1), createTrace(2), { ...finalTrailer, next: 'a' }),
        respondWithLines(createTrace(3, { errors: 1 }), finalTrailer),
      ];
      const { url, requests } = await startMockNode(pages, { [`/api/v1/traces/${toTraceId(2)}`]: trace });
      const command = `stty cols 80; '${quorateExecutable}' trace search --limit 2`;
      const env = { ...createCleanEnvironment(), QUORATE_URL: url, TZ: 'UTC', TERM: 'xterm', NO_COLOR: '1' };
      const terminal = spawn('script', ['-qec', command, '/dev/null'], { env });
      const keystrokes = ['2\r', '\r', '\u0003'];
      let output = '';
      let handledPrompts = 0;
      terminal.stdout.setEncoding('utf8').on('data', (text: string) => {
        output += text;
        const prompts = output.split(/ to quit: /).length - 1;
        for (; handledPrompts < prompts; handledPrompts += 1)
          terminal.stdin.write(keystrokes[handledPrompts] ?? '\u0003');
      });
      const code = await new Promise((resolve) => terminal.once('close', resolve));
      expect(code).toBe(0);
      expect(requests.slice(1)).toEqual([`/api/v1/traces/${toTraceId(2)}`, '/api/v1/traces?limit=2&after=a']);
      expect(output).toContain(`trace ${toTraceId(2)} not found`);
      expect(output).toContain(
        '\r\n2026-11-25\r\n  1  13:52:06.123  …0e0e4701    812 ms     14    -  frontend POST /checkout\r\n',
      );
      expect(output).toContain('\r\n  3  13:52:04.123  …0e0e4703    812 ms     14    1  frontend POST /checkout\r\n');
      expect(output).not.toContain('\u001B[31m');
    },
  );
});

describe('quorate services', () => {
  const series = [
    {
      name: 'cart',
      calls: [0, 36],
      errors: [0, 0],
      fineDurations: [null, { longestNs: 1_048_576, buckets: [336], counts: [36] }],
    },
    {
      name: 'check\u001B[31mout',
      calls: [3_600, 36_000],
      errors: [0, 396],
      fineDurations: [
        { longestNs: 1_500_000, buckets: [336], counts: [3_600] },
        { longestNs: 3_200_000, buckets: [340, 352], counts: [30_000, 6_000] },
      ],
    },
  ];
  const respond = respondWithJson(200, { fromMs: 0, stepMs: 60_000, series, counted: 'all', summarisedFrom: null });

  it('prints rates, errors and durations, with the busiest service first', async () => {
    const { url, requests } = await startMockNode([], { '/api/v1/services': respond });
    const { code, stdout } = await runCli(['services', '--url', url]);
    expect(code).toBe(0);
    expect(requests[0]).toMatch(/^\/api\/v1\/services\?from=[\dT:.-]+Z&to=[\dT:.-]+Z&timeout=max$/);
    expect(`\n${stdout}`).toBe(`
SERVICE   CALLS/S  ERRORS      P50      P95      P99  CALLS OVER TIME
checkout     11.0    1.0%  1.38 ms  2.23 ms  2.23 ms  ▁█
cart         0.01       -  1.05 ms  1.05 ms  1.05 ms   █
`);
  });

  deepTest('prints the operations of one service as JSON', async () => {
    const { url, requests } = await startMockNode([], { '/api/v1/services/red': respond });
    const { stdout } = await runCli(['services', 'a/b', '--json', '--last', '2h', '--url', url]);
    expect(requests[0]).toMatch(/\?by=operation&from=.*&service=a\/b/);
    expect(JSON.parse(stdout)).toMatchObject({ lastMs: 7_200_000, operations: [{ calls: 39_600 }, { name: 'cart' }] });
  });
});

describe('ranges and orders', () => {
  const respondWithPage = (trailer: object): Responder =>
    respondWithJson(200, { ...finalTrailer, ...trailer, traces: [createTrace(1)] });

  it('resolves a range in the time zone, and lists the longest traces in that zone', async () => {
    const { url, requests } = await startMockNode([respondWithPage({})]);
    const { stdout } = await search(url, '--range', 'yesterday', '--time-zone', 'Asia/Tokyo', '--sort', 'longest');
    const parameters = new URL(requests[0] ?? '', url).searchParams;
    const fromMs = Date.parse(parameters.get('from') ?? '');
    expect(new Date(fromMs).getUTCHours()).toBe(15);
    expect(BigInt(parameters.get('to') ?? '') + 1n).toBe(BigInt(toNanos(fromMs + 86_400_000)));
    expect(parameters.get('order')).toBe('longest');
    expect(stdout).toContain('2026-11-25 22:52:06.123');
  });

  it('fails if the search for the longest traces has timed out', async () => {
    const { url } = await startMockNode([respondWithPage({ truncated: true })]);
    expect(await search(url, '--sort', 'longest', '--json')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('incomplete') as string,
    });
  });
});
