/** Tests how the span details panel displays long prompts, JSON and stack traces. */
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { tearDown } from './fixtures.ts';

let node: TestNode;
let browser: TestBrowser;
beforeAll(async () => {
  [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
});
afterEach(() => browser.closePages());
afterAll(() => tearDown(browser, node));

const xssPayload = '<script>document.title=1</script>';
const messages = Array.from({ length: 40 }, (_, turn) => ({
  role: turn % 2 === 0 ? 'user' : 'assistant',
  parts: [
    { type: 'text', content: `Turn ${turn}: ${xssPayload}\nThanks. ${'Please be exact. '.repeat(50)}`, id: turn },
  ],
}));
const frames = Array.from({ length: 60 }, (_, line) => `\n\tat example.bank.Till.pay(Till.java:${line})`).join('');

let traceCount = 0;
/** Exports a failed span with these attributes, and opens its details panel. */
async function openSpanPanel(attributes: Readonly<Record<string, string>>) {
  traceCount += 1;
  const traceId = `${traceCount}`.padStart(32, 'b');
  const toAttributes = (values: Readonly<Record<string, string>>) =>
    Object.entries(values).map(([key, stringValue]) => ({ key, value: { stringValue } }));
  const span = {
    traceId,
    spanId: '00f067aa0ba902b7',
    name: 'chat',
    startTimeUnixNano: `${Date.now() - 1_000}000000`,
    endTimeUnixNano: `${Date.now()}000000`,
    attributes: toAttributes(attributes),
    events: [
      {
        name: 'exception',
        attributes: toAttributes({ 'exception.message': 'no', 'exception.stacktrace': `no${frames}` }),
      },
    ],
    status: { code: 2 },
  };
  const response = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [span] }] }] }),
  });
  expect(response.status).toBe(200);
  const page = await browser.open(`${node.url}/ui/trace/${traceId}?span=${span.spanId}`);
  const panel = page.getByRole('complementary', { name: 'Span details' });
  await panel.getByText('Span attributes', { exact: true }).last().waitFor();
  return { page, panel };
}

test('collapses a 40-turn prompt to one screen, and expands the turn that matches the filter', async () => {
  const { page, panel } = await openSpanPanel({ prompt: JSON.stringify(messages), prompt_tokens: '9731' });
  const measureTop = async (name: string) => (await panel.getByText(name, { exact: true }).boundingBox())?.y ?? 0;
  expect((await measureTop('prompt_tokens')) - (await measureTop('prompt'))).toBeLessThan(900);
  await panel.getByRole('button', { name: /^7 assistant/ }).click();
  await panel.getByText(`Turn 7: ${xssPayload}`).last().waitFor();
  await panel.getByRole('searchbox').fill('turn 33');
  await panel.locator('mark').getByText('Turn 33').first().waitFor();
  expect(await panel.getByText('Turn 7:').count()).toBe(0);
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await panel.getByRole('searchbox').fill('');
  await panel.getByRole('button', { name: 'Raw' }).click();
  await panel.getByText('[{"role":"user"').waitFor();
  await panel.getByRole('button', { name: /^Show all \(\d\d\.\d KB\)$/ }).click();
  expect(await page.title()).toBe('Trace · Quorate');
});

test('shows the exception first, with one line per stack frame', async () => {
  const { panel } = await openSpanPanel(
    Object.fromEntries(Array.from({ length: 130 }, (_, index) => [`key.${index}`, 'value'])),
  );
  const stackTrace = panel.getByRole('group', { name: 'Stack trace' });
  expect((await panel.getByText('exception.message').boundingBox())?.y).toBeLessThan(500);
  const height = async () => (await stackTrace.boundingBox())?.height ?? 0;
  const collapsedHeight = await height();
  await panel.getByRole('button', { name: /^Show all/ }).click();
  await panel.getByRole('button', { name: 'Show less' }).waitFor();
  // The stack trace has 61 lines, of which 12 are shown while it is collapsed.
  expect((await height()) / collapsedHeight).toBeCloseTo(61 / 12, 0);
  // A short attribute takes a single line.
  const attribute = await panel.getByRole('listitem').filter({ hasText: 'key.0' }).boundingBox();
  expect(attribute?.height).toBeLessThan(28);
});

test('searches for a nested JSON value without rounding large integers', async () => {
  const { page, panel } = await openSpanPanel({ call: '{"tool":"pay","order":9007199254740993}' });
  const item = panel.getByRole('listitem').filter({ hasText: '9007199254740993' }).last();
  await item.hover();
  await item.getByRole('link', { name: 'Search traces' }).click();
  await page.getByRole('listitem').filter({ hasText: 'chat' }).first().waitFor();
  expect(new URL(page.url()).searchParams.get('q')).toBe(String.raw`call=/"order":9007199254740993\b/`);
});

test('resizes the panel by mouse and keyboard, and keeps the width after a reload', async () => {
  const { page, panel } = await openSpanPanel({ a: 'b' });
  const width = async () => Math.round((await panel.boundingBox())?.width ?? 0);
  const before = await width();
  const edge = page.getByRole('separator', { name: 'Resize details panel' });
  await edge.press('ArrowLeft');
  expect(await width()).toBe(before + 40);
  await edge.hover();
  await page.mouse.down();
  await page.mouse.move(640, 400, { steps: 3 });
  await page.mouse.up();
  expect(await width()).toBe(640);
  await page.reload();
  await panel.waitFor();
  expect(await width()).toBe(640);
});
