/** Traces of an AI agent whose usage can be counted only from the whole trace. */
import type { UsageResponse } from '../../src/common/api-types.ts';
import { getFixtureStartMs } from '../support/fixture-time.ts';
import { getJson, type JsonSpan, toNs } from '../support/json-spans.ts';

const startMs = getFixtureStartMs(10);
export const runRange = {
  from: new Date(startMs - 60_000).toISOString(),
  to: new Date(startMs + 60_000).toISOString(),
};

/** Powers of two, so that sums do not depend on their order. */
export const agentPrices = { 'opal-4': { input_cost_per_token: 2 ** -10, output_cost_per_token: 2 ** -8 } };

/** An agent that reports a total, one model call that two instrumentations record, and a tool call. */
export function createAgentRun(trace: string): JsonSpan[] {
  const common = { trace, startNs: toNs(startMs), endNs: toNs(startMs + 10) };
  const usage = {
    'gen_ai.request.model': 'opal-4',
    'gen_ai.usage.input_tokens': 1_000,
    'gen_ai.usage.output_tokens': 10,
  };
  const call = { ...usage, 'gen_ai.operation.name': 'chat', 'gen_ai.response.id': trace };
  const agent = { 'gen_ai.operation.name': 'invoke_agent', 'gen_ai.agent.name': 'support', 'user.id': 'ada' };
  const tool = { 'gen_ai.operation.name': 'execute_tool', 'gen_ai.tool.name': 'refund' };
  return [
    { ...common, id: 'agent', values: { ...usage, ...agent, 'gen_ai.usage.input_tokens': 1_500 } },
    { ...common, id: 'framework', parent: 'agent', values: call },
    { ...common, id: 'client', parent: 'framework', kind: 3, values: call },
    { ...common, id: 'tool', parent: 'agent', service: 'tools', values: tool },
  ];
}

export const usageQueries = [
  ...['model', 'tool', 'agent', 'user'].flatMap((by) => ['', 'agent:support'].map((q) => ({ by, q }))),
  { by: 'trace', q: 'agent:support' },
  { by: 'model', q: 'agent:support name=client' },
  { by: 'tool', q: 'agent:support service:tools' },
];

/** Sorts the groups by value, because the order of ties is unspecified. */
export async function fetchUsage(url: string, parameters: Readonly<Record<string, string>>): Promise<UsageResponse> {
  const report = await getJson<UsageResponse>(`${url}/api/v1/usage`, { ...runRange, ...parameters });
  return { ...report, usage: report.usage.toSorted((a, b) => String(a.value).localeCompare(String(b.value))) };
}
