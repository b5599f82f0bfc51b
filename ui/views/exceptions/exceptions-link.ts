import { formatUrl } from '../../router.ts';
import { getPeriodParameters } from '../../shared/period.ts';

/** To the exceptions of a service, or of all, for the same time. */
export const exceptionsLink = (service: string | null): string =>
  formatUrl({
    path: '/ui/exceptions',
    parameters: { ...getPeriodParameters(), ...(service === null ? {} : { service }) },
  });
