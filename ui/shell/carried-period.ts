/** Carries the time range from one page to the next, also across pages that have none, such as that of a trace. */
import { formatUrl, type UiLocation } from '../router.ts';
import type { UiRoute } from '../routes.ts';
import { getPeriod, pickPeriodParameters } from '../shared/period.ts';
import { toPeriodParameters } from '../views/explore/explore-link.ts';

/** In the form of the statistics views. */
let carried: Readonly<Record<string, string>> = {};

/** Call this whenever the location changes. */
export function rememberPeriod({ period }: Pick<UiRoute, 'period'>, { parameters }: UiLocation): void {
  const { q = '', from = null, to = null } = parameters;
  if (period !== undefined)
    carried = period === 'search' ? toPeriodParameters(q, from, to) : pickPeriodParameters(parameters);
}

export function buildRouteLink({ path, period }: Pick<UiRoute, 'path' | 'period'>): string {
  if (period === undefined || Object.keys(carried).length === 0) return path;
  const location = { path, parameters: carried };
  if (period !== 'search') return formatUrl(location);
  const { last, getParameters } = getPeriod(location);
  return formatUrl({ path, parameters: last === null ? getParameters() : { q: `last:${last}` } });
}
