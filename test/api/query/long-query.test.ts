/** `timeout`, streams with progress, and what Grafana sees, on a node and through both kinds of gateway. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { badRequest } from '../../../src/common/errors.ts';
import { limits } from '../../../src/common/limits.ts';
import { createStaleSnapshotError, type LongQuery } from '../../../src/service/views/long-query.ts';
import { QuerySnapshot } from '../../../src/service/views/query-snapshot.ts';
import { TestGateway } from '../../gateway/test-gateway.ts';
import { getJson, sendSpans } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

const endSeconds = 60 * Math.floor(Date.now() / 60_000);
const range = { from: String(endSeconds - 900), to: String(endSeconds) };
const headers = { accept: 'application/x-ndjson' };
const servers = new Map<string, TestNode | TestGateway>();
const directory = mkdtempSync(join(tmpdir(), 'quorate-long-'));

beforeAll(async () => {
  Object.assign(limits, { querySliceMs: 20 });
  const node = await TestNode.start();
  const cells = join(directory, 'cells.json');
  writeFileSync(cells, JSON.stringify({ cells: [{ name: 'a', state: 'write', urls: [node.url] }] }));
  servers.set('a gateway', await TestGateway.start({ members: [node.url] }));
  servers.set('a gateway with cells', await TestGateway.start({ cells })).set('a node', node);
  const startNs = BigInt(endSeconds - 100) * 1_000_000_000n;
  const span = { id: 'span', service: 'shop', startNs, endNs: startNs + 1_000n };
  await sendSpans(
    node.url,
    Array.from({ length: 1_500 }, (_, n) => ({ ...span, trace: `t${n}`, values: { merchant: `m${n}` } })),
  );
});

afterAll(async () => {
  for (const server of servers.values()) await server.stop();
  rmSync(directory, { recursive: true });
});

/** Holds the node's next query until `resume` settles. `held` resolves once it has reported progress. */
function holdQuery(): { held: Promise<LongQuery>; resume: PromiseWithResolvers<void> } {
  const [held, resume] = [Promise.withResolvers<LongQuery>(), Promise.withResolvers<void>()];
  const spy = vi.spyOn(QuerySnapshot.prototype, 'load').mockImplementation(async function (this: QuerySnapshot, level) {
    spy.mockRestore();
    const takeLine = vi.spyOn(this.query.progress, 'takeLine');
    await expect.poll(() => takeLine.mock.calls.length).toBeGreaterThan(0);
    held.resolve(this.query);
    await resume.promise;
    return this.load(level);
  });
  onTestFinished(() => spy.mockRestore());
  return { held: held.promise, resume };
}

const readLines = async (response: Response): Promise<unknown[]> =>
  (await response.text())
    .trimEnd()
    .split('\n')
    .map((line): unknown => JSON.parse(line));

describe.each(['a node', 'a gateway', 'a gateway with cells'])('on %s', (name) => {
  const toUrl = (path: string, parameters: Record<string, string> = {}): string =>
    `${servers.get(name)?.url}${path}?${String(new URLSearchParams(parameters))}`;

  test.each<[string, Record<string, string>]>([
    ['aggregate', { by: 'merchant' }],
    ['aggregate', { q: '{service:shop} !{error}' }],
    ['groups', { by: 'service' }],
    ['traces/histogram', {}],
    ['usage', {}],
    ['services', {}],
    ['services/shop/red', {}],
    ['map', {}],
  ])('%s with %o streams progress, and then the same result as a plain request', async (route, query) => {
    const parameters = { ...range, ...query };
    const url = toUrl(`/api/v1/${route}`, { ...parameters, timeout: 'max' });
    const expected = await getJson(`${servers.get(name)?.url}/api/v1/${route}`, parameters);
    expect(await (await fetch(url)).json()).toEqual(expected);
    const { held, resume } = holdQuery();
    const [response] = await Promise.all([fetch(url, { headers }), held]);
    resume.resolve();
    const lines = await readLines(response);
    expect(lines[0]).toMatchObject({ isPart: true, progress: { fraction: expect.any(Number) } });
    expect(lines.at(-1)).toEqual(expected);
  });

  test('a failure after the first line is the last line', async () => {
    const { held, resume } = holdQuery();
    const [response] = await Promise.all([fetch(toUrl('/api/v1/aggregate', { timeout: '9m' }), { headers }), held]);
    resume.reject(badRequest('too many groups'));
    expect((await readLines(response)).at(-1)).toEqual({ error: { code: 'bad-request', message: 'too many groups' } });
  });

  test('a query is limited by --max-query-time, and stops when its client leaves', async () => {
    const [{ held }, controller] = [holdQuery(), new AbortController()];
    fetch(toUrl('/api/v1/aggregate', { timeout: '9h' }), { signal: controller.signal }).catch(() => undefined);
    const query = await held;
    expect(query.control.timeoutMs).toBeLessThanOrEqual(1_800_000);
    controller.abort();
    await expect.poll(() => query.signal.aborted).toBe(true);
  });

  test('a quick query succeeds although deletions keep invalidating its snapshot', async () => {
    const spy = vi
      .spyOn(QuerySnapshot.prototype, 'load')
      .mockRejectedValue(createStaleSnapshotError('traces were deleted'));
    onTestFinished(() => spy.mockRestore());
    const response = await fetch(toUrl('/api/v1/aggregate', { ...range, timeout: '9m' }));
    expect(await response.json()).toMatchObject({ total: { spans: 1_500 }, isComplete: true });
  });

  test('a backtest that skips a rule reports a gap', async () => {
    const rules = JSON.stringify({ rules: [{ alert: 'A', query: 'error', after: '1s', tenant: 'other' }] });
    const request = {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ rules }),
    };
    const response = await fetch(toUrl('/api/v1/alerts/test', { timeout: '9m' }), request);
    expect(response.headers.get('quorate-gaps')).toContain('not-searched');
  });

  test.each(['30', '0s', '-1m', 'soon'])('timeout=%s is rejected', async (timeout) => {
    expect((await fetch(toUrl('/api/v1/aggregate', { timeout }))).status).toBe(400);
  });

  test.each([
    ['span.merchant', 400],
    ['name', 200],
  ])('a TraceQL count by %s has status %i', async (key, status) => {
    const q = `{} | count_over_time() by (${key})`;
    const parameters = { q, start: range.from, end: range.to, step: '5m', exemplars: '0' };
    expect((await fetch(toUrl('/tempo/api/metrics/query_range', parameters))).status).toBe(status);
  });
});
