/** Real archive files expire under `--archive-rules`, and leave the matching and the held traces behind. */
import { existsSync, globSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { dayMs, hourMs } from '../../../src/common/units.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { restartWithArchiveOnly, waitUntilArchived } from '../../support/archived-node.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { deriveTraceId, getJson, type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('query-rule-expiry', afterAll);
const [location, rulesFile] = [join(directory, 'archive'), join(directory, 'keep.yaml')];
const checkpointFile = join(directory, 'checkpoints.txt');
const options = {
  archive: { location, rulesFile, everyMs: 1_000, keep: [{ service: '*', days: 1 }], proofs: true, duckdb: null },
  archiveMarginMs: 500,
  packAfterMs: 30 * dayMs,
  archiveExpireEveryMs: 500,
};
const readRealTimeMs = Date.now;
const pastMs = readRealTimeMs() - 3 * dayMs;
let node: TestNode;

const createSpan = (trace: string, id: string, values = {}): JsonSpan => ({
  ...{ trace, id, values },
  ...{ startNs: toNs(Date.now()), endNs: toNs(Date.now() + 1) },
});

async function run(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runCli(args[0] === 'proof' ? args : [...args, '--url', node.url]);
  expect([code, stderr]).toEqual([0, stderr]);
  return stdout;
}

beforeAll(async () => {
  writeFileSync(rulesFile, "rules: [{ name: payments, query: 'payment.id=*', keep: 2557d }]");
  const clock = vi.spyOn(Date, 'now').mockImplementation(() => readRealTimeMs() - 3 * dayMs);
  node = await TestNode.start(options);
  const early = ['plain', 'held', 'paid later'].map((trace) => createSpan(trace, 'first'));
  await sendSpans(node.url, [...early, createSpan('paid', 'first', { 'payment.id': '1' })]);
  await waitUntilArchived(node, 4);
  await sendSpans(node.url, [createSpan('paid later', 'second', { 'payment.id': '2' })]);
  await waitUntilArchived(node, 5);
  await run('trace', 'hold', deriveTraceId('held'), '--ticket', 'case 1');
  writeFileSync(checkpointFile, await run('checkpoint'));
  const shortFiles = globSync(join(location, 'spans/keep=1d/*/*.parquet'));
  expect(shortFiles).toHaveLength(1);
  await node.stopAndKeepData();
  clock.mockRestore();
  // The expiry clock starts no later than the newest file.
  node = await TestNode.start(options, node.dataDir);
  await sendSpans(node.url, [createSpan('recent', 'first')]);
  node = await restartWithArchiveOnly(node, options, 6);
  await eventually('the expiry', async () => !shortFiles.some((path) => existsSync(path)));
});
afterAll(() => node.stop());

test.each([
  ['paid', 1],
  ['paid later', 2],
  ['held', 1],
])(
  'the trace "%s" stays whole, and is proved against a checkpoint from before the expiry',
  async (trace, spanCount) => {
    const [traceId, proofFile] = [deriveTraceId(trace), join(directory, 'trace.proof')];
    const text = await (await fetch(`${node.url}/api/v1/traces/${traceId}`)).text();
    expect(text.match(/"spanId"/g)).toHaveLength(spanCount);
    writeFileSync(proofFile, await run('trace', 'prove', traceId));
    expect(await run('proof', 'verify', proofFile, '--checkpoint', checkpointFile)).toContain(`${spanCount} span`);
  },
);

test('the other trace has expired', async () => {
  expect((await fetch(`${node.url}/api/v1/traces/${deriveTraceId('plain')}`)).status).toBe(404);
});

test.each(['traces', 'aggregate'])('/%s reports that the old range is thinned, and not the new one', async (route) => {
  const getGaps = async (fromMs: number): Promise<string | null> => {
    const parameters = new URLSearchParams({ archive: 'true', q: 'service:*', from: new Date(fromMs).toISOString() });
    const response = await fetch(`${node.url}/api/v1/${route}?${String(parameters)}`);
    expect([response.status, await response.text()]).toEqual([200, expect.any(String)]);
    return response.headers.get('quorate-gaps');
  };
  expect([await getGaps(pastMs - hourMs), await getGaps(Date.now() - hourMs)]).toEqual(['expired', null]);
});

test.each(['traces', 'aggregate', 'export/spans', 'export/groups'])(
  '/%s has no gap for the traces of the rule',
  async (route) => {
    const parameters = new URLSearchParams({ archive: 'true', q: 'payment.id=*', from: String(pastMs - hourMs) });
    const response = await fetch(`${node.url}/api/v1/${route}?${String(parameters)}`);
    expect([response.status, response.headers.get('quorate-gaps')]).toEqual([200, null]);
    expect(await response.text()).not.toContain('expired');
  },
);

test('an aggregation counts each remaining span once', async () => {
  const parameters = { archive: 'true', measure: 'count', from: new Date(pastMs - hourMs).toISOString() };
  expect(await getJson(`${node.url}/api/v1/aggregate`, parameters)).toMatchObject({ total: { spans: 5 } });
});
