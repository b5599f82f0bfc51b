/** Spans that come late, and the numbers that lead to them: the first page, the chart, the map and one service. */
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Change, ChangesAnswer } from '../../src/common/http-answers.ts';
import { OneNode } from '../api/one-node.ts';
import { barriersOn, TestBrowser } from '../support/browser.ts';
import { tearDown } from './fixtures.ts';

const minuteMs = 60_000;
const orders = 40;
let node: OneNode;
let browser: TestBrowser;

const idOf = (number: number, digits: number): string => number.toString(16).padStart(digits, '0');
const attributesOf = (all: Readonly<Record<string, string>>) =>
  Object.entries(all).map(([key, stringValue]) => ({ key, value: { stringValue } }));

/** An order of the last 50 minutes. It calls a database and another company, which fails once in four times. */
function order(at: number, firstMs: number) {
  const startMs = firstMs + at * minuteMs;
  const span = (number: number, kind: number, name: string, attributes: Readonly<Record<string, string>>) => ({
    ...{
      traceId: idOf(at + 1, 32),
      spanId: idOf(10 * at + number, 16),
      kind,
      name,
      attributes: attributesOf(attributes),
    },
    ...(number === 1 ? {} : { parentSpanId: idOf(10 * at + 1, 16) }),
    startTimeUnixNano: `${startMs + number}000000`,
    endTimeUnixNano: `${startMs + 30 - number}000000`,
    ...(number === 3 && at % 4 === 0 ? { status: { code: 2 } } : {}),
  });
  const version = at < orders / 2 ? '1.0' : '2.0';
  return {
    resource: { attributes: attributesOf({ 'service.name': 'web', 'service.version': version }) },
    scopeSpans: [
      {
        spans: [
          span(1, 2, 'POST /order', {}),
          span(2, 3, 'SELECT', { 'db.system.name': 'postgresql', 'server.address': 'pg.shop.svc' }),
          span(3, 3, 'POST', { 'server.address': 'push.example' }),
        ],
      },
    ],
  };
}

beforeAll(async () => {
  [node, browser] = await Promise.all([OneNode.start(), TestBrowser.start()]);
  const firstMs = Date.now() - 50 * minuteMs;
  const sent = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ resourceSpans: Array.from({ length: orders }, (_, at) => order(at, firstMs)) }),
  });
  expect(sent.status).toBe(200);
});
afterAll(() => tearDown(browser, node));

const traces = (page: Page) => page.getByRole('list', { name: /^Traces/ }).getByRole('listitem');

test('the map shows databases and outside services, with calls in the time in which they began', async () => {
  const page = await browser.open(`${node.url}/ui/map`);
  // 40 calls in 50 minutes, and not in the second in which they came.
  await page.getByRole('link', { name: 'web calls pg.shop.svc: 0.01/s, none failed' }).waitFor();
  await page.getByRole('link', { name: /^push\.example sends no spans/ }).waitFor();
  expect(await barriersOn(page)).toEqual([]);
  await page.getByRole('link', { name: /^web calls push\.example: .* 25 % failed/ }).click();
  await page.getByText('These are all.').waitFor();
  expect(await traces(page).count()).toBe(orders / 4);
});

test('a service says when another version came', async () => {
  const page = await browser.open(`${node.url}/ui/services/web`);
  await page.getByRole('heading', { name: /^web had .* At \d\d:\d\d version 2\.0 came/ }).waitFor();
});

test('the first page says that it reads, then what changed, and each line leads to its traces', async () => {
  const page = await browser.open('about:blank');
  const fromMs = Date.now() - 60 * minuteMs;
  const change: Change = {
    ...{ kind: 'failed', service: 'web', operation: 'POST', to: 'push.example', attribute: null },
    ...{ sinceMs: [fromMs, fromMs + 5 * minuteMs], untilMs: null, q: 'service:web to:push.example error' },
    time: { from: `${fromMs}000000`, to: `${Date.now()}000000` },
    ...{ qOf: 'service:web to:push.example', spans: 10, of: orders, counted: 'all', usual: 0, tookMs: 30, usualMs: 30 },
  };
  const answers: ChangesAnswer[] = [
    { changes: [], looked: null, isReading: true, share: 1 },
    { changes: [change], looked: { fromMs, toMs: Date.now() }, isReading: false, share: 0.5 },
  ];
  await page.route('**/api/v1/changes', (route) =>
    route.fulfill({ json: answers.length > 1 ? answers.shift() : answers[0] }),
  );
  await page.goto(`${node.url}/ui/`);
  await page.getByText('This node is reading the last three hours').waitFor();
  const line = page.getByRole('link', { name: 'web calls push.example, which fails: 25 % of 40 calls instead of 0 %' });
  await line.waitFor();
  await page.getByText('This node looked for changes in 50 % of the spans').waitFor();
  expect(await barriersOn(page)).toEqual([]);
  await line.click();
  await page.getByText('These are all.').waitFor();
  expect(await traces(page).count()).toBe(10);
});

test('where the chart has not counted yet, it is hatched, and the traces of the list are dots that open them', async () => {
  const page = await browser.open('about:blank');
  await page.route('**/traces/histogram?*', async (route) => {
    const answer = await route.fetch();
    const lines = (await answer.text()).trim().split('\n');
    const histogram = JSON.parse(lines.at(-1) ?? '') as { readonly counts: readonly number[] };
    const nothing = histogram.counts.map(() => []);
    const counted = { counts: histogram.counts.map(() => 0), durations: nothing, errorDurations: nothing };
    const searchedTo = `${Date.now() - 10 * minuteMs}000000`;
    await route.fulfill({ response: answer, json: { ...histogram, ...counted, searchedTo, sample: {} } });
  });
  await page.goto(`${node.url}/ui/?q=service:web`);
  await page.getByTitle('Not counted yet').waitFor();
  await expect.poll(() => page.locator('a.dot').count()).toBe(orders);
  await page.locator('a.dot').first().click();
  await page.getByRole('heading', { name: 'POST /order' }).first().waitFor();
});

test('g counts the traces by an attribute, and Escape leads back', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  await traces(page).first().waitFor();
  await page.keyboard.press('g');
  await page.getByRole('row', { name: /^web 40/ }).waitFor();
  await page.getByLabel('Group by').fill('service.version');
  await page.keyboard.press('Enter');
  await page.getByRole('row', { name: /^2\.0 20/ }).waitFor();
  await page.keyboard.press('Escape');
  await page.keyboard.press('Escape');
  await traces(page).first().waitFor();
});

test('a table of groups that lacks older spans says from when on it counts', async () => {
  const page = await browser.open('about:blank');
  await page.route('**/api/v1/groups?*', async (route) => {
    const response = await route.fetch();
    const answer = (await response.json()) as object;
    await route.fulfill({ response, json: { ...answer, summarisedFrom: Date.UTC(2026, 11, 24, 5, 38) } });
  });
  await page.goto(`${node.url}/ui/groups?by=service`);
  await page.getByRole('heading', { name: /^1 value of service since .*:38\./ }).waitFor();
  await page.getByText('Older spans are not counted yet: choose a shorter time.').waitFor();
});
