/** Questions about AI agents to a node: what they used, and where a text was said. The answers do not depend on the SDK. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { TurnOverview, ModelUsage, UsageResponse } from '../../../src/common/api-types.ts';
import type { TurnsResponse } from '../../../src/otlp/agents/turn.ts';
import { type SdkFormatName, sdkFormatNames, modelName } from '../../support/agents/sdk-formats.ts';
import { ConversationGenerator, type ExpectedUsage } from '../../support/agents/conversation-generator.ts';
import { scriptedTurns as told } from '../../support/agents/conversation-script.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { OneNode } from '../one-node.ts';

let node: OneNode;
const truths = new Map<SdkFormatName, ExpectedUsage>();
const sessions = new Map<SdkFormatName, string>();
/** By form: the traces of its conversation, the first turn first. */
const traceIds = new Map<SdkFormatName, readonly string[]>();
/** Longer than what other stores keep of a value. */
const document = `${'The grinder has a steel burr and a dial from 1 to 40. '.repeat(740)}NEEDLE-7`;

const folder = mkdtempSync(join(tmpdir(), 'quorate-prices-'));

beforeAll(async () => {
  const prices = join(folder, 'prices.json');
  const price = { input_cost_per_token: 3e-6, cache_read_input_token_cost: 3e-7, output_cost_per_token: 15e-6 };
  writeFileSync(prices, JSON.stringify({ [`somebody/${modelName}`]: price }));
  node = await OneNode.start({ prices });
  const random = new SeededRandom(11);
  for (const form of sdkFormatNames) {
    const talk = new ConversationGenerator(form, random, { startMs: Date.now() - 600_000, document });
    const sum: ExpectedUsage = { input: 0, output: 0, cached: 0, calls: 0, tools: 0 };
    const traces = talk.all();
    traceIds.set(
      form,
      traces.map(({ traceId }) => traceId),
    );
    for (const { body, expectedUsage } of traces) {
      const headers = { 'content-type': 'application/json' };
      const { status } = await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: JSON.stringify(body) });
      expect(status).toBe(200);
      for (const fact of Object.keys(sum) as (keyof ExpectedUsage)[]) sum[fact] += expectedUsage[fact];
    }
    truths.set(form, sum);
    sessions.set(form, talk.session);
  }
});
afterAll(async () => {
  await node.stop();
  rmSync(folder, { recursive: true });
});

async function usageAnswer(parameters: Readonly<Record<string, string>>): Promise<UsageResponse> {
  const response = await fetch(`${node.url}/api/v1/usage?${new URLSearchParams(parameters).toString()}`);
  const answer = (await response.json()) as UsageResponse;
  expect([response.status, answer.searchedTo]).toEqual([200, null]);
  return answer;
}

const usageOf = async (parameters: Readonly<Record<string, string>>): Promise<readonly ModelUsage[]> =>
  (await usageAnswer(parameters)).usage;

test('sums by model are those of all calls, each once', async () => {
  const all = [...truths.values()];
  const sum = (fact: keyof ExpectedUsage): number => all.reduce((total, truth) => total + truth[fact], 0);
  const [only, ...others] = await usageOf({ q: 'last:1h' });
  expect(others).toEqual([]);
  expect(only).toMatchObject({ value: modelName, calls: sum('calls'), read: sum('input'), written: sum('output') });
});

test('calls cost what --prices says, and what some spans say themselves', async () => {
  const [only] = await usageOf({ q: 'last:1h' });
  const costs = Array.from(truths, ([form, { input, output, cached: real }]) => {
    // LangSmith does not say what was cached.
    const cached = form === 'langsmith' ? 0 : real;
    return (input - cached) * 3e-6 + cached * 3e-7 + output * 15e-6;
  });
  expect(only?.cost).toBeCloseTo(
    costs.reduce((sum, cost) => sum + cost, 0),
    3,
  );
  expect(only?.unpriced.calls).toBe(0);
});

const sumOf = (numbers: readonly number[] = []): number => numbers.reduce((sum, number) => sum + number, 0);

test('steps of time add up to the sums, of each value and of all', async () => {
  const { usage, overTime, fromMs, stepMs } = await usageAnswer({ q: 'last:1h', by: 'agent', step: '120000' });
  expect(stepMs).toBe(120_000);
  for (const { overTime: its, ...sums } of usage) {
    expect([sumOf(its?.calls), sumOf(its?.errors)]).toEqual([sums.calls, sums.errors]);
    expect(sumOf(its?.tokens)).toBe(sums.read + sums.written);
    expect(sumOf(its?.cost)).toBeCloseTo(sums.cost ?? 0, 9);
  }
  expect(sumOf(overTime.calls)).toBe(sumOf(usage.map(({ calls }) => calls)));
  const [first, last] = [overTime.calls.findIndex(Boolean), overTime.calls.findLastIndex(Boolean)];
  // All conversations began ten minutes ago, and took less than two.
  expect(last - first).toBeLessThanOrEqual(1);
  expect(Math.abs(fromMs + first * stepMs - (Date.now() - 600_000))).toBeLessThan(6 * stepMs);
});

test.each(sdkFormatNames)('%s: calls belong to their conversation, also if only the agent names it', async (form) => {
  const session = sessions.get(form) ?? '';
  const byConversation = await usageOf({ q: 'last:1h', by: 'conversation' });
  expect(byConversation.find(({ value }) => value === session)?.read).toBe(truths.get(form)?.input);
  expect(byConversation.some(({ value }) => value === null)).toBe(false);
});

test('the prices of models', async () => {
  const answer = await fetch(`${node.url}/api/v1/prices?model=${modelName}&model=ruby-1`);
  expect(await answer.json()).toEqual({ prices: [{ model: modelName, read: 3e-6, cached: 3e-7, written: 15e-6 }] });
});

test('tools are counted by their names', async () => {
  const tools = await usageOf({ q: 'last:1h', by: 'tool' });
  const pay = tools.find(({ value }) => value === 'pay_credit');
  expect(pay).toMatchObject({ calls: 2 * sdkFormatNames.length, errors: sdkFormatNames.length });
  expect(tools.reduce((total, { calls }) => total + calls, 0)).toBe(
    [...truths.values()].reduce((total, { tools: count }) => total + count, 0),
  );
});

test('a query counts some of them', async () => {
  const [only] = await usageOf({ q: `conversation:${sessions.get('semconv')}`, by: 'conversation' });
  expect(only).toMatchObject({ value: sessions.get('semconv'), read: truths.get('semconv')?.input });
});

async function turnsWith(condition: string, form: SdkFormatName): Promise<number[]> {
  const q = `{${condition}} {conversation:${sessions.get(form)}}`;
  const found: string[] = [];
  // A text is looked for in every span, so a busy machine needs several pages.
  for (let after: string | null = ''; after !== null;) {
    const parameters = new URLSearchParams({ q, ...(after === '' ? {} : { after }) });
    const answer = await fetch(`${node.url}/api/v1/traces?${parameters.toString()}`);
    const { traces, next } = (await answer.json()) as { traces: { traceId: string }[]; next: string | null };
    found.push(...traces.map(({ traceId }) => traceId));
    after = next;
  }
  return found.map((traceId) => 1 + (traceIds.get(form) ?? []).indexOf(traceId)).sort((a, b) => a - b);
}

test.each(sdkFormatNames)('%s: a text is found in every turn that has it', async (form) => {
  // Claude Code does not repeat the history.
  const withHistory = form === 'claude-code' ? [1] : [1, 2, 3];
  expect(await turnsWith('text:NEEDLE-7', form)).toEqual(withHistory);
  expect(await turnsWith('text:Lübeck', form)).toEqual(withHistory);
  expect(await turnsWith('text:谢谢', form)).toEqual([4]);
  expect(await turnsWith('text:needle-7', form)).toEqual([]);
});

async function turnsOf(parameters: Readonly<Record<string, string>>): Promise<TurnsResponse> {
  const answer = await fetch(`${node.url}/api/v1/turns?${new URLSearchParams(parameters).toString()}`);
  expect(answer.status).toBe(200);
  return (await answer.json()) as TurnsResponse;
}

test.each(sdkFormatNames)('%s: a conversation comes as its turns, the first one first', async (form) => {
  const { turns, next, truncated } = await turnsOf({ q: `conversation:${sessions.get(form)}` });
  expect([turns.map(({ traceId }) => traceId), next, truncated]).toEqual([traceIds.get(form), null, false]);
  expect(turns.reduce((sum, { tokens }) => sum + tokens.read, 0)).toBe(truths.get(form)?.input);
  const rewritten = turns.map(({ steps }) => steps.some((step) => step.rewritten !== null));
  // Claude Code sends no answers.
  expect(rewritten).toEqual([false, false, false, form !== 'claude-code']);
  const paid = turns[2]?.steps.filter(({ tool }) => tool?.name === 'pay_credit');
  expect(paid).toMatchObject([
    { error: expect.stringContaining('card declined'), failedBelow: { name: 'POST /pay_credit' } },
    { error: null, failedBelow: null, tool: { args: '{"amount":10,"order":4711,"to":"voucher"}' } },
  ]);
});

test('turns come in pages', async () => {
  const all = sdkFormatNames.length * 4;
  expect(all).toBeLessThan(50);
  const first = await turnsOf({ q: 'last:1h' });
  const later = await turnsOf({ q: 'last:1h', after: '38' });
  expect(later.turns.map(({ traceId }) => traceId)).toEqual(first.turns.slice(38).map(({ traceId }) => traceId));
});

test.each(sdkFormatNames)('%s: a list says what was asked, what failed, and what it cost', async (form) => {
  const parameters = new URLSearchParams({ q: `conversation:${sessions.get(form)}`, order: 'oldest', turns: 'true' });
  const answer = await fetch(`${node.url}/api/v1/traces?${parameters.toString()}`);
  const { traces } = (await answer.json()) as { traces: { turn: TurnOverview }[] };
  const found = traces.map(({ turn }) => turn);
  expect(found.map(({ conversation }) => conversation)).toEqual(Array(4).fill(sessions.get(form)));
  expect(found.map(({ asked }) => asked?.slice(0, 12))).toEqual(told.map(({ question }) => question.slice(0, 12)));
  // Claude Code does not repeat the history.
  if (form !== 'claude-code') expect(found[2]?.first).toBe(found[0]?.first);
  expect(found.map(({ failed }) => failed?.name ?? null)).toEqual([null, null, 'pay_credit', null]);
  expect(found[2]?.failed?.error).toContain('card declined');
  const { input = 0, output = 0 } = truths.get(form) ?? {};
  expect(sumOf(found.map(({ tokens }) => tokens))).toBe(input + output);
  expect(found.every(({ cost }) => cost !== null && cost > 0)).toBe(true);
});

test('mistakes are answered with what to write instead', async () => {
  for (const [path, reason] of [
    ['usage?by=colour', 'by must be one of model'],
    ['usage?q={error}+{root}', 'span by span'],
    ['prices', 'the parameter model is missing'],
    ['turns?after=1000', 'ask with a later from'],
    ['turns?query=error', 'has no parameter'],
    ['traces?turns=all', 'turns must be true or false'],
  ] as const) {
    const answer = await fetch(`${node.url}/api/v1/${path}`);
    expect([answer.status, await answer.text()]).toEqual([400, expect.stringContaining(reason)]);
  }
});
