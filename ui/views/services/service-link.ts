/** Links between the pages about services. Each link keeps the current period. */
import { currentLocation, formatUrl } from '../../router.ts';
import { pickPeriodParameters } from '../../shared/period.ts';
import { canBePathSegment } from '../../match-path.ts';

const buildLink = (path: string, parameters: Readonly<Record<string, string>> = {}): string =>
  formatUrl({ path, parameters: { ...pickPeriodParameters(currentLocation.value.parameters), ...parameters } });

export const buildServicesLink = (): string => buildLink('/ui/services');

export const buildServiceLink = (name: string): string =>
  canBePathSegment(name) ? buildLink(`/ui/services/${encodeURIComponent(name)}`) : buildLink('/ui/service', { name });

export const buildMapLink = (center: string): string => buildLink('/ui/map', { at: center });

/** A null `service` selects the exceptions of all services. */
export const buildExceptionsLink = (service: string | null): string =>
  buildLink('/ui/exceptions', service === null ? {} : { service });
