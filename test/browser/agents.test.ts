/** End-to-end tests of the views for AI agent conversations, and of span links. */
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { ConversationGenerator } from '../support/agents/conversation-generator.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { tearDown } from './fixtures.ts';

let node: TestNode;
let browser: TestBrowser;

const exportJson = async (body: unknown): Promise<void> => {
  const response = await fetch(`${node.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  });
  expect(response.status).toBe(200);
};

beforeAll(async () => {
  [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
});
afterEach(() => browser.closePages());
afterAll(() => tearDown(browser, node));

test("navigates from an agent's trace to its conversation, and on to all its turns", async () => {
  const turns = new ConversationGenerator('openinference', new SeededRandom(1), {
    startMs: Date.now() - 300_000,
  }).generateAllTurns();
  for (const { body } of turns) await exportJson(body);
  const page = await browser.open(`${node.url}/ui/trace/${turns[2]?.traceId}`);
  await page.getByRole('button', { name: 'Conversation' }).click();
  const conversation = page.getByRole('region', { name: 'Conversation' });
  await conversation.getByText('The card did not work, so here is a voucher').waitFor();
  await conversation.locator('[data-speaker=Assistant] code', { hasText: 'KAFFEE-10' }).waitFor();
  expect(new URL(page.url()).searchParams.get('view')).toBe('conversation');
  expect(await findAccessibilityViolations(page)).toEqual([]);

  // The details panel and the waterfall both select the span of the current step.
  await page.keyboard.press('End');
  const details = page.getByRole('complementary', { name: 'Span details' });
  await details.getByRole('heading', { name: 'response' }).waitFor();
  // `r` toggles between the conversation and the waterfall.
  await page.keyboard.press('r');
  await page.getByRole('treeitem', { selected: true, name: /response/ }).waitFor();
  await page.keyboard.press('r');

  // The in-page search matches the original message, not its repetitions in the chat history.
  await page.keyboard.press('/');
  await page.keyboard.type('too many');
  await page.keyboard.press('Enter');
  await conversation.locator('[aria-current]').getByText('429: too many requests').waitFor();

  await page.getByRole('link', { name: 'View all turns' }).click();
  await page.getByRole('heading', { name: '4 turns with support' }).waitFor();
  await page.getByText('The history was rewritten before this turn').waitFor();
  // Each message has a speaker, and is rendered as Markdown without running its HTML.
  const turnItems = page.getByRole('listitem');
  await turnItems.first().locator('strong', { hasText: 'Lübeck' }).waitFor();
  expect(await turnItems.first().locator('.speaker').allInnerTexts()).toEqual(['User', 'Tools', 'Assistant']);
  await turnItems.nth(1).getByText('<script>alert(1)</script>').waitFor();
  expect(await page.locator('main :is(img, script)').count()).toBe(0);
  expect(await page.getByRole('listitem').count()).toBe(4);
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page.keyboard.press('Enter');
  await conversation.getByText('My order 4711 has not arrived').waitFor();
});

test('follows a span link from the producer to the consumer, and back', async () => {
  const startMs = Date.now() - 60_000;
  const toUnixNano = (ms: number): string => `${startMs + ms}000000`;
  const [producer, consumer] = [
    { traceId: 'a1'.repeat(16), spanId: 'a1'.repeat(8) },
    { traceId: 'b2'.repeat(16), spanId: 'b2'.repeat(8) },
  ];
  const producerSpan = {
    ...producer,
    name: 'send orders',
    kind: 4,
    startTimeUnixNano: toUnixNano(0),
    endTimeUnixNano: toUnixNano(5),
  };
  const consumerSpan = {
    ...consumer,
    name: 'take orders',
    kind: 5,
    startTimeUnixNano: toUnixNano(90),
    endTimeUnixNano: toUnixNano(95),
  };
  const spans = [producerSpan, { ...consumerSpan, links: [producer] }];
  await exportJson({ resourceSpans: [{ scopeSpans: [{ spans }] }] });
  const page = await browser.open(`${node.url}/ui/trace/${producer.traceId}?span=${producer.spanId}`);
  await page.getByRole('link', { name: 'take orders' }).click();
  await page.getByRole('complementary').getByRole('heading', { name: 'take orders' }).waitFor();
  await page.getByRole('link', { name: 'send orders' }).click();
  await page.getByRole('complementary').getByRole('heading', { name: 'send orders' }).waitFor();

  // A search that timed out without a result does not prove that no span links to this one.
  await page.route('**/tempo/api/search?*', (route) =>
    route.fulfill({ json: { traces: [] }, headers: { 'quorate-gaps': 'not-searched; reason=time' } }),
  );
  await page.reload();
  expect(await page.getByRole('definition').filter({ hasText: 'No spans' }).textContent()).toContain('incomplete');
});
