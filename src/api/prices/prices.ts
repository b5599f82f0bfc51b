/**
 * `--prices`: token prices, in the format of LiteLLM's model_prices_and_context_window.json. The cost of a model
 * without a price is unknown, never 0.
 */
import { isDeepStrictEqual } from 'node:util';
import { parseJsonFile, type WarnAtPath } from '../../config/json-file.ts';
import type { Warn } from '../../config/settings.ts';
import type { PricesResponse } from '../../common/api-types.ts';
import type { BilledCall } from '../../otlp/agents/model-calls.ts';
import type { ReadAccess } from '../../otlp/services.ts';
import { isObject } from '../json/json-fields.ts';
import { WatchedFile, type WatchedFileOptions } from '../watched-file.ts';
import { computeCost, diagnoseRates, getStandardPrice, type ModelRates, parseRates } from './model-rates.ts';
import { PriceIndex } from './price-lookup.ts';

interface PriceOptions {
  /** If set, the result includes all rates that apply to calls to this provider. Empty for calls that name none. */
  readonly provider?: string | undefined;
  /** Required on a gateway. */
  readonly principal?: ReadAccess;
}

export interface PriceList {
  /** Returns US dollars, or null if the price is unknown. */
  readonly computeCost: (call: BilledCall) => number | null;
  /** Returns the prices of the given models, omitting those that have none. */
  readonly getPrices: (models: readonly string[], options?: PriceOptions) => Promise<PricesResponse>;
}

export const noPrices: PriceList = { computeCost: () => null, getPrices: async () => ({ prices: [] }) };

const maxCachedModels = 1_000;
const maxModelKeyLength = 512;

export class FilePriceList implements PriceList {
  #index = new PriceIndex<ModelRates>([], isDeepStrictEqual);
  /** Caches lookups, because a usage query resolves the same few model names for every call. */
  readonly #cache = new Map<string, ModelRates | null>();

  /** Rejects with a one-line error if the file is invalid. */
  static async open(
    path: string,
    options: Pick<WatchedFileOptions, 'clock' | 'logger' | 'metrics'>,
  ): Promise<{ readonly prices: FilePriceList; readonly file: WatchedFile }> {
    const prices = new FilePriceList();
    return {
      prices,
      file: await WatchedFile.open(path, {
        ...options,
        flag: 'prices',
        load: (content, warn) => prices.load(content, warn),
      }),
    };
  }

  /** Applies a new version of the file. Throws and changes nothing if it is invalid. */
  load(content: string, warn?: Warn): void {
    const entries = Object.entries(parseJsonFile(content, checkEntries, { warn })).flatMap(
      ([key, entry]: [string, { readonly litellm_provider?: unknown }]) => {
        const price = parseRates(entry);
        if (price === null) return [];
        return { key, price, provider: typeof entry.litellm_provider === 'string' ? entry.litellm_provider : null };
      },
    );
    if (entries.length === 0)
      throw new Error('no prices found: each model needs input_cost_per_token and output_cost_per_token');
    this.#index = new PriceIndex(entries, isDeepStrictEqual);
    this.#cache.clear();
  }

  computeCost(call: BilledCall): number | null {
    const rates = call.model === null ? null : this.#findRates(call.model, call.provider);
    return rates && computeCost(rates, call);
  }

  async getPrices(models: readonly string[], { provider }: PriceOptions = {}): Promise<PricesResponse> {
    const prices = [...new Set(models)].flatMap((model) => {
      const rates = this.#findRates(model, provider || null);
      return rates === null
        ? []
        : [{ model, ...getStandardPrice(rates), ...(provider !== undefined && { rates: rates.fields }) }];
    });
    return { prices };
  }

  #findRates(model: string, provider: string | null): ModelRates | null {
    const key = `${provider ?? ''}\n${model}`;
    if (key.length > maxModelKeyLength) return null;
    if (this.#cache.size >= maxCachedModels) this.#cache.clear();
    if (!this.#cache.has(key)) this.#cache.set(key, this.#index.find(model, provider));
    return this.#cache.get(key) ?? null;
  }
}

function checkEntries(value: unknown, warn: WarnAtPath): object {
  if (!isObject(value)) throw new Error('expected a JSON object keyed by model name');
  for (const [model, entry] of Object.entries(value)) diagnoseRates(model, entry, warn);
  return value;
}
