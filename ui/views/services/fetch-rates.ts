/** Fetches call rates at a resolution that suits the time for which there is data. */
import type { QueryParameters } from '../../api.ts';
import { getLongJson, type QueryControl } from '../../long-query.ts';
import { toNs } from '../../format.ts';
import { type CallRates, findFirstActiveStep } from './rates.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { addExpiredTime } from '../../shared/expired-time.ts';

/**
 * Fetches call rates. If the first half of the period is empty, as on a new cluster, fetches the non-empty part again
 * with finer steps. The result includes the parameters of the request that produced it.
 */
export async function fetchRates(
  path: string,
  parameters: QueryParameters,
  control: QueryControl,
  onPartial?: (rates: CallRates) => void,
): Promise<CallRates & { readonly parameters: QueryParameters }> {
  const rates = await addExpiredTime(
    await getLongJson<CallRates>(path, parameters, control, onPartial),
    parameters,
    control.signal,
  );
  const { fromMs, stepMs, series } = rates;
  const firstStep = findFirstActiveStep(rates);
  const stepCount = series[0]?.calls.length ?? 0;
  // Expired time is not empty, and stays in the chart, which hatches it.
  const isHatched = (rates.expiredToMs ?? 0) > fromMs;
  if (isHatched || firstStep === null || firstStep < stepCount / 2 || stepMs === minuteMs)
    return { ...rates, parameters };
  const narrowed = { ...parameters, from: toNs(fromMs + firstStep * stepMs) };
  return {
    ...(await getLongJson<CallRates>(path, narrowed, control)),
    parameters: narrowed,
    ...(rates.hasExpired === true && { hasExpired: true }),
  };
}

/** Takes the service as a parameter, because not every name can be a path segment. */
export const serviceRatesPath = '/api/v1/services/red';
