import { formatUrl } from '../../router.ts';
import { getPeriodParameters } from '../../shared/period.ts';

/** Returns a link to the exceptions of a service, or of all services, in the current period. */
export const buildExceptionsLink = (service: string | null): string =>
  formatUrl({
    path: '/ui/exceptions',
    parameters: { ...getPeriodParameters(), ...(service === null ? {} : { service }) },
  });
