/** Finds the time that the log lacks, which the overview pages hatch. */
import type { AggregateResponse } from '../../src/common/aggregate-response.ts';
import { getJson, logOnly, type QueryParameters } from '../api.ts';
import type { MarkedBody } from '../long-query.ts';

/** Returns the time before which spans have expired from the log, or 0 if none of the range has. */
export const getExpiredToMs = ({ notSearched }: Pick<AggregateResponse, 'notSearched'>): number =>
  Math.max(0, ...notSearched.filter(({ reason }) => reason === 'expired').map(({ toMs }) => toMs));

/** Adds `expiredToMs` to a response that has a gap. `parameters` are those of its request. */
export async function addExpiredTime<Body extends MarkedBody<object>>(
  body: Body,
  { from, to }: QueryParameters,
  signal: AbortSignal,
): Promise<Body> {
  if (body.hasExpired !== true) return body;
  // Only an aggregation reports that time. This one matches no span, so it reads none.
  const parameters = { q: 'service:quorate.no-such-service', from, to, ...logOnly };
  // The page still has its note on expiry if this fails.
  const response = await getJson<AggregateResponse>('/api/v1/aggregate', parameters, signal).catch(() => null);
  return response === null ? body : { ...body, expiredToMs: getExpiredToMs(response) };
}

/** Returns the style that hatches the sparklines inside an element up to `expiredToMs`. */
export const getHatchStyle = (
  { fromMs, stepMs, expiredToMs = 0 }: MarkedBody<{ readonly fromMs: number; readonly stepMs: number }>,
  stepCount: number,
): Record<string, string> =>
  expiredToMs > fromMs ? { '--hatched': `${(100 * (expiredToMs - fromMs)) / (stepCount * stepMs)}%` } : {};
