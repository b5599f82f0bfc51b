/** Tests `quorate verify --url`, which compares the digests that the nodes of a cluster report. */
import { createServer, type Server } from 'node:http';
import { afterEach, expect, it, onTestFinished } from 'vitest';
import { compareCluster, renderClusterVerdict } from '../../../../src/cli/commands/data/verify-cluster.ts';
import { limits } from '../../../../src/common/limits.ts';
import { withVersion } from '../../mock-version.ts';

const servers: Server[] = [];
const requestedPaths: string[] = [];
afterEach(() => {
  for (const server of servers.splice(0)) server.close();
});

const createMember = (http: string | null, index: number) => ({
  id: `n${index + 1}`,
  http,
  voter: true,
  learner: false,
});
/** Listed in --cluster, but never became a member. */
const nonMember = { id: 'n9', http: null, voter: false, learner: false };

/**
 * A node's digest as of entry `index`. Its log is trimmed up to entry `begins`, and its index has `references`
 * references from traces to blocks. Some tests add `rowsDigest`, the digest of the rollups as `VERSION-HASH`.
 */
const digest = { index: 9, begins: 0, logHash: 'aa', indexDigest: 'bb', references: 5 };
const forbidden = { error: { code: 'forbidden', message: 'team is restricted to specific tenants' } };
const computing = { error: { code: 'not-ready', message: 'still computing', isComputing: true } };
const hungScan = { error: { code: 'unavailable', message: 'timed out scanning the index' } };
const damaged = { error: { code: 'damaged', message: 'entry 4 is corrupt' } };
const purged = { error: { code: 'conflict', message: 'later deletions were purged', deletedThrough: 7 } };
type DigestResponse =
  | (typeof digest & { readonly rowsDigest?: string | null })
  | { readonly status: number }
  | typeof forbidden
  | 'no response'
  | null
  | 'address of n1';

/**
 * Starts nodes n1, n2, ... that return 503 `rejections` times, and then the given responses. A node whose response is
 * null is down. Returns the URL of n1.
 */
async function startMockCluster(
  responses: readonly (DigestResponse | readonly DigestResponse[])[],
  rejections = 0,
): Promise<string> {
  const urls: (string | null)[] = [];
  for (const [index, script] of responses.entries()) {
    if (script === 'address of n1') {
      urls.push(urls[0] ?? null);
      continue;
    }
    const queue = Array.isArray(script) ? [...script] : [script];
    let remainingRejections = rejections;
    const server = createServer(
      withVersion((request, response) => {
        requestedPaths.push(request.url ?? '');
        const isStatus = request.url === '/api/v1/cluster';
        const isRejected = !isStatus && remainingRejections > 0;
        if (!isStatus) remainingRejections -= 1;
        const scripted = isStatus || isRejected || queue.length === 1 ? queue[0] : queue.shift();
        const body = isStatus
          ? { id: `n${index + 1}`, clusterId: 'c1', appliedIndex: 9, members: [...urls.map(createMember), nonMember] }
          : isRejected
            ? { error: { code: 'not-ready', message: 'not yet' } }
            : scripted;
        if (body === 'no response') return;
        const isUnavailable = isRejected || [computing, hungScan, damaged, purged].some((error) => error === body);
        response.writeHead(isUnavailable ? 503 : body === forbidden ? 403 : 200, {
          'content-type': 'application/json',
        });
        response.end(JSON.stringify(body));
      }),
    );
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    const address = server.address();
    urls.push(`http://127.0.0.1:${typeof address === 'object' ? address?.port : 0}`);
    if (queue[0] === null) server.close();
    else servers.push(server);
  }
  return urls[0] ?? '';
}

/** Compares a mock cluster, checks that the verdict is consistent, and returns each node's fault or null. */
async function compareDigests(
  responses: readonly (DigestResponse | readonly DigestResponse[])[],
  rejections = 0,
  timeoutMs?: number,
): Promise<(string | null)[]> {
  const verdict = await compareCluster(await startMockCluster(responses, rejections), timeoutMs);
  const faults = verdict.nodes.map(({ fault }) => fault);
  expect(verdict.sound).toBe(faults.every((fault) => fault === null));
  expect(renderClusterVerdict(verdict)).toMatch(
    verdict.sound ? /entry 9: no differences\./ : /entry 9: (they differ|n\d could not be compared)\./,
  );
  expect(renderClusterVerdict(verdict).includes('they differ')).toBe(
    faults.some((fault) => fault?.includes('differs')),
  );
  return faults;
}

it('finds no difference between nodes with equal digests, even if they are not ready at first', async () => {
  expect(await compareDigests([digest, digest, digest])).toEqual([null, null, null]);
  expect(await compareDigests([digest, digest, digest], 1)).toEqual([null, null, null]);
});

it('reports a node whose log or index differs', async () => {
  expect(await compareDigests([{ ...digest, logHash: 'cc' }, digest, digest])).toEqual([
    'log differs from n2: stop the node and run `quorate verify --data DIR`',
    null,
    null,
  ]);
  for (const difference of [{ indexDigest: 'cc' }, { references: 6 }])
    expect(await compareDigests([digest, { ...digest, ...difference }, digest])).toEqual([
      null,
      'index differs from n1: stop the node, run `quorate reindex --data DIR`, and restart it',
      null,
    ]);
});

it('compares rollups only if all nodes use the same rollup version', async () => {
  const [digestA, digestB] = [
    { ...digest, rowsDigest: '1-aa' },
    { ...digest, rowsDigest: '1-bb' },
  ];
  expect(await compareDigests([digestA, digestB, digestA])).toEqual([
    null,
    expect.stringContaining('index differs'),
    null,
  ]);
  // Another format, and a node that is still building its rollups.
  for (const incomparable of [
    { ...digest, rowsDigest: '2-cc' },
    { ...digest, rowsDigest: null },
  ])
    expect(await compareDigests([digestB, incomparable, digestA])).toEqual([null, null, null]);
});

it('reports a node that could not be compared', async () => {
  expect(await compareDigests([digest, null, digest])).toEqual([
    null,
    expect.stringMatching(/^n2 could not be compared: failed to connect/),
    null,
  ]);
  expect(await compareDigests([digest, digest, { ...digest, begins: 4 }], 0, 700)).toEqual([
    null,
    null,
    "could not be compared: its log is trimmed up to entry 4, but n1's up to entry 0; retry later",
  ]);
});

it('does not count a node as equal if another node responds at its address', async () => {
  expect(await compareDigests([digest, 'address of n1', digest])).toEqual([
    null,
    expect.stringMatching(/^failed to query n2: http:\S+ belongs to n1; start n2 with --advertise HOST/),
    null,
  ]);
});

it('waits for a trim to reach all nodes', async () => {
  const trimmed = { ...digest, begins: 4, indexDigest: 'cc', references: 3 };
  expect(await compareDigests([[digest, digest, trimmed], trimmed, [digest, trimmed]])).toEqual([null, null, null]);
});

/** The digest at the same entry, after `count` traces have been deleted and purged. */
const createPurgedDigest = (count: number) => ({ ...digest, indexDigest: `b${count}`, references: 5 - count });

it('does not report a difference if traces are deleted between the scans of two nodes', async () => {
  const [first, second] = [createPurgedDigest(1), createPurgedDigest(2)];
  expect(await compareDigests([[digest, first, second], [first, second], second])).toEqual([null, null, null]);
});

it('reports an inconclusive comparison if the digests keep changing', async () => {
  const [first, second] = [createPurgedDigest(1), createPurgedDigest(2)];
  expect(await compareDigests([[digest, first], second, second], 0, 0)).toEqual([
    expect.stringMatching(/^could not be compared: .*deleted/),
    null,
    null,
  ]);
});

it('reports a forbidden request without retrying it', async () => {
  const verdict = await compareCluster(await startMockCluster([[forbidden, digest]]));
  expect(verdict).toMatchObject({
    sound: false,
    nodes: [{ fault: expect.stringContaining('specific tenants') as string }],
  });
});

it('waits beyond the timeout for a node that is still scanning its index, but not for a hung scan', async () => {
  expect(await compareDigests([digest, [computing, computing, digest], [computing, hungScan]], 0, 0)).toEqual([
    null,
    null,
    expect.stringMatching(/^n3 could not be compared: .*timed out scanning the index/),
  ]);
});

it('reports a node that never responds to the request for its digest', async () => {
  const { digestWaitMs, readDeadlineMs } = limits;
  onTestFinished(() => void Object.assign(limits, { digestWaitMs, readDeadlineMs }));
  Object.assign(limits, { digestWaitMs: 100, readDeadlineMs: 0 });
  expect(await compareDigests(['no response'], 0, 0)).toEqual([
    expect.stringMatching(/^n1 could not be compared: .*timed out after 0\.1s/),
  ]);
});

it('names a node with known corruption, even if it is the only one', async () => {
  const verdict = await compareCluster(await startMockCluster([damaged]), 0);
  expect(verdict.sound).toBe(false);
  expect(renderClusterVerdict(verdict)).toContain('corrupt data on n1');
});

it('compares all nodes as of the latest deletion that any of them may have purged', async () => {
  expect(
    await compareDigests(
      [
        [{ ...digest, references: 6 }, digest],
        [purged, digest],
      ],
      0,
      0,
    ),
  ).toEqual([null, null]);
  expect(requestedPaths.filter((path) => path.endsWith('deletedThrough=7'))).toHaveLength(2);
});
