import { formatUrl } from '../../router.ts';
import { periodParameters } from '../../parts/period.ts';

/** To the list of services, for the same time. */
export const allServices = (): string => formatUrl({ path: '/ui/services', parameters: periodParameters() });

/** To the page of a service, for the same time. */
export const serviceLink = (name: string): string =>
  formatUrl({ path: `/ui/services/${encodeURIComponent(name)}`, parameters: periodParameters() });
