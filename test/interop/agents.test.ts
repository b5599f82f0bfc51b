/**
 * Runs real agent SDKs against a mock model, and checks the conversation, tool calls and token usage derived from their
 * spans. SDKs rename their attributes every few months, and this test is the first to detect it.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { ConversationReader } from '../../src/otlp/agents/conversation.ts';
import { decodeTrace } from '../../src/otlp/read-trace.ts';
import { runSync } from '../../src/platform/executor.ts';
import { TestNode } from '../api/test-node.ts';
import { formatStep } from '../support/agents/format-step.ts';
import { agentApps, createAppEnvironment } from './agents/agent-apps.ts';
import { modelName, MockModel } from './agents/mock-model.ts';

const run = promisify(execFile);

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
});
afterAll(async () => node.stop());

const fetchJson = async (path: string): Promise<Record<string, unknown[]>> =>
  (await (await fetch(node.url + path)).json()) as Record<string, unknown[]>;

test.for(agentApps)('$sdk', async ({ sdk, prepare }, { skip }) => {
  const { command, cwd } = await prepare(skip);
  const [program, ...args] = command;
  const model = await MockModel.start();
  onTestFinished(() => model.stop());
  await run(program, args, {
    cwd,
    env: createAppEnvironment({ service: sdk, modelUrl: model.url, otlpUrl: node.url }),
  });
  expect(model.rejectedRequests).toEqual([]);

  const q = encodeURIComponent(`service:"${sdk}"`);
  const { traces = [] } = await fetchJson(`/api/v1/traces?q=${q}`);
  const [{ traceId }, ...others] = traces as [{ traceId: string }];
  expect(others).toEqual([]);
  const response = await fetch(`${node.url}/api/v1/traces/${traceId}`, {
    headers: { accept: 'application/x-protobuf' },
  });
  const { steps, tokens } = runSync(
    new ConversationReader().readSteps(decodeTrace(new Uint8Array(await response.arrayBuffer()))),
  );
  expect(steps.map(formatStep)).toEqual([
    'system: You find orders.\nuser: Where is order 4711?\nassistant: find_order({"order":4711})',
    'find_order({"order":4711}) = {"city":"Lübeck","order":4711}',
    'assistant: Your order is in Lübeck.',
  ]);

  const { calls, ...used } = model.usage;
  expect(tokens).toEqual(used);
  const fetchUsage = async (by: string): Promise<unknown[]> =>
    (await fetchJson(`/api/v1/usage?q=${q}&by=${by}`))['usage'] ?? [];
  expect(await fetchUsage('model')).toEqual([expect.objectContaining({ value: modelName, calls, ...used })]);
  expect(await fetchUsage('conversation')).toEqual([expect.objectContaining({ value: `about ${sdk}`, calls })]);
  expect(await fetchUsage('tool')).toEqual([expect.objectContaining({ value: 'find_order', calls: 1, errors: 0 })]);
});
