/** Malformed and extreme traces must open, and their rows must be navigable by keyboard. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { TestBrowser } from '../support/browser.ts';
import { tearDown } from './fixtures.ts';

let node: TestNode;
let browser: TestBrowser;
beforeAll(async () => {
  [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
});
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
  // Move down, then try the critical path, grouping, next error, aligned times and zoom to fit.
  for (const key of ['j', 'j', 'c', 'g', 'e', 't', 'f', 'k']) await page.keyboard.press(key);
  expect(await page.getByRole('heading', { level: 1 }).innerText()).not.toBe('');
  await page.goto(`${node.url}/ui/`);
  await page.getByRole('link').filter({ hasText: /span/ }).first().waitFor();
});
