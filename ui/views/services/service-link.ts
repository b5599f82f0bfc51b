import { formatUrl } from '../../router.ts';
import { getPeriodParameters } from '../../shared/period.ts';

/** Returns a link to the service list for the current period. */
export const buildServicesLink = (): string => formatUrl({ path: '/ui/services', parameters: getPeriodParameters() });

/** Returns a link to a service's page for the current period. */
export const buildServiceLink = (name: string): string =>
  formatUrl({ path: `/ui/services/${encodeURIComponent(name)}`, parameters: getPeriodParameters() });
