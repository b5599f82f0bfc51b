/** Links between the pages about services. Each link keeps the current period. */
import { formatUrl } from '../../router.ts';
import { quoteQueryString } from '../../search-box/query-syntax.ts';
import { buildTracesLink, getPeriodParameters } from '../../shared/period.ts';

const buildLink = (path: string, parameters: Readonly<Record<string, string>> = {}): string =>
  formatUrl({ path, parameters: { ...getPeriodParameters(), ...parameters } });

export const buildServicesLink = (): string => buildLink('/ui/services');

/** A name that is empty, `.` or `..` cannot be a path segment. Such a service has no page, so link to its traces. */
export const buildServiceLink = (name: string): string =>
  /^\.{0,2}$/.test(name)
    ? buildTracesLink(`service:${quoteQueryString(name)}`)
    : buildLink(`/ui/services/${encodeURIComponent(name)}`);

export const buildMapLink = (center: string): string => buildLink('/ui/map', { at: center });

/** A null `service` selects the exceptions of all services. */
export const buildExceptionsLink = (service: string | null): string =>
  buildLink('/ui/exceptions', service === null ? {} : { service });
