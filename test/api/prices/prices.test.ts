/**
 * The cost of a model call comes from the entry for its provider, model, input size and service tier in a price file in
 * LiteLLM's format. If no entry matches unambiguously, the cost is null.
 */
import { expect, test } from 'vitest';
import { FilePriceList } from '../../../src/api/prices/prices.ts';
import type { BilledTokens } from '../../../src/otlp/agents/call.ts';
import type { BilledCall } from '../../../src/otlp/agents/model-calls.ts';

/** The rates are whole numbers, so that the expected costs are exact. */
const entry = (provider: string, rate: number): object => ({
  litellm_provider: provider,
  input_cost_per_token: rate,
  output_cost_per_token: rate,
});
const file = {
  sample_spec: { input_cost_per_token: 'a number', litellm_provider: 'one of them' },
  'azure/large': entry('azure', 1),
  'azure/eu/large': entry('azure', 2),
  'azure_ai/large': entry('azure_ai', 3),
  'mistral/large': entry('mistral', 4),
  'xai/only-here': entry('xai', 5),
  gem: entry('vertex_ai-language-models', 6),
  'gemini/gem': entry('gemini', 7),
  'opal-20260414': entry('anthropic', 8),
  'us.anthropic.opal-v1:0': entry('bedrock_converse', 9),
  'openrouter/anthropic/opal': entry('openrouter', 10),
  mini: entry('openai', 11),
  'ft:mini': entry('openai', 12),
  'together_ai/meta/Llama': entry('together_ai', 13),
  'arn:aws:bedrock:eu-west-1:111122223333:application-inference-profile/k3x9': { input_cost_per_token: 14 },
  embed: { input_cost_per_token: 2 },
  full: {
    input_cost_per_token: 10,
    output_cost_per_token: 50,
    cache_read_input_token_cost: 1,
    cache_creation_input_token_cost: 12,
    input_cost_per_token_above_200k_tokens: 20,
    output_cost_per_token_above_200k_tokens: 75,
    cache_read_input_token_cost_above_200k_tokens: 2,
    input_cost_per_token_flex: 5,
    output_cost_per_token_flex: 25,
  },
  ranges: {
    tiered_pricing: [
      { range: [0, 32_000], input_cost_per_token: 1 },
      { range: [32_000, 1e6], input_cost_per_token: 3 },
    ],
  },
};
const prices = new FilePriceList();
prices.load(JSON.stringify(file));

/** In `tokens`, `read` is the input and `written` is the output. `cached` and `cacheWritten` are parts of the input. */
const computeCost = (
  model: string,
  tokens: Partial<BilledTokens>,
  overrides: Partial<BilledCall> = {},
): number | null =>
  prices.computeCost({
    model,
    provider: null,
    serviceTier: null,
    cost: null,
    isTotal: false,
    tokens: { read: 0, cached: 0, cacheWritten: 0, written: 0, ...tokens },
    ...overrides,
  });

test.each<[string | null, string, number | null]>([
  ['mistral_ai', 'large', 4],
  ['MistralAI', 'large', 4],
  ['mistral.chat', 'large', 4],
  ['azure.ai.openai', 'large', 1],
  ['Azure', 'large', 1],
  ['az.ai.inference', 'large', 3],
  [null, 'mistral/large', 4],
  ['langchain', 'mistral:large', 4],
  [null, 'large', null],
  ['openai', 'large', null],
  ['x_ai', 'large', null],
  ['x_ai', 'only-here', 5],
  [null, 'only-here', 5],
  ['openai', 'only-here', 5],
  ['mistral_ai', 'only-here', null],
  ['gcp.vertex_ai', 'publishers/google/models/gem', 6],
  ['gcp.gemini', 'models/gem', 7],
  ['google.generative-ai', 'gem', 7],
  ['anthropic.messages', 'opal-20260414[1m]', 8],
  ['anthropic', 'opal@20260414', 8],
  ['aws.bedrock', 'arn:aws:bedrock:us-east-1:111122223333:inference-profile/us.anthropic.opal-v1:0', 9],
  ['anthropic', 'us.anthropic.opal-v1:0', 9],
  ['openrouter', 'anthropic/opal', 10],
  ['openai', 'mini-2026-04-14', 11],
  ['azure', 'mini', 11],
  ['openai', 'ft:mini:acme::abc123', 12],
  ['together', 'meta/llama', 13],
  ['aws.bedrock', 'arn:aws:bedrock:eu-west-1:111122223333:application-inference-profile/k3x9', 14],
  ['aws.bedrock', 'arn:aws:bedrock:eu-west-1:111122223333:application-inference-profile/other', null],
  ['openai', 'mini-audio', null],
  [null, 'constructor', null],
  [null, '', null],
])('at the provider %s, a token of "%s" costs %s', (provider, model, cost) => {
  expect(computeCost(model, { read: 1 }, { provider })).toBe(cost);
});

test.each<[string, Partial<BilledTokens>, Partial<BilledCall>, number | null]>([
  ['full', { read: 100, cached: 40, cacheWritten: 10, written: 2 }, {}, 50 * 10 + 40 + 10 * 12 + 2 * 50],
  ['mini', { read: 100, cached: 40, cacheWritten: 10 }, {}, 1_100],
  ['full', { read: 200_000 }, {}, 2_000_000],
  ['full', { read: 200_001, cached: 1, written: 1 }, {}, 4_000_000 + 2 + 75],
  // A total may cover several calls, so it does not show whether any call exceeded the threshold of 200,000 tokens.
  ['full', { read: 200_001 }, { isTotal: true }, null],
  ['full', { read: 100 }, { isTotal: true }, 1_000],
  ['full', { read: 100, written: 1 }, { serviceTier: 'flex' }, 525],
  ['full', { read: 100 }, { serviceTier: 'default' }, 1_000],
  ['full', { read: 100 }, { serviceTier: 'priority' }, null],
  ['ranges', { read: 32_000 }, {}, 32_000],
  ['ranges', { read: 40_000 }, {}, 120_000],
  ['embed', { read: 100 }, {}, 200],
  ['embed', { read: 100, written: 1 }, {}, null],
])('%s with %j and %j costs %s', (model, tokens, overrides, cost) => {
  expect(computeCost(model, tokens, overrides)).toBe(cost);
});

test('the price list omits unknown and ambiguous models', async () => {
  expect(await prices.getPrices(['full', 'ruby-1', 'large', 'full'])).toEqual({
    prices: [{ model: 'full', read: 10, cached: 1, written: 50 }],
  });
});

test.each([
  ['{', 'JSON syntax error at line 1'],
  ['[]', 'expected a JSON object'],
  ['{"opal-4":{"input_cost_per_token":-1}}', 'no prices found'],
])('rejects the file %s, and keeps the previous prices', (text, reason) => {
  expect(() => prices.load(text)).toThrow(reason);
  expect(computeCost('mini', { read: 1 })).toBe(11);
});
