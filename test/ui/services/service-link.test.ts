/** Tests that the link to a service leads to that service, whatever its name. */
import { expect, test } from 'vitest';
import { matchPath } from '../../../ui/match-path.ts';
import { parseLocation } from '../../../ui/router.ts';
import { buildServiceLink } from '../../../ui/views/services/service-link.ts';

test.each(['cart', 'a/../b', '...', '?#%'])('links to the page of the service %j', (name) => {
  expect(matchPath('/ui/services/:name', parseLocation(buildServiceLink(name)).path)).toEqual({ name });
});

test.each(['', '.', '..', 'x'.repeat(2_000)])(
  'uses the query string for a name that cannot be a path segment (%#)',
  (name) => {
    expect(parseLocation(buildServiceLink(name))).toEqual({ path: '/ui/service', parameters: { name } });
  },
);
