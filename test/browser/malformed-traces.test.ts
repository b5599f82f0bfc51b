/** Malformed and extreme traces must open, and their rows must be navigable by keyboard. */
import { rm } from 'node:fs/promises';
import { pathToFileURL } from 'node:url';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { sendLogs } from '../support/json-logs.ts';
import { deriveTraceId, sendSpans, toNs } from '../support/json-spans.ts';
import { tearDown } from './fixtures.ts';

let node: TestNode;
let browser: TestBrowser;
beforeAll(async () => {
  [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
});
afterEach(() => browser.closePages());
afterAll(() => tearDown(browser, node));

/** `from` and `to` are milliseconds since the start of the trace. */
interface SpanSpec {
  readonly id: number;
  readonly parent?: number;
  readonly name?: string;
  readonly from?: number;
  readonly to?: number;
  readonly text?: string;
}

const deepNestingLevels = 5_000;
/** Three attributes of this length approach the maximum span size. */
const largeTextLength = 1_000_000;

const cases: readonly (readonly [label: string, spans: readonly SpanSpec[], rows: number])[] = [
  [
    'no root',
    [
      { id: 2, parent: 1 },
      { id: 3, parent: 2 },
    ],
    2,
  ],
  ['two roots', [{ id: 1 }, { id: 2 }], 2],
  [
    'a parent cycle',
    [
      { id: 1, parent: 3 },
      { id: 2, parent: 1 },
      { id: 3, parent: 2 },
    ],
    3,
  ],
  ['a span that is its own parent', [{ id: 1, parent: 1 }], 1],
  ['a duplicate span ID', [{ id: 1 }, { id: 2, parent: 1, name: 'a' }, { id: 2, parent: 1, name: 'b' }], 3],
  [
    'a child that starts before its parent',
    [
      { id: 1, from: 50, to: 60 },
      { id: 2, parent: 1, from: 0, to: 5 },
    ],
    2,
  ],
  ['a zero-length span', [{ id: 1, from: 5, to: 5 }], 1],
  ['a span that ends before it starts', [{ id: 1, from: 9, to: 2 }], 1],
  ['no timestamps', [{ id: 1, from: -Infinity, to: -Infinity }], 1],
  ['an unnamed span', [{ id: 1, name: '' }], 1],
  [
    'right-to-left and control characters in names',
    [
      { id: 1, name: 'الدفع' },
      { id: 2, parent: 1, name: 'a\u0000b\u202Ec\nd' },
    ],
    2,
  ],
  [
    'very deep nesting',
    Array.from({ length: deepNestingLevels }, (_, id) => ({ id: id + 1, parent: id, to: 10_000 - id })),
    1,
  ],
  ['a span of 3 MB', [{ id: 1, text: 'x'.repeat(largeTextLength) }], 1],
];

let traceCount = 0;
/** Exports the spans as one trace, and returns its ID. */
async function exportTrace(spans: readonly SpanSpec[]): Promise<string> {
  traceCount += 1;
  const traceId = traceCount.toString(16).padStart(32, 'a');
  const startMs = Date.now() - 1_000;
  const toSpanId = (id: number): string => id.toString(16).padStart(16, '0');
  const toUnixNano = (ms: number): string => (ms === -Infinity ? '0' : `${startMs + ms}000000`);
  const encoded = spans.map(({ id, parent = 0, name = `span ${id}`, from = 0, to = 100, text }) => ({
    traceId,
    spanId: toSpanId(id),
    ...(parent === 0 ? {} : { parentSpanId: toSpanId(parent) }),
    name,
    startTimeUnixNano: toUnixNano(from),
    endTimeUnixNano: toUnixNano(to),
    attributes: text === undefined ? [] : ['a', 'b', 'c'].map((key) => ({ key, value: { stringValue: text } })),
  }));
  const response = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: encoded }] }] }),
  });
  expect([response.status, await response.json()]).toEqual([200, {}]);
  return traceId;
}

test.each(cases)('opens a trace with %s', async (_label, spans, rows) => {
  const id = await exportTrace(spans);
  const page = await browser.open(`${node.url}/ui/trace/${id}?groups=off`);
  const items = page.getByRole('treeitem');
  await items.first().waitFor();
  await expect.poll(() => items.count()).toBeGreaterThanOrEqual(rows);
  // Move down, then try the critical path, grouping, next error, clock skew adjustment and zoom, and move up again.
  for (const key of ['j', 'j', 'c', 'g', 'e', 't', 'f', 'k']) await page.keyboard.press(key);
  expect(await page.getByRole('heading', { level: 1 }).innerText()).not.toBe('');
  await page.goto(`${node.url}/ui/`);
  await page.locator(`.found a[href*="${id}"]`).waitFor();
});

test('shows log records with their span, or under a placeholder if the span is missing', async () => {
  const startMs = Date.now() - 60_000;
  const at = (offsetMs: number): bigint => toNs(startMs + offsetMs);
  await sendSpans(node.url, [
    { trace: 'pay', id: 'checkout', startNs: at(0), endNs: at(100) },
    { trace: 'pay', id: 'charge', parent: 'checkout', startNs: at(10), endNs: at(60), fields: { status: { code: 2 } } },
    { trace: 'pay', id: 'query', parent: 'lost', service: 'db', startNs: at(65), endNs: at(70) },
  ]);
  const crash = { span: 'lost', service: 'mail', timeNs: at(80), values: { 'exception.type': 'OutOfMemory' } };
  await sendLogs(node.url, [
    {
      trace: 'pay',
      span: 'charge',
      timeNs: at(50),
      eventName: 'rpc.client.call.exception',
      severityText: 'ERROR',
      body: 'charging failed\nafter 3 attempts',
      values: { 'exception.message': 'the bank refused' },
    },
    { trace: 'pay', span: 'charge', timeNs: at(20), eventName: 'retry', body: { attempt: 2, bank: 'zebra' } },
    { trace: 'pay', ...crash },
    { trace: 'crash', ...crash },
  ]);
  const page = await browser.open(`${node.url}/ui/trace/${deriveTraceId('pay')}`);
  const details = page.getByRole('complementary', { name: 'Span details' });
  const expectTrace = async (): Promise<void> => {
    await page.getByRole('button', { name: 'Show error' }).click();
    await expect.poll(() => details.innerText()).toMatch(/ERROR.*after 3 attempts.*the bank refused.*zebra/s);
    expect(await page.locator('.trace-facts').innerText()).toMatch(/Spans\s+3\s+Services\s+2/);
    await page.getByRole('treeitem', { name: /missing span/ }).click();
    await expect.poll(() => details.innerText()).toMatch(/is missing.*OutOfMemory/s);
  };
  await expectTrace();
  expect(await findAccessibilityViolations(page)).toEqual([]);

  await page.getByText('Actions', { exact: true }).click();
  const [download] = await Promise.all([page.waitForEvent('download'), page.getByText('Download as HTML').click()]);
  const savedPath = `${await download.path()}.html`;
  await download.saveAs(savedPath);
  await page.goto(pathToFileURL(savedPath).href);
  await expectTrace();
  await rm(savedPath);

  await page.goto(`${node.url}/ui/?q=exception.type%3DOutOfMemory`);
  await page.getByRole('link', { name: /Log records only/ }).click();
  await page.getByRole('treeitem', { name: /missing span/ }).waitFor();
  // The critical path, next error, zoom and flame graph must all tolerate a trace without spans.
  for (const key of ['j', 'c', 'c', 'e', 'f', 'v', 'v']) await page.keyboard.press(key);
  await expect.poll(() => details.innerText()).toContain('OutOfMemory');
  await page.goto(`${node.url}/ui/compare/${deriveTraceId('pay')}/${deriveTraceId('crash')}`);
  await page.getByRole('heading', { name: /Trace B has no spans/ }).waitFor();
});
