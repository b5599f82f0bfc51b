/** Tests that the link to a service leads to that service, whatever its name. */
import { expect, test } from 'vitest';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { matchPath } from '../../../ui/match-path.ts';
import { parseLocation } from '../../../ui/router.ts';
import { buildServiceLink } from '../../../ui/views/services/service-link.ts';

test.each(['cart', 'a/../b', '...', '?#%'])('links to the page of the service %j', (name) => {
  expect(matchPath('/ui/services/:name', parseLocation(buildServiceLink(name)).path)).toEqual({ name });
});

test.each(['', '.', '..'])('links to the traces of the service %j, whose name cannot be a path segment', (name) => {
  const { path, parameters } = parseLocation(buildServiceLink(name));
  expect(path).toBe('/ui/');
  expect(parseQuery(parameters['q'] ?? '').traces).toMatchObject({ spans: { kind: 'service', test: { text: name } } });
});
