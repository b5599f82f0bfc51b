import { formatUrl } from '../../router.ts';
import { getPeriodParameters } from '../../shared/period.ts';

/** To the list of services, for the same time. */
export const allServices = (): string => formatUrl({ path: '/ui/services', parameters: getPeriodParameters() });

/** To the page of a service, for the same time. */
export const serviceLink = (name: string): string =>
  formatUrl({ path: `/ui/services/${encodeURIComponent(name)}`, parameters: getPeriodParameters() });
