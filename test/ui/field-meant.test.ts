/** Who writes `version=7.33.0` and finds nothing gets the query for the release. */
import { expect, test } from 'vitest';
import { fieldMeant, keyMeant } from '../../ui/views/traces/key-meant.ts';

test.each([
  ['version=7.33.0 error', 'version:7.33.0 error'],
  ['{service:loans -to="a b"} last:1h', '{service:loans -to:"a b"} last:1h'],
  ['service.version=7.33.0', null],
  ['to:ledger.svc version:7', null],
  ['goto=1 to!=x', null],
])('%s', (query, meant) => expect(fieldMeant(query)).toBe(meant));

const stored = ['http.response.status_code', 'tenant.id', 'db.statement'];
test.each([
  ['service:web http.status_code=500 last:1h', 'service:web http.response.status_code=500 last:1h'],
  ['{-http.status_code>=500}', '{-http.response.status_code>=500}'],
  // The other way round: the services are older than the person.
  ['db.query.text=*x*', 'db.statement=*x*'],
  ['tennant.id=acme', 'tenant.id=acme'],
  ['tenant.id=acme trace>2s', null],
  ['order.id=7', null],
])('%s finds nothing: is %s meant?', (query, meant) => expect(keyMeant(query, stored)?.query ?? null).toBe(meant));
