/** Reports over a trace in which too many spans share an ID for each of them to get its log records. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { ndjsonContentType } from '../../../src/common/query-stream.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, sendSpans } from '../../support/json-spans.ts';
import { createSpan, MetricClient, targets } from '../tempo/metric-client.ts';
import { type AggregateParameters, fetchAggregate } from './aggregate-client.ts';

const copyCount = 100;
let client: MetricClient;

beforeAll(async () => {
  client = await MetricClient.start();
  const odd = Array.from({ length: copyCount }, () => createSpan({ trace: 'odd', id: 'odd', service: 'odd' })).map(
    (span, n) => ({ ...span, startNs: span.startNs - BigInt(1_000 * n) }),
  );
  // A few large records reach the limit of the join sooner than many small ones.
  const records = Array.from({ length: 10 }, (_, n) => ({
    ...{ trace: 'odd', span: 'odd', timeNs: odd[0]?.startNs ?? 0n, eventName: 'sold' },
    values: { cents: n, note: 'x'.repeat(50_000) },
  }));
  for (const { url } of [client.node, ...client.cells.nodes.slice(0, 1)]) {
    await sendSpans(url, [...odd, createSpan({ service: 'pay', values: { cents: 7, note: 'x' } })]);
    await sendLogs(url, records);
  }
});
afterAll(() => client.stop());

describe.each(targets)('on a %s', (target) => {
  const getUrl = (): string => (target === 'node' ? client.node.url : client.cells.url);
  const aggregate = (parameters: AggregateParameters) =>
    fetchAggregate(getUrl(), { measure: 'sum(cents)', by: 'service', timeout: '5m', ...parameters });
  const warnings = [expect.stringMatching(new RegExp(`${deriveTraceId('odd')} share a span ID`))];

  test.each([
    { q: 'note=*', by: 'service' },
    { q: '{note=*} {root}', by: 'service' },
    { q: '', by: 'root.service' },
  ])('the aggregation %j has the other groups, and names the trace', async (parameters) => {
    const response = await aggregate(parameters);
    expect(response).toMatchObject({ isComplete: true, measures: [{ isApproximate: true }], warnings });
    expect(response.groups.find(({ key }) => key[0] === 'pay')?.values).toEqual([7]);
  });

  test('an aggregation that does not need those records stays exact', async () => {
    for (const parameters of [{ q: 'service:pay note=*' }, { q: '{service:odd} {root}', measure: 'count' }])
      expect(await aggregate(parameters)).toMatchObject({ measures: [{ isApproximate: false }], warnings: [] });
  });

  test('an export has the other spans, and names the trace', async () => {
    const url = `${getUrl()}/api/v1/export/spans?q=note=*&column=service&column=cents`;
    const text = await (await fetch(url, { headers: { accept: ndjsonContentType } })).text();
    expect(JSON.parse(text.trimEnd().split('\n').at(-1) ?? '')).toMatchObject({ isComplete: true, warnings });
    expect(text).toContain('pay,7');
  });
});

test('if a cell rejects the search for split log records, the result is incomplete', async () => {
  client.cells.pathTransforms.set(0, (path) => (path.startsWith('/api/v1/traces?') ? '/api/v1/traces?q=note=*' : path));
  onTestFinished(() => client.cells.pathTransforms.clear());
  const response = await fetchAggregate(client.cells.url, { q: 'service:pay', measure: 'sum(cents)', timeout: '5m' });
  expect(response).toMatchObject({ total: { values: [7] }, isComplete: false });
});
