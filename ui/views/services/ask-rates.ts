import { getJson, type QueryParameters } from '../../api.ts';
import { toNs } from '../../format.ts';
import { type CallRates, firstStep } from './rates.ts';
import { minuteMs } from '../../../src/common/units.ts';

/** Asks for rates. If they begin late, it asks once more, for shorter steps: a new cluster has no week behind it. */
export async function askRates(path: string, asked: QueryParameters, stop: AbortSignal): Promise<CallRates> {
  const rates = await getJson<CallRates>(path, asked, stop);
  const { fromMs, stepMs, series } = rates;
  const first = firstStep(rates);
  const steps = series[0]?.calls.length ?? 0;
  if (first === null || first < steps / 2 || stepMs === minuteMs) return rates;
  return getJson<CallRates>(path, { ...asked, from: toNs(fromMs + first * stepMs) }, stop);
}
