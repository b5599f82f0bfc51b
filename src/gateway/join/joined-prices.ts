/** Prices of AI models, from the `--prices` of several cells. */
import type { PriceList } from '../../api/prices/prices.ts';
import type { PricesAnswer } from '../../common/http-answers.ts';
import { AskedCells, type AskOptions } from './asked-cells.ts';

export const joinedPrices = (options: AskOptions): PriceList => ({
  // Each cell says what its calls cost.
  costOf: () => null,
  pricesOf: (models) =>
    AskedCells.during(options, null, async (cells) => {
      const answers = await cells.json<PricesAnswer>('/api/v1/prices', { model: models });
      const byModel = new Map(answers.flatMap(({ prices }) => prices).map((price) => [price.model, price]));
      return { prices: [...byModel.values()] };
    }),
});
