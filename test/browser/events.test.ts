/** Tests how a trace shows its events and log records. */
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { deriveSpanId, deriveTraceId, sendSpans, toNs } from '../support/json-spans.ts';
import { tearDown } from './fixtures.ts';

const startMs = Date.now() - 120_000;
let node: TestNode;
let browser: TestBrowser;
const traceId = deriveTraceId('renewal');
const toTime = (ms: number): string => String(toNs(startMs + ms));
const createSpan = (id: string, fromMs: number, toMs: number) => ({
  trace: 'renewal',
  id,
  startNs: toNs(startMs + fromMs),
  endNs: toNs(startMs + toMs),
});
const createRecord = (span: string, ms: number, severityNumber: number, body: string, values = {}) => ({
  traceId,
  spanId: deriveSpanId(span),
  timeUnixNano: toTime(ms),
  severityNumber,
  body: { stringValue: body },
  attributes: Object.entries(values).map(([key, stringValue]) => ({ key, value: { stringValue } })),
});

beforeAll(async () => {
  [node, browser] = await Promise.all([TestNode.start({ logs: 'all' }), TestBrowser.start()]);
  const chunks = Array.from({ length: 250 }, (_, index) => ({ name: `chunk-${index}`, timeUnixNano: toTime(index) }));
  await sendSpans(node.url, [
    { ...createSpan('GET /renew', 0, 100), fields: { events: [{ name: 'cache.miss', timeUnixNano: toTime(15) }] } },
    { ...createSpan('Charge', 20, 80), parent: 'GET /renew', service: 'billing' },
    { ...createSpan('Stream', 0, 250), trace: 'stream', fields: { events: chunks } },
  ]);
  const logRecords = [
    createRecord('GET /renew', 90, 9, 'Loan renewed', { 'loan.id': '4711' }),
    createRecord('Charge', 60, 17, 'Could not charge the fee', {
      'exception.stacktrace':
        'Traceback (most recent call last):\n  File "/srv/library/billing/fees/late_fees.py", line 52, in charge_late_fee',
      'exception.message': 'no card',
      'exception.type': 'KeyError',
    }),
    createRecord('Charge', 35, 13, 'Retrying'),
  ];
  const body = JSON.stringify({ resourceLogs: [{ scopeLogs: [{ logRecords }] }] });
  await fetch(`${node.url}/v1/logs`, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
});
afterEach(() => browser.closePages());
afterAll(() => tearDown(browser, node));

test.each([
  ['light', 1_280],
  ['dark', 390],
] as const)('shows an exception that a successful span logged (%s, %i px)', async (theme, width) => {
  const page = await browser.open(`${node.url}/ui/trace/${traceId}`, theme, { width, height: 800 });
  await page.getByRole('treeitem', { name: /Charge.*2 events, 1 exception/ }).waitFor();
  await page.getByRole('button', { name: '1 exception' }).click();
  const details = page.getByRole('complementary', { name: 'Span details' });
  await details.getByRole('group', { name: 'Stack trace' }).waitFor();
  expect(await details.textContent()).toMatch(/KeyError.*no card.*Traceback/s);
  await page.keyboard.press('Escape');
  await page.keyboard.press('o');
  const list = page.getByRole('region', { name: 'Events and log records' });
  await list.getByText('Loan renewed').waitFor();
  expect(await list.textContent()).toMatch(/cache\.miss.*WARN.*Retrying.*Exception.*KeyError: no card.*Loan renewed/s);
  await list.getByRole('button', { name: 'Warnings' }).click();
  await list.getByText('Loan renewed').waitFor({ state: 'detached' });
  await list.getByText('KeyError').click();
  await details.getByRole('heading', { name: 'Charge' }).waitFor();
  expect(await list.getByRole('listitem').count()).toBe(2);
  expect(await findAccessibilityViolations(page)).toEqual([]);
});

test('pages through a long list of events', async () => {
  const page = await browser.open(`${node.url}/ui/trace/${deriveTraceId('stream')}?view=events`);
  await page.getByRole('button', { name: 'Later', exact: true }).click();
  await page.getByText('chunk-249').waitFor();
  expect(await page.getByText('chunk-199').count()).toBe(0);
});
