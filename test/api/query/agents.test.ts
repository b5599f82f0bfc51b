/**
 * Queries about AI agents: token usage, conversation turns and text search. The results do not depend on the SDK. In
 * the API, `read` and `written` refer to input and output tokens.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { TurnOverview, ModelUsage, UsageResponse } from '../../../src/common/api-types.ts';
import type { TurnsResponse } from '../../../src/otlp/agents/turn.ts';
import { type SdkFormatName, sdkFormatNames, modelName } from '../../support/agents/sdk-formats.ts';
import { ConversationGenerator, type ExpectedUsage } from '../../support/agents/conversation-generator.ts';
import { scriptedTurns } from '../../support/agents/conversation-script.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { TestNode } from '../test-node.ts';

let node: TestNode;
const expectedByFormat = new Map<SdkFormatName, ExpectedUsage>();
const sessions = new Map<SdkFormatName, string>();
/** The trace IDs of the conversation in each span format, in turn order. */
const traceIds = new Map<SdkFormatName, readonly string[]>();
/** A 40 KB document for the conversation to quote. Its last word can be found only if the value is stored in full. */
const document = `${'The grinder has a steel burr and a dial from 1 to 40. '.repeat(740)}NEEDLE-7`;

const directory = mkdtempSync(join(tmpdir(), 'quorate-prices-'));

beforeAll(async () => {
  const prices = join(directory, 'prices.json');
  const price = { input_cost_per_token: 3e-6, cache_read_input_token_cost: 3e-7, output_cost_per_token: 15e-6 };
  writeFileSync(prices, JSON.stringify({ [`somebody/${modelName}`]: price }));
  node = await TestNode.start({ prices });
  const random = new SeededRandom(11);
  for (const format of sdkFormatNames) {
    const generator = new ConversationGenerator(format, random, { startMs: Date.now() - 600_000, document });
    const sum: ExpectedUsage = { input: 0, output: 0, cached: 0, calls: 0, tools: 0 };
    const traces = generator.generateAllTurns();
    traceIds.set(
      format,
      traces.map(({ traceId }) => traceId),
    );
    for (const { body, expectedUsage } of traces) {
      const headers = { 'content-type': 'application/json' };
      const { status } = await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: JSON.stringify(body) });
      expect(status).toBe(200);
      for (const field of Object.keys(sum) as (keyof ExpectedUsage)[]) sum[field] += expectedUsage[field];
    }
    expectedByFormat.set(format, sum);
    sessions.set(format, generator.session);
  }
});
afterAll(async () => {
  await node.stop();
  rmSync(directory, { recursive: true });
});

async function fetchUsageResponse(parameters: Readonly<Record<string, string>>): Promise<UsageResponse> {
  const response = await fetch(`${node.url}/api/v1/usage?${new URLSearchParams(parameters).toString()}`);
  const body = (await response.json()) as UsageResponse;
  expect([response.status, body.searchedTo]).toEqual([200, null]);
  return body;
}

const fetchUsage = async (parameters: Readonly<Record<string, string>>): Promise<readonly ModelUsage[]> =>
  (await fetchUsageResponse(parameters)).usage;

test('usage by model counts every call exactly once', async () => {
  const totals = [...expectedByFormat.values()];
  const sum = (field: keyof ExpectedUsage): number => totals.reduce((total, expected) => total + expected[field], 0);
  const [usage, ...others] = await fetchUsage({ q: 'last:1h' });
  expect(others).toEqual([]);
  expect(usage).toMatchObject({ value: modelName, calls: sum('calls'), read: sum('input'), written: sum('output') });
});

test('computes costs from --prices, or from the cost that a span reports', async () => {
  const [usage] = await fetchUsage({ q: 'last:1h' });
  const costs = Array.from(expectedByFormat, ([format, { input, output, cached: reportedCached }]) => {
    // LangSmith does not report cached tokens.
    const cached = format === 'langsmith' ? 0 : reportedCached;
    return (input - cached) * 3e-6 + cached * 3e-7 + output * 15e-6;
  });
  expect(usage?.cost).toBeCloseTo(
    costs.reduce((sum, cost) => sum + cost, 0),
    3,
  );
  expect(usage?.unpriced.calls).toBe(0);
});

const sumValues = (numbers: readonly number[] = []): number => numbers.reduce((sum, number) => sum + number, 0);

test('the time series add up to the totals, both per group and overall', async () => {
  const { usage, overTime, fromMs, stepMs } = await fetchUsageResponse({ q: 'last:1h', by: 'agent', step: '120000' });
  expect(stepMs).toBe(120_000);
  for (const { overTime: steps, ...sums } of usage) {
    expect([sumValues(steps?.calls), sumValues(steps?.errors)]).toEqual([sums.calls, sums.errors]);
    expect(sumValues(steps?.tokens)).toBe(sums.read + sums.written);
    expect(sumValues(steps?.cost)).toBeCloseTo(sums.cost ?? 0, 9);
  }
  expect(sumValues(overTime.calls)).toBe(sumValues(usage.map(({ calls }) => calls)));
  const [first, last] = [overTime.calls.findIndex(Boolean), overTime.calls.findLastIndex(Boolean)];
  // All conversations started ten minutes ago, and lasted less than two minutes.
  expect(last - first).toBeLessThanOrEqual(1);
  expect(Math.abs(fromMs + first * stepMs - (Date.now() - 600_000))).toBeLessThan(6 * stepMs);
});

test.each(sdkFormatNames)(
  '%s: attributes calls to their conversation, even if only the agent span has its ID',
  async (format) => {
    const session = sessions.get(format) ?? '';
    const byConversation = await fetchUsage({ q: 'last:1h', by: 'conversation' });
    expect(byConversation.find(({ value }) => value === session)?.read).toBe(expectedByFormat.get(format)?.input);
    expect(byConversation.some(({ value }) => value === null)).toBe(false);
  },
);

test('returns the prices of known models', async () => {
  const response = await fetch(`${node.url}/api/v1/prices?model=${modelName}&model=ruby-1`);
  expect(await response.json()).toEqual({ prices: [{ model: modelName, read: 3e-6, cached: 3e-7, written: 15e-6 }] });
});

test('counts tool calls by name', async () => {
  const tools = await fetchUsage({ q: 'last:1h', by: 'tool' });
  const pay = tools.find(({ value }) => value === 'pay_credit');
  expect(pay).toMatchObject({ calls: 2 * sdkFormatNames.length, errors: sdkFormatNames.length });
  expect(tools.reduce((total, { calls }) => total + calls, 0)).toBe(
    [...expectedByFormat.values()].reduce((total, { tools: count }) => total + count, 0),
  );
});

test('a query restricts which calls are counted', async () => {
  const [usage] = await fetchUsage({ q: `conversation:${sessions.get('semconv')}`, by: 'conversation' });
  expect(usage).toMatchObject({ value: sessions.get('semconv'), read: expectedByFormat.get('semconv')?.input });
});

async function findTurnNumbers(condition: string, format: SdkFormatName): Promise<number[]> {
  const q = `{${condition}} {conversation:${sessions.get(format)}}`;
  const foundIds: string[] = [];
  // A text search scans every span, so it can need several pages on a busy machine.
  for (let after: string | null = ''; after !== null;) {
    const parameters = new URLSearchParams({ q, ...(after === '' ? {} : { after }) });
    const response = await fetch(`${node.url}/api/v1/traces?${parameters.toString()}`);
    const { traces, next } = (await response.json()) as { traces: { traceId: string }[]; next: string | null };
    foundIds.push(...traces.map(({ traceId }) => traceId));
    after = next;
  }
  return foundIds.map((traceId) => 1 + (traceIds.get(format) ?? []).indexOf(traceId)).sort((a, b) => a - b);
}

test.each(sdkFormatNames)('%s: a text search finds every turn that contains the text', async (format) => {
  // Claude Code does not repeat the history.
  const withHistory = format === 'claude-code' ? [1] : [1, 2, 3];
  expect(await findTurnNumbers('text:NEEDLE-7', format)).toEqual(withHistory);
  expect(await findTurnNumbers('text:Lübeck', format)).toEqual(withHistory);
  expect(await findTurnNumbers('text:谢谢', format)).toEqual([4]);
  expect(await findTurnNumbers('text:needle-7', format)).toEqual([]);
});

async function fetchTurns(parameters: Readonly<Record<string, string>>): Promise<TurnsResponse> {
  const response = await fetch(`${node.url}/api/v1/turns?${new URLSearchParams(parameters).toString()}`);
  expect(response.status).toBe(200);
  return (await response.json()) as TurnsResponse;
}

test.each(sdkFormatNames)('%s: returns the turns of a conversation in order', async (format) => {
  const { turns, next, truncated } = await fetchTurns({ q: `conversation:${sessions.get(format)}` });
  expect([turns.map(({ traceId }) => traceId), next, truncated]).toEqual([traceIds.get(format), null, false]);
  expect(turns.reduce((sum, { tokens }) => sum + tokens.read, 0)).toBe(expectedByFormat.get(format)?.input);
  const rewritten = turns.map(({ steps }) => steps.some((step) => step.rewritten !== null));
  // The last turn rewrites the message history. Claude Code does not export enough of the history to show that.
  expect(rewritten).toEqual([false, false, false, format !== 'claude-code']);
  const paymentSteps = turns[2]?.steps.filter(({ tool }) => tool?.name === 'pay_credit');
  // `failedBelow` is the descendant span that failed.
  expect(paymentSteps).toMatchObject([
    { error: expect.stringContaining('card declined'), failedBelow: { name: 'POST /pay_credit' } },
    { error: null, failedBelow: null, tool: { args: '{"amount":10,"order":4711,"to":"voucher"}' } },
  ]);
});

test('after=38 skips the first 38 turns', async () => {
  const turnCount = sdkFormatNames.length * 4;
  // All turns must fit on the first page.
  expect(turnCount).toBeLessThan(50);
  const first = await fetchTurns({ q: 'last:1h' });
  const secondPage = await fetchTurns({ q: 'last:1h', after: '38' });
  expect(secondPage.turns.map(({ traceId }) => traceId)).toEqual(first.turns.slice(38).map(({ traceId }) => traceId));
});

test.each(sdkFormatNames)(
  '%s: the trace list shows the prompt, the failure and the cost of each turn',
  async (format) => {
    const parameters = new URLSearchParams({
      q: `conversation:${sessions.get(format)}`,
      order: 'oldest',
      turns: 'true',
    });
    const response = await fetch(`${node.url}/api/v1/traces?${parameters.toString()}`);
    const { traces } = (await response.json()) as { traces: { turn: TurnOverview }[] };
    // `asked` is the prompt of the turn, and `first` is the first prompt in its message history.
    const overviews = traces.map(({ turn }) => turn);
    expect(overviews.map(({ conversation }) => conversation)).toEqual(Array(4).fill(sessions.get(format)));
    expect(overviews.map(({ asked }) => asked?.slice(0, 12))).toEqual(
      scriptedTurns.map(({ question }) => question.slice(0, 12)),
    );
    // Claude Code does not repeat the history.
    if (format !== 'claude-code') expect(overviews[2]?.first).toBe(overviews[0]?.first);
    expect(overviews.map(({ failed }) => failed?.name ?? null)).toEqual([null, null, 'pay_credit', null]);
    expect(overviews[2]?.failed?.error).toContain('card declined');
    const { input = 0, output = 0 } = expectedByFormat.get(format) ?? {};
    expect(sumValues(overviews.map(({ tokens }) => tokens))).toBe(input + output);
    expect(overviews.every(({ cost }) => cost !== null && cost > 0)).toBe(true);
  },
);

test('rejects invalid parameters with an actionable message', async () => {
  for (const [path, reason] of [
    ['usage?by=colour', 'by must be one of model'],
    ['usage?q={error}+{root}', 'counted per call'],
    ['prices', 'parameter model is required'],
    ['turns?after=1000', 'set a later `from`'],
    ['turns?query=error', 'unknown parameter'],
    ['traces?turns=all', 'turns must be true or false'],
  ] as const) {
    const response = await fetch(`${node.url}/api/v1/${path}`);
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining(reason)]);
  }
});
