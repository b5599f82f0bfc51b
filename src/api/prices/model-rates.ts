/** The rates of one model in a LiteLLM price file, and the cost of a call at these rates. */
import type { Price } from '../../common/api-types.ts';
import type { WarnAtPath } from '../../config/json-file.ts';
import type { BilledCall } from '../../otlp/agents/model-calls.ts';
import { isObject } from '../json/json-fields.ts';

export interface ModelRates {
  /** US dollars per token, by the field's name in the file. */
  readonly fields: Readonly<Record<string, number>>;
  /** The input sizes above which other rates apply, in thousands of tokens, descending. */
  readonly thresholdsKTokens: readonly number[];
}

const rateFields = {
  input: 'input_cost_per_token',
  output: 'output_cost_per_token',
  cacheRead: 'cache_read_input_token_cost',
  cacheWrite: 'cache_creation_input_token_cost',
} as const;
const fieldPattern = new RegExp(
  `^(?:${Object.values(rateFields).join('|')})(?:_above_([\\d.]+)k_tokens)?(?:_[a-z]+)?$`,
);
const standardServiceTiers = new Set(['auto', 'default', 'standard', 'standard_only', 'on_demand']);

const isRate = (rate: unknown): rate is number => typeof rate === 'number' && Number.isFinite(rate) && rate >= 0;

/** Returns null if the entry has no price for input tokens. */
export function parseRates(entry: unknown): ModelRates | null {
  if (!isObject(entry)) return null;
  const entries = [...flattenTieredPricing(entry['tiered_pricing']), ...Object.entries(entry)];
  const fields = Object.fromEntries(
    entries.flatMap(([name, rate]) => (fieldPattern.test(name) && isRate(rate) ? [[name, rate] as const] : [])),
  );
  if (fields[rateFields.input] === undefined) return null;
  const thresholds = new Set(Object.keys(fields).flatMap((name) => fieldPattern.exec(name)?.[1] ?? []));
  return { fields, thresholdsKTokens: Array.from(thresholds, Number).toSorted((a, b) => b - a) };
}

/** Reports what `parseRates` ignores in the entry of `model`. */
export function diagnoseRates(model: string, entry: unknown, warn: WarnAtPath): void {
  if (!isObject(entry)) return warn(model, 'is ignored, because it is not an object');
  // LiteLLM's own entries also price images, audio and other units, which is no mistake.
  const isHandwritten = entry['litellm_provider'] === undefined;
  for (const [name, rate] of [...flattenTieredPricing(entry['tiered_pricing']), ...Object.entries(entry)]) {
    const path = `${model}.${name}`;
    if (fieldPattern.test(name)) {
      if ((rate !== null || isHandwritten) && !isRate(rate))
        warn(path, 'is ignored: use a non-negative number without quotes');
    } else if (isHandwritten && /cost|price|per.?token/i.test(name))
      warn(path, `is ignored: the supported rates are ${Object.values(rateFields).join(', ')}`);
  }
  if (isHandwritten && parseRates(entry) === null)
    warn(model, `is ignored, because it has no valid ${rateFields.input}`);
  if (isHandwritten && /[*,;|]/.test(model))
    warn(model, 'looks like a list or a pattern: give each model its own entry');
}

/** Rewrites a list of input ranges as fields with `_above_Nk_tokens`. */
function flattenTieredPricing(tiers: unknown): readonly (readonly [string, unknown])[] {
  return (Array.isArray(tiers) ? tiers.filter(isObject) : []).flatMap(({ range, ...rates }) => {
    const minTokens = Array.isArray(range) ? Number(range[0]) : 0;
    return Object.entries(rates).map(
      ([name, rate]) => [minTokens > 0 ? `${name}_above_${minTokens / 1_000}k_tokens` : name, rate] as const,
    );
  });
}

/** Returns the base rates. `read` is for input tokens, `cached` for cache reads, and `written` for output tokens. */
export function getStandardPrice({ fields }: ModelRates): Price {
  const inputRate = fields[rateFields.input] ?? 0;
  return {
    read: inputRate,
    cached: fields[rateFields.cacheRead] ?? inputRate,
    written: fields[rateFields.output] ?? 0,
  };
}

/** Returns US dollars, or null if the file lacks a rate that the call needs. */
export function computeCost(
  { fields, thresholdsKTokens: thresholds }: ModelRates,
  { tokens, serviceTier, isTotal }: BilledCall,
): number | null {
  const { read: inputTokens, cached: cacheReadTokens, cacheWritten: cacheWriteTokens, written: outputTokens } = tokens;
  // A long-context rate applies to the whole request, not only to the tokens above the threshold.
  const exceededThresholds = thresholds.filter((kTokens) => inputTokens > kTokens * 1_000);
  // If the counts are summed over several requests, there is no way to tell which of them had the long-context rate.
  if (isTotal && exceededThresholds.length > 0) return null;
  const tier = serviceTier?.toLowerCase() ?? 'standard';
  const tierSuffix = standardServiceTiers.has(tier) ? '' : tier === 'batch' ? '_batches' : `_${tier}`;
  const getRate = (name: string): number | undefined => {
    const longContextField = exceededThresholds
      .map((kTokens) => `${name}_above_${kTokens}k_tokens`)
      .find((field) => field in fields);
    return fields[(longContextField ?? name) + tierSuffix];
  };
  // A model without a cache rate bills these tokens as ordinary input.
  const getCacheRate = (name: string): number | undefined => getRate(name in fields ? name : rateFields.input);
  const charges = [
    [inputTokens - cacheReadTokens - cacheWriteTokens, getRate(rateFields.input)],
    [cacheReadTokens, getCacheRate(rateFields.cacheRead)],
    [cacheWriteTokens, getCacheRate(rateFields.cacheWrite)],
    [outputTokens, getRate(rateFields.output)],
  ] as const;
  if (charges.some(([count, rate]) => count > 0 && rate === undefined)) return null;
  return charges.reduce((sum, [count, rate = 0]) => sum + Math.max(0, count) * rate, 0);
}
