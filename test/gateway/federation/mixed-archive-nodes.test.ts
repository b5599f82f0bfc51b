/**
 * Real nodes, one of which runs without `--archive`. They reject the gateway's health probes, so only the response to a
 * read can reveal that a node cannot read the archive.
 */
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import {
  createFederationOptions,
  FederatedReads,
  type FederationOptions,
} from '../../../src/gateway/federation/federated-reads.ts';
import { evaluateJoinedTraces } from '../../../src/gateway/federation/split-records.ts';
import { realCodec as codec } from '../../../src/platform/real/codec.ts';
import { openRealExecutor } from '../../../src/platform/real/executor.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { TestNode } from '../../api/test-node.ts';
import { startArchivedNode, writeFakeDuckDb } from '../../support/archived-node.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { eventually } from '../../support/quorate-client.ts';
import { createTokenEntry, deriveTestToken } from '../../support/secrets.ts';
import { createCell } from '../fake-members.ts';

const directory = createTestDirectory('mixed-archive', afterAll);
const headers = { authorization: `Bearer ${deriveTestToken('ada')}` };
const { signal } = new AbortController();
const time = { fromNs: 0n, toNs: BigInt(Date.now() + 3_600_000) * 1_000_000n };
const query = parseQuery('');
/** Exists only in the archive. */
let traceId: string;
let archiving: TestNode;
let plain: TestNode;

beforeAll(async () => {
  const archive = { location: join(directory, 'archive'), duckdb: join(directory, 'duckdb') };
  const { node, traceIds } = await startArchivedNode(archive);
  [traceId = ''] = traceIds;
  writeFakeDuckDb(archive.duckdb, traceIds);
  await node.stopAndKeepData();
  // To a gateway, two copies of a node look like members of one cluster.
  const copy = join(directory, 'copy');
  cpSync(node.dataDir, copy, { recursive: true });
  const auth = join(directory, 'auth.json');
  writeFileSync(auth, JSON.stringify({ tokens: [createTokenEntry('ada', ['read'])] }));
  [archiving, plain] = await Promise.all([
    TestNode.start({ auth, archive: { ...archive, everyMs: 1_000, keep: [] } }, node.dataDir),
    TestNode.start({ auth }, copy),
  ]);
});
afterAll(() => Promise.all([archiving.stop(), plain.stop()]));

async function connect(...nodes: readonly TestNode[]): Promise<FederationOptions> {
  const clock = new ManualClock();
  const urls = nodes.map(({ url }) => url);
  const cell = createCell(urls, clock);
  onTestFinished(() => cell.close());
  await eventually('the probes', async () => cell.members.every(({ hasResponded }) => hasResponded));
  expect(cell.members.map(({ status }) => status)).toEqual(urls.map(() => null));
  const client = { headers, signal, isPartialAllowed: false, missingCells: new Set<string>(), hasSentHeaders: false };
  const targets = { cells: () => [cell], getLookupTargets: () => cell.lookupTargets };
  return { ...createFederationOptions({ clock, codec, executor: openRealExecutor(), ...targets }), client };
}

/** Each operation returns the number of archived traces or files that it found. */
const operations = {
  search: async (options: FederationOptions) => {
    const request = { query, time, limit: 1, after: null, timeBudgetMs: 1_000, archive: signal };
    return (await new FederatedReads(options, null).searches.readPage(request, null)).traces.length;
  },
  estimate: async (options: FederationOptions) =>
    (await new FederatedReads(options, null).searches.estimateArchiveSearch(time)).files,
  'lookup for a deletion': async (options: FederationOptions) => {
    const results = await evaluateJoinedTraces([traceId], { traces: query.traces, time }, options);
    return [...results.values()].filter(({ isMatch }) => isMatch).length;
  },
};

test.each(Object.entries(operations))('the %s is retried on the member with the archive', async (_name, count) => {
  const options = await connect(archiving, plain);
  for (let n = 0; n < 6; n += 1) expect(await count(options)).toBe(1);
});

test.each(Object.entries(operations))('the %s fails if no member can read the archive', async (_name, count) => {
  await expect(count(await connect(plain))).rejects.toMatchObject({
    code: 'unavailable',
    message: expect.stringContaining('--archive') as string,
  });
});

test('a direct client of the node without the archive gets responses from its log', async () => {
  const paths = [`/${traceId}`, '/archived', '', '?archive=true'];
  const responses = await Promise.all(paths.map((path) => fetch(`${plain.url}/api/v1/traces${path}`, { headers })));
  expect(responses.map(({ status }) => status)).toEqual([503, 200, 200, 400]);
});

test('a cluster that is not archiving serves all these operations from its log', async () => {
  const node = await TestNode.start({ auth: join(directory, 'auth.json') });
  onTestFinished(() => node.stop());
  const options = await connect(node);
  for (const count of Object.values(operations)) expect(await count(options)).toBe(0);
});
