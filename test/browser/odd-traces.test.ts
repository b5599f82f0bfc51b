/** Traces as no SDK should send them, and as some do: each opens, and its rows can be walked. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { OneNode } from '../api/one-node.ts';
import { TestBrowser } from '../support/browser.ts';
import { tearDown } from './fixtures.ts';

let node: OneNode;
let browser: TestBrowser;
beforeAll(async () => {
  [node, browser] = await Promise.all([OneNode.start(), TestBrowser.start()]);
});
afterAll(() => tearDown(browser, node));

/** `id` and `parent` are numbers, times are ms after the start of the trace. */
interface OddSpan {
  readonly id: number;
  readonly parent?: number;
  readonly name?: string;
  readonly from?: number;
  readonly to?: number;
  readonly text?: string;
}

const manyLevels = 5_000;
/** Three attributes of it are as much as a span may hold. */
const largeText = 1_000_000;

const odd: readonly (readonly [what: string, spans: readonly OddSpan[], rows: number])[] = [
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
    'a ring of parents',
    [
      { id: 1, parent: 3 },
      { id: 2, parent: 1 },
      { id: 3, parent: 2 },
    ],
    3,
  ],
  ['its own parent', [{ id: 1, parent: 1 }], 1],
  ['the same id twice', [{ id: 1 }, { id: 2, parent: 1, name: 'a' }, { id: 2, parent: 1, name: 'b' }], 3],
  [
    'a child before its parent',
    [
      { id: 1, from: 50, to: 60 },
      { id: 2, parent: 1, from: 0, to: 5 },
    ],
    2,
  ],
  ['no length', [{ id: 1, from: 5, to: 5 }], 1],
  ['an end before the start', [{ id: 1, from: 9, to: 2 }], 1],
  ['no times at all', [{ id: 1, from: -Infinity, to: -Infinity }], 1],
  ['no name', [{ id: 1, name: '' }], 1],
  [
    'an Arabic name',
    [
      { id: 1, name: 'الدفع' },
      { id: 2, parent: 1, name: 'a\u0000b\u202Ec\nd' },
    ],
    2,
  ],
  ['many levels', Array.from({ length: manyLevels }, (_, id) => ({ id: id + 1, parent: id, to: 10_000 - id })), 1],
  ['a span of 3 MB', [{ id: 1, text: 'x'.repeat(largeText) }], 1],
];

let traces = 0;
/** Exports the spans as one trace, and returns its id. */
async function send(spans: readonly OddSpan[]): Promise<string> {
  traces += 1;
  const traceId = traces.toString(16).padStart(32, 'a');
  const startMs = Date.now() - 1_000;
  const spanId = (id: number): string => id.toString(16).padStart(16, '0');
  const ns = (ms: number): string => (ms === -Infinity ? '0' : `${startMs + ms}000000`);
  const encoded = spans.map(({ id, parent = 0, name = `span ${id}`, from = 0, to = 100, text }) => ({
    traceId,
    spanId: spanId(id),
    ...(parent === 0 ? {} : { parentSpanId: spanId(parent) }),
    name,
    startTimeUnixNano: ns(from),
    endTimeUnixNano: ns(to),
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

test.each(odd)('%s', async (_what, spans, rows) => {
  const id = await send(spans);
  const page = await browser.open(`${node.url}/ui/trace/${id}?groups=off`);
  const items = page.getByRole('treeitem');
  await items.first().waitFor();
  expect(await items.count()).toBeGreaterThanOrEqual(rows);
  // Down, the wait path, all spans, the next error, aligned times, and to fit.
  for (const key of ['j', 'j', 'c', 'g', 'e', 't', 'f', 'k']) await page.keyboard.press(key);
  expect(await page.getByRole('heading', { level: 1 }).innerText()).not.toBe('');
  await page.goto(`${node.url}/ui/`);
  await page.getByRole('link').filter({ hasText: /span/ }).first().waitFor();
});
