/**
 * Real SDKs of agents, against a model that the test plays: their spans give the conversation, the tools and the tokens. SDKs give
 * their attributes new names every few months, and then this test fails first.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { Conversation } from '../../src/otlp/agents/conversation.ts';
import { readTrace } from '../../src/otlp/read-trace.ts';
import { finish } from '../../src/platform/executor.ts';
import { OneNode } from '../api/one-node.ts';
import { stepText } from '../support/agents/step-text.ts';
import { agentApps, appEnvironment } from './agents/agent-apps.ts';
import { modelName, PlayedModel } from './agents/played-model.ts';

const run = promisify(execFile);

let node: OneNode;
beforeAll(async () => {
  node = await OneNode.start();
});
afterAll(async () => node.stop());

const json = async (path: string): Promise<Record<string, unknown[]>> =>
  (await (await fetch(node.url + path)).json()) as Record<string, unknown[]>;

test.for(agentApps)('$sdk', async ({ sdk, prepare }, { skip }) => {
  const { command, cwd } = await prepare(skip);
  const [program, ...words] = command;
  const model = await PlayedModel.start();
  onTestFinished(() => model.stop());
  await run(program, words, { cwd, env: appEnvironment({ service: sdk, modelUrl: model.url, otlpUrl: node.url }) });
  expect(model.elsewhere).toEqual([]);

  const q = encodeURIComponent(`service:"${sdk}"`);
  const { traces = [] } = await json(`/api/v1/traces?q=${q}`);
  const [{ traceId }, ...others] = traces as [{ traceId: string }];
  expect(others).toEqual([]);
  const answer = await fetch(`${node.url}/api/v1/traces/${traceId}`, { headers: { accept: 'application/x-protobuf' } });
  const { steps, tokens } = finish(new Conversation().reading(readTrace(new Uint8Array(await answer.arrayBuffer()))));
  expect(steps.map(stepText)).toEqual([
    'system: You find orders.\nuser: Where is order 4711?\nassistant: find_order({"order":4711})',
    'find_order({"order":4711}) = {"city":"Lübeck","order":4711}',
    'assistant: Your order is in Lübeck.',
  ]);

  const { calls, ...used } = model.used;
  expect(tokens).toEqual(used);
  const usageBy = async (by: string): Promise<unknown[]> =>
    (await json(`/api/v1/usage?q=${q}&by=${by}`))['usage'] ?? [];
  expect(await usageBy('model')).toEqual([expect.objectContaining({ value: modelName, calls, ...used })]);
  expect(await usageBy('conversation')).toEqual([expect.objectContaining({ value: `about ${sdk}`, calls })]);
  expect(await usageBy('tool')).toEqual([expect.objectContaining({ value: 'find_order', calls: 1, errors: 0 })]);
});
