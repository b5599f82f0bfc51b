/** Runs `quorate trace delete` and `quorate deletions` against a mock node. */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { createGap } from '../../../../src/service/deletion/gaps.ts';
import type { Deletion, DeletionResult } from '../../../../src/common/api-types.ts';
import { type CliResult, runCli } from '../../run-quorate.ts';
import { withVersion } from '../../mock-version.ts';

const ids = ['4bf92f3577b34da6a3ce929d0e0e4736', '4bf92f3577b34da6a3ce929d0e0e4737'];
const deletedMs = Date.UTC(2026, 10, 25, 13, 52);
/** A node is `clean` once it has purged the traces, and `away` while it is down. `left` counts unpurged files. */
const deletion: Deletion = {
  ...{ deletion: 17, traces: 2, spans: 4_870, ticket: 'DSR-812', by: 'ada', atMs: deletedMs },
  nodes: [
    { id: 'n1', state: 'clean', sinceMs: deletedMs + 60_000 },
    { id: 'n2', state: 'clean', sinceMs: deletedMs + 60_000 },
    { id: 'n3', state: 'away', sinceMs: null },
  ],
  archive: { files: 9, left: 0, sinceMs: deletedMs + 120_000, failure: null },
  backups: [],
};

let server: Server;
let url: string;
let requests: [request: string, body: string][];
let searchLines: object[];
let result: DeletionResult;
/** If set, the mock redirects all requests to /moved with this status. */
let redirectStatus: number | null;

beforeEach(async () => {
  requests = [];
  redirectStatus = null;
  result = { ...deletion, gaps: [] };
  const totals = { traces: 2, spans: 4_870, matching: 3, uncopied: [], gaps: [] };
  searchLines = [{ ...totals, traceIds: ids, searchedTo: null }, totals];
  server = createServer(withVersion((request, response) => void handleRequest(request, response)));
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
});
afterEach(() => {
  server.closeAllConnections();
  server.close();
});

async function handleRequest(request: IncomingMessage, response: ServerResponse): Promise<void> {
  const path = request.url ?? '';
  const body = await buffer(request);
  requests.push([`${request.method} ${path}`, body.toString(path.startsWith('/api/v1/deletions?') ? 'hex' : 'utf8')]);
  if (redirectStatus !== null && path !== '/moved') {
    response.writeHead(redirectStatus, { location: '/moved' }).end();
    return;
  }
  // This route finds the traces that a deletion would remove, and deletes nothing.
  const isSearch = path.endsWith('/found');
  response.writeHead(200, { 'content-type': isSearch ? 'application/x-ndjson' : 'application/json' });
  if (isSearch) response.end(searchLines.map((line) => `${JSON.stringify(line)}\n`).join(''));
  else
    response.end(JSON.stringify(request.method === 'GET' && path.endsWith('s') ? { deletions: [deletion] } : result));
}

const runQuorate = (...args: string[]): Promise<CliResult> => runCli(args, { QUORATE_URL: url, TZ: 'UTC' });

describe('quorate trace delete', () => {
  it('reports the matches, and deletes nothing without --confirm', async () => {
    const { code, stdout } = await runQuorate('trace', 'delete', '--where', 'user.id=4711', '--from', '1h');
    expect(code).toBe(0);
    expect(stdout).toBe(
      '3 spans in 2 traces match. All 4,870 spans of these traces will be deleted.\nNothing was deleted. Add --confirm 2 to delete them.\n',
    );
    expect(requests).toEqual([
      ['POST /api/v1/deletions/found', expect.stringMatching(/^\{"where":"user.id=4711","from":"[^"]+"\}$/)],
    ]);
  });

  it('deletes exactly the matching traces if --confirm has the right count', async () => {
    const flags = ['--where', 'user.id=4711', '--ticket', 'DSR-812', '--confirm'];
    const mismatch = await runQuorate('trace', 'delete', ...flags, '3');
    expect([mismatch.code, mismatch.stderr]).toEqual([
      1,
      expect.stringMatching(/^--confirm is 3, but the condition matches 2 traces: nothing was deleted/),
    ]);
    expect(requests).toHaveLength(1);
    const { stdout } = await runQuorate('trace', 'delete', ...flags, '2');
    expect(stdout).toContain('`quorate deletions 17`');
    expect(requests.at(-1)).toEqual(['POST /api/v1/deletions?ticket=DSR-812&spans=4870', ids.join('')]);
  });

  // A gap describes data that a search or a deletion could not cover.
  const unreadable = { ...createGap('archive-unreadable', ['a.parquet'], 'a.parquet is corrupt.'), cell: 'b' };
  const down = createGap('node-down', ['n3'], 'Not connected: n3.');
  const behind = createGap('node-behind', ['n3'], 'Not applied on n3.');
  const range = createGap('time-range', [], 'Only a time range.');
  const where = ['--where', 'user.id=4711'];
  const confirmed = [...where, '--confirm', '2'];

  it.each([
    // Columns: scenario, arguments, matches, search gaps, deletion gaps, exit code, output, whether it deletes.
    ['no match', where, 0, [], [], 0, /nothing to delete/, false],
    ['no match in a time range', where, 0, [range], [], 0, /in this time range\.\nNote: Only/, false],
    ['no match in an incomplete search', where, 0, [unreadable], [], 1, /was incomplete\.\nIncomplete/, false],
    ['an incomplete dry run', where, 2, [unreadable], [], 1, /Incomplete \(cell b\): a\.parquet/, false],
    ['an incomplete search', confirmed, 2, [unreadable], [], 1, /a\.parquet.*were deleted\. Run/s, true],
    ['a node that is down', confirmed, 2, [], [down], 0, /Note: Not connected: n3/, true],
    ['a node that is behind', confirmed, 2, [], [behind], 1, /Incomplete: Not applied on n3/, true],
    ['an ID in an unreadable file', [ids[0] ?? ''], 0, [], [unreadable], 1, /a\.parquet/, true],
  ])('reports %s', async (...[, args, traces, gaps, deletionGaps, exitCode, output, shouldDelete]) => {
    const totals = { traces, spans: traces, matching: traces, uncopied: [], gaps };
    searchLines = [{ ...totals, traceIds: ids.slice(0, traces), searchedTo: null }, totals];
    result = { ...deletion, gaps: deletionGaps };
    const { code, stdout, stderr } = await runQuorate('trace', 'delete', ...args);
    for (const text of [stdout, stdout + stderr]) expect(/nothing was deleted.*\n$/i.test(text)).toBe(!shouldDelete);
    expect([code, stdout]).toEqual([exitCode, expect.stringMatching(output)]);
    expect(requests.some(([request]) => !request.endsWith('/found'))).toBe(shouldDelete);
    if (exitCode !== 0) expect(stdout).not.toMatch(/nothing to delete|can no longer be read/);
  });

  it('completes an unfinished deletion although nothing matches any more', async () => {
    const unfinished = { traces: 2, cells: ['b'], confirm: 2 };
    searchLines = [{ traces: 0, spans: 0, matching: 0, uncopied: [], gaps: [], unfinished }];
    const { code, stdout } = await runQuorate('trace', 'delete', ...confirmed);
    expect([code, stdout]).toEqual([0, expect.stringContaining('unfinished in cell b')]);
    expect(requests.at(-1)).toEqual(['POST /api/v1/deletions?spans=0', '']);
  });

  it('reports that it recorded the ID of a trace without spans', async () => {
    result = { ...result, traces: 1, spans: 0, found: false };
    const { code, stdout } = await runQuorate('trace', 'delete', ids[0] ?? '');
    expect([code, stdout]).toEqual([0, expect.stringMatching(/was not found.* recorded as deletion 17/)]);
  });

  it('deletes nothing if the search response is truncated', async () => {
    searchLines.pop();
    const { code, stderr } = await runQuorate('trace', 'delete', '--where', 'user.id=4711', '--confirm', '2');
    expect([code, stderr]).toEqual([1, expect.stringContaining('incomplete response')]);
    expect(requests).toHaveLength(1);
  });

  it('rejects a time range combined with a trace ID', async () => {
    const { code, stderr } = await runQuorate('trace', 'delete', ids[0] ?? '', '--to', '1h');
    expect([code, stderr, requests]).toEqual([1, expect.stringContaining('require --where'), []]);
  });

  it('deletes a trace by its ID', async () => {
    expect((await runQuorate('trace', 'delete', ids[0] ?? '')).code).toBe(0);
    expect(requests).toEqual([['POST /api/v1/deletions', `{"traceId":"${ids[0]}"}`]]);
  });

  it('keeps the quotes in --where=CONDITION', async () => {
    const condition = '"my key"="*"';
    await runQuorate('trace', 'delete', `--where=${condition}`);
    expect(requests).toEqual([['POST /api/v1/deletions/found', JSON.stringify({ where: condition })]]);
  });

  it.each([
    { status: 301, code: 1, last: 'POST /api/v1/deletions' },
    { status: 307, code: 0, last: 'POST /moved' },
  ])('follows a redirect only if it preserves the request: $status', async ({ status, code, last }) => {
    redirectStatus = status;
    const run = await runQuorate('trace', 'delete', ids[0] ?? '');
    expect([run.code, requests.at(-1)?.[0]]).toEqual([code, last]);
    expect(run.stderr.includes('/moved')).toBe(code === 1);
  });

  it.each([
    [[]],
    [['--where', '']],
    [['user.id=4711']],
    [[ids[0] ?? '', '--where', 'user.id=4711']],
    [['--where', 'user.id=4711', '--', '-service:cart']],
  ])('rejects %j without sending a request', async (args) => {
    expect((await runQuorate('trace', 'delete', ...args)).code).toBe(1);
    expect(requests).toEqual([]);
  });
});

describe('quorate deletions', () => {
  it('lists deletions, with the nodes that still store the traces', async () => {
    const { stdout } = await runQuorate('deletions');
    expect(stdout.split('\n')[1]).toMatch(/^ +17 +2026-11-25 13:52 +2 +4870 +ada +DSR-812 +n3$/);
  });

  it('shows the purge status of one deletion, and the copies that it cannot reach', async () => {
    const { stdout } = await runQuorate('deletions', '17');
    expect(stdout).toBe(`2 traces with 4,870 spans, deleted by ada on 2026-11-25 13:52 (DSR-812) and no longer readable.
n1, n2   purged at 2026-11-25 13:53
n3       down: the data is still on disk
archive  9 files, purged at 2026-11-25 13:54
Not covered: backups that are not listed (run \`quorate backup\` again for each), earlier --audit log entries, and copies held by NATS, webhook receivers or users.
`);
  });
});

it('rejects a repeated --where before sending a request', async () => {
  const flags = ['--where', 'user.id=4711', '--where', 'service:cart', '--confirm', '2'];
  const { code } = await runQuorate('trace', 'delete', ...flags);
  expect([code, requests]).toEqual([1, []]);
});
