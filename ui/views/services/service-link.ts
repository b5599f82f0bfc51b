import { formatUrl } from '../../router.ts';
import { quoteQueryString } from '../../search-box/query-syntax.ts';
import { buildTracesLink, getPeriodParameters } from '../../shared/period.ts';

/** Returns a link to the service list for the current period. */
export const buildServicesLink = (): string => formatUrl({ path: '/ui/services', parameters: getPeriodParameters() });

/**
 * Returns a link to a service's page for the current period. A name that is empty, `.` or `..` cannot be a segment of a
 * URL's path, so such a service has no page, and the link leads to its traces.
 */
export const buildServiceLink = (name: string): string =>
  /^\.{0,2}$/.test(name)
    ? buildTracesLink(`service:${quoteQueryString(name)}`)
    : formatUrl({ path: `/ui/services/${encodeURIComponent(name)}`, parameters: getPeriodParameters() });
