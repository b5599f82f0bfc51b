/**
 * `--prices`: what tokens cost, in the form of LiteLLM's model_prices_and_context_window.json. A model without a price has none,
 * and never costs 0.
 */
import { isDeepStrictEqual } from 'node:util';
import { parseJsonFile } from '../../config/json-file.ts';
import type { PricesResponse } from '../../common/api-types.ts';
import type { BilledCall } from '../../otlp/agents/model-calls.ts';
import { WatchedFile, type WatchedFileOptions } from '../watched-file.ts';
import { computeCost, getStandardPrice, type ModelRates, parseRates } from './model-rates.ts';
import { PriceIndex } from './price-lookup.ts';

/** Where routes get prices from. */
export interface PriceList {
  /** Returns US dollars, or null if the price is unknown. */
  readonly costOf: (call: BilledCall) => number | null;
  /** Of those of these models that have one. */
  readonly pricesOf: (models: readonly string[]) => Promise<PricesResponse>;
}

export const noPrices: PriceList = { costOf: () => null, pricesOf: async () => ({ prices: [] }) };

const resolvedMax = 1_000;
const modelCharactersMax = 512;

export class Prices implements PriceList {
  #index = new PriceIndex<ModelRates>([], isDeepStrictEqual);
  /** A usage query resolves the same few names for every call. */
  readonly #resolved = new Map<string, ModelRates | null>();

  /** Rejects with one sentence if the file is wrong. */
  static async open(
    path: string,
    options: Pick<WatchedFileOptions, 'clock' | 'logger' | 'meters'>,
  ): Promise<{ readonly prices: Prices; readonly file: WatchedFile }> {
    const prices = new Prices();
    return {
      prices,
      file: await WatchedFile.open(path, { ...options, flag: 'prices', load: (text) => prices.use(text) }),
    };
  }

  /** Throws an error with the end of a sentence, and then has changed nothing. */
  use(text: string): void {
    const entries = Object.entries(parseJsonFile(text, requireObject)).flatMap(
      ([key, entry]: [string, { readonly litellm_provider?: unknown }]) => {
        const price = parseRates(entry);
        if (price === null) return [];
        return { key, price, provider: typeof entry.litellm_provider === 'string' ? entry.litellm_provider : null };
      },
    );
    if (entries.length === 0)
      throw new Error('it has no price: each model needs input_cost_per_token and output_cost_per_token');
    this.#index = new PriceIndex(entries, isDeepStrictEqual);
    this.#resolved.clear();
  }

  costOf(call: BilledCall): number | null {
    const rates = call.model === null ? null : this.#resolve(call.model, call.provider);
    return rates && computeCost(rates, call);
  }

  async pricesOf(models: readonly string[]): Promise<PricesResponse> {
    const prices = [...new Set(models)].flatMap((model) => {
      const rates = this.#resolve(model, null);
      return rates === null ? [] : [{ model, ...getStandardPrice(rates) }];
    });
    return { prices };
  }

  #resolve(model: string, provider: string | null): ModelRates | null {
    const key = `${provider ?? ''}\n${model}`;
    if (key.length > modelCharactersMax) return null;
    if (this.#resolved.size >= resolvedMax) this.#resolved.clear();
    if (!this.#resolved.has(key)) this.#resolved.set(key, this.#index.find(model, provider));
    return this.#resolved.get(key) ?? null;
  }
}

function requireObject(value: unknown): object {
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value;
  throw new Error('it must be a JSON object with the names of models');
}
