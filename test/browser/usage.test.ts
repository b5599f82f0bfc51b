/** End-to-end tests of the AI agents view: conversations, model and tool usage, and their traces. */
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { sdkFormatNames } from '../support/agents/sdk-formats.ts';
import { ConversationGenerator } from '../support/agents/conversation-generator.ts';
import { findAccessibilityViolations, TestBrowser } from '../support/browser.ts';
import { type JsonSpan, sendSpans, toNs } from '../support/json-spans.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { tearDown } from './fixtures.ts';

let node: TestNode;
let browser: TestBrowser;

beforeAll(async () => {
  [node, browser] = await Promise.all([TestNode.start(), TestBrowser.start()]);
  const random = new SeededRandom(5);
  for (const sdkFormat of sdkFormatNames)
    for (const { body } of new ConversationGenerator(sdkFormat, random, {
      startMs: Date.now() - 600_000,
    }).generateAllTurns()) {
      const headers = { 'content-type': 'application/json' };
      const exported = await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: JSON.stringify(body) });
      expect(exported.status).toBe(200);
    }
});
afterEach(() => browser.closePages());
afterAll(() => tearDown(browser, node));

const navLink = { name: 'AI agents' };

test('the navigation bar has no link to agents if there are none', async ({ onTestFinished }) => {
  const emptyNode = await TestNode.start();
  onTestFinished(() => emptyNode.stop());
  const page = await browser.open(`${emptyNode.url}/ui/services`);
  await page.waitForLoadState('networkidle');
  await page.getByRole('heading', { name: 'No services' }).waitFor();
  expect(await page.getByRole('link', navLink).count()).toBe(0);
});

test('navigates from the navigation bar to a conversation, a failing tool, and its traces', async () => {
  const page = await browser.open(`${node.url}/ui/`);
  await page.getByRole('link', navLink).click();
  await page.getByText('10 conversations in the last hour, all with failures.').waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await page
    .getByRole('row', { name: /My order 4711 .* pay_credit: card declined.* 4 / })
    .first()
    .getByRole('link')
    .click();
  await page.getByRole('heading', { name: '4 turns with' }).waitFor();
  await page.getByRole('link', { name: 'pay_credit: card declined' }).click();
  const conversation = page.getByRole('region', { name: 'Conversation' });
  await conversation.locator('[aria-current]').getByText('card declined').waitFor();

  await page.getByRole('link', navLink).click();
  await page.getByRole('button', { name: 'Models' }).click();
  await page
    .locator('.page-header')
    .getByText(/^\d+ model calls in the last hour used .* tokens.*\. 10 failed\.$/)
    .waitFor();
  await page.getByText('No price is known for opal-4').waitFor();
  await page.getByRole('button', { name: 'Tools' }).click();
  const payRow = page.getByRole('row', { name: /^pay_credit 20 ✕ 50%/ });
  await payRow.waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
  await payRow.getByRole('link', { name: '✕' }).click();
  await page.getByRole('heading', { name: /^10 traces/ }).waitFor();
});

test('finds the conversations that contain a word', async () => {
  const page = await browser.open(`${node.url}/ui/agents`);
  await page.getByText('10 conversations').waitFor();
  await page.keyboard.press('/');
  await page.keyboard.type('NEEDLE');
  await page.keyboard.press('Enter');
  await page.getByText('No matching conversations').waitFor();
  await page.keyboard.press('/');
  await page.keyboard.type('Lübeck');
  await page.keyboard.press('Enter');
  await page.getByText('10 matching conversations').waitFor();
});

test("keeps a conversation's row the same for any search, filter or order, and highlights the matching text", async () => {
  const page = await browser.open(`${node.url}/ui/agents`);
  const rows = page.locator('tbody').getByRole('row');
  const readFacts = async (): Promise<string[]> => {
    await page.getByText('in the last hour, all with failures.').waitFor();
    // The text of a time changes at midnight.
    const times = await Promise.all((await rows.locator('time').all()).map((time) => time.getAttribute('datetime')));
    return [...times.map(String), ...(await rows.locator('td:not(:has(time)), a, .error').allInnerTexts())].toSorted();
  };
  const facts = await readFacts();
  // The word and the failure are in different turns.
  for (const parameters of ['failed=1', 'sort=cost', 'q=text:money&failed=1&sort=cost', 'q=text:money']) {
    await page.goto(`${node.url}/ui/agents?${parameters}`);
    expect(await readFacts(), parameters).toEqual(facts);
  }
  await rows.filter({ hasText: 'User: Then I want my money back.' }).locator('mark').nth(9).waitFor();
  expect(await findAccessibilityViolations(page)).toEqual([]);
});

test.each([360, 845, 1_440])('does not overflow horizontally at %i px', async (width) => {
  const page = await browser.open(`${node.url}/ui/agents`, 'light', { width, height: 800 });
  await page
    .getByRole('link', { name: /My order 4711/ })
    .first()
    .waitFor();
  expect(await page.evaluate('document.documentElement.scrollWidth - innerWidth')).toBeLessThanOrEqual(0);
});

test('a long conversation that began before the time range has the same totals in the list and on its page', async () => {
  const minuteMs = 60_000;
  const firstMs = Date.now() - 300 * minuteMs;
  const turns = Array.from({ length: 60 }, (_, index): JsonSpan => {
    const startNs = toNs(firstMs + index * minuteMs);
    const values = {
      'gen_ai.operation.name': 'chat',
      'gen_ai.request.model': 'opal-4',
      'gen_ai.conversation.id': 'long',
      'gen_ai.input.messages': JSON.stringify([
        { role: 'user', parts: [{ type: 'text', content: `Question ${index + 1}?` }] },
      ]),
      'gen_ai.usage.input_tokens': 10,
      'gen_ai.usage.output_tokens': 5,
      'gen_ai.usage.cost': 0.25,
    };
    const fields = index === 1 ? { status: { code: 2, message: 'overloaded' } } : {};
    return { trace: `turn ${index}`, id: 'chat', startNs, endNs: startNs + 1_000_000n, values, fields };
  });
  await sendSpans(node.url, turns);
  const lastTurns = `from=${toNs(firstMs + 58 * minuteMs)}&to=${toNs(firstMs + 90 * minuteMs)}`;
  const page = await browser.open('about:blank');
  for (const filter of ['', '&failed=1']) {
    await page.goto(`${node.url}/ui/agents?${lastTurns}${filter}`);
    await page.getByRole('row', { name: /Question 1\? .*overloaded 60 900 \$15\.00$/ }).waitFor();
    await page.getByText('Including 58 turns outside the time range').waitFor();
  }
  await page.getByRole('link', { name: 'Question 1?' }).click();
  await page
    .getByText('Usage of all 60 traces: 600 input tokens and 300 output tokens. Estimated cost: $15.00.')
    .waitFor();
  await page.getByRole('heading', { name: /^The first 50 turns/ }).waitFor();
  await page.getByRole('button', { name: 'Load later traces' }).click();
  await page.getByText('Usage: 600 input tokens and 300 output tokens. Estimated cost: $15.00.').waitFor();
});
