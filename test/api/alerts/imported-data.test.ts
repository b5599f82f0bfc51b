/** Backtests on spans that arrived long after they started, and the identity and the links of alerts. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { parseRulesFile } from '../../../src/api/alerts/rules-file.ts';
import type { AlertBacktest, AlertTestResponse } from '../../../src/common/alert-types.ts';
import { dayMs, minuteMs } from '../../../src/common/units.ts';
import { deriveTraceId, type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

const fromMs = Math.floor(Date.now() / dayMs) * dayMs - 2 * dayMs;
const minutes = Array.from({ length: 10 }, (_, minute) => minute);

const createSpan = (service: string, minute: number, span: Partial<JsonSpan> = {}): JsonSpan => {
  const startNs = toNs(fromMs + minute * minuteMs);
  return { trace: `t${minute}`, id: `${service} ${minute}`, service, startNs, endNs: startNs + 1n, ...span };
};

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
  const failure = { values: { 'gen_ai.request.model': '' }, fields: { status: { code: 2 } } };
  await sendSpans(
    node.url,
    minutes.flatMap((minute) => [
      createSpan('payment', minute),
      createSpan('model', minute, failure),
      createSpan('model', minute, { id: `plain ${minute}` }),
    ]),
  );
  await sendSpans(
    node.url,
    minutes.filter((minute) => minute !== 3).map((minute) => createSpan('ledger', minute)),
  );
});
afterAll(() => node.stop());

async function backtest(rule: object, file: object = {}): Promise<AlertBacktest | undefined> {
  const body = JSON.stringify({ rules: JSON.stringify({ ...file, rules: [{ alert: 'Test', ...rule }] }) });
  const url = `${node.url}/api/v1/alerts/test?from=${fromMs + minuteMs}&to=${fromMs + 9 * minuteMs}&timeout=1m`;
  const response = await fetch(url, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
  return ((await response.json()) as AlertTestResponse).rules[0];
}

test('a trace rule fires for the imported triggers that started in the range', async () => {
  expect(await backtest({ query: '{service:payment} !{service:ledger}' })).toMatchObject({
    examined: 8,
    transitions: [{ traceId: deriveTraceId('t3'), timeMs: fromMs + 4 * minuteMs }],
    summary: expect.stringContaining('8 that started in it but arrived later'),
    warnings: [],
    skipped: [],
  });
});

test('a threshold rule states the spans of all its windows, and not only of one', async () => {
  const result = await backtest({ query: 'service:payment', threshold: 'count > 5', window: '1m', after: '0s' });
  expect(result).toMatchObject({ examined: 1, summary: expect.stringMatching(/9 spans in 9 windows/) });
});

test('an empty and an absent model are separate groups, so the alert of one stays open', async () => {
  const result = await backtest({ query: 'service:model', threshold: 'errors > 0', window: '1m', by: ['model'] });
  expect(result?.transitions.map(({ state, group }) => [state, group])).toEqual([['firing', { model: '' }]]);
});

test.each([
  ['https://quorate.example/traces', true],
  ['http://[::1]:4318', true],
  ['https://${DOMAIN}', false],
  ['${QUORATE_URL}', false],
  ['https://quorate.example/{{ .Path }}', false],
  ['https://quorate.example/100%', false],
])('the url %s is used in links: %s', async (url, isUsed) => {
  expect(parseRulesFile(JSON.stringify({ url, rules: [] })).url).toBe(isUsed ? url : null);
  const result = await backtest({ query: 'service:payment' }, { url });
  expect(result?.warnings).toEqual(isUsed ? [] : [expect.stringContaining('`url`')]);
});
