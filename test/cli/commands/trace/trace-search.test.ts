/** `quorate trace search` and `quorate services`, against a node that answers as the API promises. */
import { execFile, spawn } from 'node:child_process';
import { createServer, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, describe, expect, it } from 'vitest';
import { deepTest, sampleCases } from '../../../support/depth.ts';
import { cleanEnvironment, type Outcome, quorate, run } from '../../run-quorate.ts';

const startMs = Date.UTC(2026, 10, 25, 13, 52, 7, 123);
const nsOf = (ms: number): string => `${ms}000000`;
const idOf = (number: number): string => `4bf92f3577b34da6a3ce929d0e0e47${String(number).padStart(2, '0')}`;

const traceOf = (number: number, more: object = {}): object => ({
  traceId: idOf(number),
  startNs: nsOf(startMs - number * 1_000),
  durationNs: '812000000',
  root: { service: 'frontend', name: 'POST /checkout' },
  spans: 14,
  errors: 0,
  services: [
    ['frontend', nsOf(startMs), '812000000'],
    ['payment', nsOf(startMs), '7000000'],
  ],
  ...more,
});
const whole = { searchedTo: null, next: null, truncated: false };

type Answer = (response: ServerResponse) => void;
/** Lines, each in its own write. */
const lines =
  (...values: object[]): Answer =>
  (response) => {
    response.writeHead(200, { 'content-type': 'application/x-ndjson' });
    for (const value of values) response.write(`${JSON.stringify(value)}\n`);
    response.end();
  };
const json =
  (status: number, body: object): Answer =>
  (response) => {
    response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
  };

let server: Server | undefined;
afterEach(() => {
  server?.closeAllConnections();
  server?.close();
});

/** A node with these pages of search results, and other answers by path. `asked` has the requests without histograms. */
async function nodeWith(
  pages: readonly Answer[],
  others: Readonly<Record<string, Answer>> = {},
): Promise<{ url: string; asked: string[] }> {
  const asked: string[] = [];
  const left = [...pages];
  server = createServer((request, response) => {
    const { pathname, search } = new URL(request.url ?? '', 'http://node');
    const other = others[pathname];
    if (pathname !== '/api/v1/traces/histogram') asked.push(pathname + decodeURIComponent(search));
    if (other !== undefined) other(response);
    else if (pathname === '/api/v1/traces') left.shift()?.(response);
    else json(404, { error: { code: 'not-found', message: 'unknown' } })(response);
  });
  await new Promise<void>((resolve) => server?.listen(0, '127.0.0.1', resolve));
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, asked };
}

const search = (url: string, ...args: string[]): Promise<Outcome> =>
  run(['trace', 'search', ...args], { QUORATE_URL: url, TZ: 'UTC' });

describe('quorate trace search', () => {
  it('prints a row for each trace, and how far it has searched', async () => {
    const odd = { root: { service: 'チェックアウト', name: 'a\u001B[31m\u009B2Jb\nc' }, errors: 3 };
    const counted = { counts: [0, 1, 4, 8], errors: [0, 0, 0, 1], searchedTo: null };
    const histogram = json(200, { fromMs: startMs - 4 * 60_000, stepMs: 60_000, ...counted });
    const isCounted = Promise.withResolvers<void>();
    const found = lines(traceOf(1), traceOf(2, odd), traceOf(3, { root: null }), whole);
    const { url, asked } = await nodeWith([(response) => void isCounted.promise.then(() => found(response))], {
      '/api/v1/traces/histogram': (response) => {
        response.once('finish', isCounted.resolve);
        histogram(response);
      },
    });
    const { code, stdout, stderr } = await search(url, 'service:frontend', '-url.path:/health', '>5ms');
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    expect(asked).toEqual(['/api/v1/traces?q=service:frontend+-url.path:/health+>5ms&limit=20']);
    expect(`\n${stdout.replaceAll(/ {20,}/g, ' ... ')}`).toBe(`
2026-11-25 13:48  ▁▄█ 2026-11-25 13:52  13 spans, 1 error

     TIME (LOCAL)             TRACE ... DURATION  SPANS  ERR  ROOT ... OTHER SERVICES
  1  2026-11-25 13:52:06.123  4bf92f3577b34da6a3ce929d0e0e4701    812 ms     14    -  frontend POST /checkout ... payment
  2  2026-11-25 13:52:05.123  4bf92f3577b34da6a3ce929d0e0e4702    812 ms     14    3  チェックアウト ab c ... frontend, payment
  3  2026-11-25 13:52:04.123  4bf92f3577b34da6a3ce929d0e0e4703    812 ms     14    -  (no root span) ... frontend, payment

3 traces. The whole time range was searched.
`);
  });

  it('goes on by itself when a node reaches its time limit, until it has enough traces', async () => {
    const stopped = { searchedTo: nsOf(startMs), truncated: true };
    const { url, asked } = await nodeWith([
      lines(traceOf(1), { ...stopped, next: 'a' }),
      lines({ ...stopped, next: 'b' }),
      lines(traceOf(2), traceOf(3), { ...stopped, next: 'c', truncated: false }),
    ]);
    const { stdout } = await search(url, '--limit', '3', '--from', '2026-11-25 13:00', 'error');
    const same = '/api/v1/traces?q=error&from=2026-11-25T13:00:00.000Z';
    expect(asked).toEqual([`${same}&limit=3`, `${same}&limit=2&after=a`, `${same}&limit=2&after=b`]);
    expect(stdout).toMatch(
      /\n\n3 traces\. Everything after 2026-11-25 13:52 was searched\. To go on, use --all or a higher --limit\.\n$/,
    );
  });

  deepTest('does not ask for the same page for ever', async () => {
    const stuck = lines({ searchedTo: null, next: 'a', truncated: true });
    const { url } = await nodeWith([stuck, stuck, stuck]);
    const { code, stderr } = await search(url);
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: `The node at ${url} does not get on with this search. Ask another node with --url URL.\n`,
    });
  });

  it('--json prints the traces and nothing else, --all follows all pages', async () => {
    const pages = [lines(traceOf(1), { ...whole, next: 'a' }), lines(traceOf(2, { root: null }), whole)];
    const { url } = await nodeWith(pages);
    expect(await search(url, '--json', '--all', 'error')).toEqual({
      code: 0,
      stdout: `${JSON.stringify(traceOf(1))}\n${JSON.stringify(traceOf(2, { root: null }))}\n`,
      stderr: '',
    });
  });

  deepTest('--json says on stderr what was not searched', async () => {
    const { url } = await nodeWith([lines(traceOf(1), { searchedTo: nsOf(startMs), next: 'a', truncated: false })]);
    const { stdout, stderr } = await search(url, '--json', '--limit', '1');
    expect(stdout).toBe(`${JSON.stringify(traceOf(1))}\n`);
    expect(stderr).toBe('Everything after 2026-11-25 13:52 was searched. To go on, use --all or a higher --limit.\n');
  });

  it.each(
    sampleCases(2, [
      ['without its last line', lines(traceOf(1))],
      [
        'with a broken connection',
        (response: ServerResponse) => {
          response.writeHead(200, { 'content-type': 'application/x-ndjson' });
          response.write(`${JSON.stringify(traceOf(1))}\n{"trace`, () => setTimeout(() => response.destroy(), 50));
        },
      ],
    ]),
  )('an answer %s is not complete', async (_, answer) => {
    const { url } = await nodeWith([answer]);
    const { code, stdout, stderr } = await search(url);
    expect(stdout).toContain(idOf(1));
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr: `The answer of the node at ${url} broke off, so it is not complete. Run the command again, or ask another node with --url URL.\n`,
    });
  });

  it('shows the place of a mistake in the query', async () => {
    const error = { code: 'bad-request', message: 'There is no term "eror".', position: 14, length: 4 };
    const { url } = await nodeWith([json(400, { error: { ...error, suggestion: 'error' } })]);
    expect(await search(url, 'service:レジ', 'x', 'eror', 'y')).toEqual({
      code: 1,
      stdout: '',
      stderr: `service:レジ x eror y
                ^^^^
There is no term "eror". Did you mean error?
`,
    });
  });

  deepTest('says what to do when nothing matches', async () => {
    const { url } = await nodeWith([lines(whole), lines(whole)]);
    expect((await search(url, 'error', '--from', '1h')).stdout).toBe(
      'No trace matches. Try fewer words, or a longer time; `quorate services` lists the names of all services. The whole time range was searched.\n',
    );
    expect((await search(url)).stdout).toMatch(/^No trace was found\. /);
  });

  it.each(
    sampleCases(4, [
      ['Older traces are in the archive: add --archive to search them, too.', { hasArchive: true, files: 2 }, []],
      ['Older traces have expired.', { hasArchive: true, files: 2 }, ['--archive']],
      ['Older traces have expired.', { hasArchive: false, files: 0 }, []],
      ['Older traces have expired.', null, []],
    ]),
  )('says "%s" if the log lacks a part of the time (archive %j, flags %j)', async (text, reach, flags) => {
    const others = reach === null ? {} : { '/api/v1/traces/archived': json(200, { ...reach, bytes: 1 }) };
    const { url } = await nodeWith([lines({ ...whole, expired: true })], others);
    expect((await search(url, 'error', ...flags)).stdout.split('services. ')[1]).toBe(`${text}\n`);
  });

  deepTest('does not wait for a slow histogram', async () => {
    const { url } = await nodeWith([lines(traceOf(1), whole)], { '/api/v1/traces/histogram': () => {} });
    expect((await search(url)).stdout).toMatch(/^ +TIME /);
  });

  it('--by shows a row for each value, in the order that was asked for', async () => {
    const group = (ms: number, calls: number[], errors: number[]): object => {
      const ns = ms * 1_000_000;
      const fineDurations = { longestNs: 3 * ns, buckets: [], counts: [] };
      return { query: 'a', calls, errors, longestNs: 3 * ns, p50Ns: ns, p95Ns: 2 * ns, fineDurations };
    };
    const groups = [
      { value: 'elm', ...group(50, [4000, 5000], [0, 3]) },
      { value: 'kes\ntrel', ...group(243, [0, 80], [0, 0]) },
    ];
    const body = { fromMs: startMs, stepMs: 60_000, groups, others: null, without: group(9, [1, 0], [1, 0]) };
    const answer = json(200, { ...body, counted: 'all', summarisedFrom: null });
    const { url, asked } = await nodeWith([], { '/api/v1/groups': answer });
    const { code, stdout, stderr } = await search(url, 'service:loans', '--by', 'tenant.id', '--sort', 'median');
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    expect(asked).toEqual(['/api/v1/groups?q=service:loans&by=tenant.id&limit=100']);
    expect(`\n${stdout}`).toBe(`
TENANT.ID  CALLS   ERRORS      P50      P95  LONGEST  CALLS OVER TIME
kes trel      80        -   243 ms   486 ms   729 ms   █
elm         9000   <0.1 %  50.0 ms   100 ms   150 ms  ▇█
(not set)      1  100.0 %  9.00 ms  18.0 ms  27.0 ms  █

2 values since 2026-11-25 13:52.
`);
    const printed = (await search(url, '--by', 'tenant.id', '--json')).stdout.trim().split('\n');
    expect(printed.map((line) => JSON.parse(line) as object)).toMatchObject([
      { group: 'value', value: 'elm', calls: 9000, errors: 3, overTime: [4000, 5000] },
      { group: 'value', value: 'kes\ntrel', calls: 80 },
      { group: 'without', value: null, calls: 1, query: 'a' },
    ]);
  });

  deepTest('--sort is refused without --by, in place of being ignored', async () => {
    const { code, stderr } = await search('http://127.0.0.1:1', 'service:loans', '--sort', 'p95');
    expect({ code, stderr }).toMatchObject({ code: 1, stderr: expect.stringContaining('Add --by KEY') as string });
  });

  deepTest('a time that is none', async () => {
    const { code, stderr } = await search('http://127.0.0.1:1', '--from', 'yesterday');
    expect({ code, stderr }).toEqual({
      code: 1,
      stderr:
        '--from: "yesterday" is not a time. Use an age, for example 90m, or a time, for example "2026-12-21 13:52".\n',
    });
  });

  it('ends without an error when the reader has seen enough', async () => {
    const many = Array.from({ length: 2_000 }, (_, index) => traceOf(index));
    const { url } = await nodeWith([lines(...many, whole)]);
    const outcome = await new Promise((resolve) => {
      const script = 'set -o pipefail; "$0" trace search --all | head -n 2 | wc -l';
      const env = { ...cleanEnvironment(), QUORATE_URL: url };
      execFile('bash', ['-c', script, quorate], { env }, (error, stdout, stderr) => {
        resolve({ code: error?.code ?? 0, stdout: stdout.trim(), stderr });
      });
    });
    expect(outcome).toEqual({ code: 0, stdout: '2', stderr: '' });
  });

  it.runIf(process.platform === 'linux')('on a terminal it opens traces by number, and shows more', async () => {
    const trace = json(404, { error: { code: 'not-found', message: 'no such trace' } });
    const pages = [lines(traceOf(1), traceOf(2), { ...whole, next: 'a' }), lines(traceOf(3, { errors: 1 }), whole)];
    const { url, asked } = await nodeWith(pages, { [`/api/v1/traces/${idOf(2)}`]: trace });
    const command = `stty cols 80; '${quorate}' trace search --limit 2`;
    const env = { ...cleanEnvironment(), QUORATE_URL: url, TZ: 'UTC', TERM: 'xterm', NO_COLOR: '1' };
    const terminal = spawn('script', ['-qec', command, '/dev/null'], { env });
    const answers = ['2\r', '\r', '\u0003'];
    let shown = '';
    let asks = 0;
    terminal.stdout.setEncoding('utf8').on('data', (text: string) => {
      shown += text;
      const prompts = shown.split(/Enter: (?:more traces\. q: )?end\. /).length - 1;
      for (; asks < prompts; asks += 1) terminal.stdin.write(answers[asks] ?? '\u0003');
    });
    const code = await new Promise((resolve) => terminal.once('close', resolve));
    expect(code).toBe(0);
    expect(asked.slice(1)).toEqual([`/api/v1/traces/${idOf(2)}`, '/api/v1/traces?limit=2&after=a']);
    expect(shown).toContain(`No span of trace ${idOf(2)} was found.`);
    expect(shown).toContain(
      '\r\n2026-11-25\r\n  1  13:52:06.123  …0e0e4701    812 ms     14    -  frontend POST /checkout\r\n',
    );
    expect(shown).toContain('\r\n  3  13:52:04.123  …0e0e4703    812 ms     14    1  frontend POST /checkout\r\n');
    expect(shown).not.toContain('\u001B[31m');
  });
});

describe('quorate services', () => {
  /** So many calls of about a millisecond, times two to the power of `octave`. */
  const around = (octave: number, calls: number): number[] => [...Array<number>(20 + octave).fill(0), calls];
  const series = [
    // As a node before version 0.4.0 answers.
    { name: 'cart', calls: [0, 36], errors: [0, 0], durations: [[], around(0, 36)] },
    {
      name: 'check\u001B[31mout',
      calls: [3_600, 36_000],
      errors: [0, 396],
      durations: [around(1, 3_600), around(2, 36_000)],
      fineDurations: [
        { longestNs: 1_500_000, buckets: [336], counts: [3_600] },
        { longestNs: 3_200_000, buckets: [340, 352], counts: [30_000, 6_000] },
      ],
    },
  ];
  const answer = json(200, { fromMs: 0, stepMs: 60_000, series });

  it('prints rates, errors and durations, the busiest service first', async () => {
    const { url, asked } = await nodeWith([], { '/api/v1/services': answer });
    const { code, stdout } = await run(['services', '--url', url]);
    expect(code).toBe(0);
    expect(asked[0]).toMatch(/^\/api\/v1\/services\?from=[\dT:.-]+Z&to=[\dT:.-]+Z$/);
    expect(`\n${stdout}`).toBe(`
SERVICE   CALLS/S  ERRORS      P50      P95      P99  CALLS OVER TIME
checkout     11.0   1.0 %  1.38 ms  2.23 ms  2.23 ms  ▁█
cart         0.01       -  1.05 ms  1.05 ms  1.05 ms   █
`);
  });

  deepTest('prints the operations of one service, also as JSON', async () => {
    const { url, asked } = await nodeWith([], { '/api/v1/services/a%2Fb/red': answer });
    const { stdout } = await run(['services', 'a/b', '--json', '--last', '2h', '--url', url]);
    expect(asked[0]).toContain('?by=operation&from=');
    expect(JSON.parse(stdout)).toMatchObject({ lastMs: 7_200_000, operations: [{ calls: 39_600 }, { name: 'cart' }] });
  });
});
