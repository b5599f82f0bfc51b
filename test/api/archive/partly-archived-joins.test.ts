/** Reads of a range that the log covers, whose result depends on the archived part of a trace. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';
import { QuorateError } from '../../../src/common/errors.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { SearchService } from '../../../src/service/searches.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { TestGateway } from '../../gateway/test-gateway.ts';
import { restartWithArchiveOnly } from '../../support/archived-node.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, getJson, type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('partly-archived-joins', afterAll);
const nowMs = Math.floor(Date.now() / minuteMs) * minuteMs;
/** The range follows the time at which the log was trimmed, so that it has no gap of its own, even on a gateway. */
const fromMs = nowMs + 10 * minuteMs;
const toMs = fromMs + 10 * minuteMs;
const splitId = deriveTraceId('split');

function createSpan(trace: string, id: string, service: string, startMs: number, parent?: string): JsonSpan {
  const times = { startNs: toNs(startMs), endNs: toNs(startMs + 1) };
  return { trace, id, service, values: { cur: 'EUR' }, ...times, ...(parent !== undefined && { parent }) };
}

let node: TestNode;
let otherCell: TestNode;
let gateway: TestGateway;

beforeAll(async () => {
  const options = { archive: { location: join(directory, 'archive'), everyMs: 1_000, keep: [], duckdb: null } };
  node = await TestNode.start(options);
  await sendSpans(node.url, [createSpan('split', 'root', 'web', nowMs - 30 * minuteMs)]);
  const refund = { trace: 'refunded', span: 'sale', timeNs: toNs(nowMs - 30 * minuteMs), values: { refund: 1 } };
  await sendLogs(node.url, [{ ...refund, eventName: 'refund' }]);
  node = await restartWithArchiveOnly(node, options, 2);
  const loggedMs = fromMs + 2 * minuteMs;
  await sendSpans(node.url, [
    createSpan('split', 'child', 'pay', loggedMs, 'root'),
    createSpan('refunded', 'sale', 'till', toMs + minuteMs),
    // A join reads fewer traces whole.
    ...Array.from({ length: 130 }, (_, n) => createSpan(`whole ${n}`, `whole ${n}`, 'bulk', loggedMs)),
  ]);
  otherCell = await TestNode.start();
  const cells = [node, otherCell].map(({ url }, index) => ({ name: `c${index}`, state: 'write', urls: [url] }));
  writeFileSync(join(directory, 'cells.json'), JSON.stringify({ cells }));
  gateway = await TestGateway.start({ cells: join(directory, 'cells.json') });
  await eventually('the gateway knows that a cell has an archive', async () => {
    const response = await fetch(`${gateway.url}/api/v1/traces?from=${nowMs - 40 * minuteMs}&limit=1`);
    return (await response.text()).includes('includesArchive');
  });
});
afterAll(async () => {
  await gateway.stop();
  await Promise.all([node.stop(), otherCell.stop()]);
});

describe.each(['node', 'gateway'])('on a %s', (target) => {
  const getUrl = (): string => (target === 'node' ? node : gateway).url;
  async function read(path: string, parameters: Record<string, string>) {
    const range = path.startsWith('/tempo')
      ? { start: String(fromMs / 1_000), end: String(toMs / 1_000) }
      : { from: String(fromMs), to: String(toMs) };
    // A plain file that is incomplete ends with an aborted connection.
    const headers = path.includes('/export/') ? { accept: 'application/x-ndjson' } : {};
    const query = new URLSearchParams({ ...range, ...parameters }).toString();
    const response = await fetch(`${getUrl()}${path}?${query}`, { headers });
    return { status: response.status, gaps: response.headers.get('quorate-gaps'), text: await response.text() };
  }

  test.each<[string, Record<string, string>]>([
    ['/api/v1/aggregate', { q: '{} !{error}' }],
    ['/api/v1/aggregate', { q: '{service:pay} {service:web}' }],
    ['/api/v1/aggregate', { by: 'root.cur' }],
    ['/api/v1/groups', { q: '{} !{error}', by: 'cur' }],
    ['/api/v1/export/groups', { by: 'root.cur' }],
    ['/api/v1/export/spans', { q: '{} !{error}' }],
    ['/api/v1/export/spans', { q: 'service:pay', column: 'root.cur', format: 'csv' }],
  ])('%s with %j fails, unless it opts out of the archive', async (path, parameters) => {
    // An export that has already reported progress has the error in its last line.
    expect((await read(path, parameters)).text).toMatch(/"code":"bad-request".*archive=false.*"needsArchive":true/);
    const { status, text } = await read(path, { ...parameters, archive: 'false' });
    expect([status, text]).toEqual([200, expect.not.stringContaining('"code":')]);
  });

  test('a join succeeds if the remaining spans decide it', async () => {
    expect(await read('/api/v1/aggregate', { q: '{service:pay} {cur=EUR}' })).toMatchObject({
      status: 200,
      gaps: null,
    });
  });

  test.each(['longest', 'oldest'])('a ranking of the %s traces decides the trace in the archive', async (order) => {
    const ranking = await read('/api/v1/traces', { q: '{service:pay} !{error}', order });
    expect(ranking).toEqual({ status: 200, gaps: null, text: expect.stringContaining(splitId) });
  });

  test('a search without a start omits a span that its archived log record excludes', async () => {
    const traceIds: string[] = [];
    let after: string | null = null;
    do {
      const parameters: Record<string, string> = {
        q: '-refund=* -service:bulk cur=EUR',
        ...(after !== null && { after }),
      };
      const page = await getJson<ApiResponse<'searchTraces'>>(`${getUrl()}/api/v1/traces`, parameters);
      traceIds.push(...page.traces.map(({ traceId }) => traceId));
      after = page.next;
    } while (after !== null);
    expect(traceIds).toEqual([splitId]);
  });

  test('a TraceQL metric with a relation fails', async () => {
    expect(await read('/tempo/api/metrics/query', { q: '{} > {} | count_over_time()' })).toMatchObject({
      status: 400,
      text: expect.stringContaining('only in the archive'),
    });
  });

  test.each(['{} > {}', '{ resource.service.name = "pay" } < { span.cur = "EUR" }'])(
    'the TraceQL search %s reports the trace that it cannot decide',
    async (q) => {
      expect(await read('/tempo/api/search', { q })).toMatchObject({ status: 200, gaps: 'expired' });
    },
  );
});

test('a negated attribute needs no journal of the archive if the log has the whole traces', async () => {
  const spy = vi.spyOn(SearchService.prototype, 'findArchivedGaps').mockImplementation(async ({ fromNs }) => {
    if (fromNs === 0n) throw new QuorateError('unavailable', 'the journal is incomplete');
    return [];
  });
  onTestFinished(() => spy.mockRestore());
  const parameters = { q: 'service:bulk -refund=*', from: String(fromMs), to: String(toMs), limit: '200' };
  const { traces } = await getJson<ApiResponse<'searchTraces'>>(`${node.url}/api/v1/traces`, parameters);
  expect(traces).toHaveLength(130);
});

test('quorate trace aggregate exits with 1, unless it opts out of the archive', async () => {
  const range = ['--from', new Date(fromMs).toISOString(), '--to', new Date(toMs).toISOString()];
  const args = ['trace', 'aggregate', '{} !{error}', ...range, '--url', node.url];
  expect(await runCli(args)).toMatchObject({ stdout: '', stderr: expect.stringContaining('--archive=false'), code: 1 });
  expect(await runCli([...args, '--archive=false'])).toMatchObject({ code: 0 });
});
