/** Tests the suggestions for a query that finds nothing, such as `version:7.33.0` for `version=7.33.0`. */
import { expect, test } from 'vitest';
import { correctFieldOperator, correctAttributeKey } from '../../ui/views/traces/key-correction.ts';

test.each([
  ['version=7.33.0 error', 'version:7.33.0 error'],
  ['{service:loans -to="a b"} last:1h', '{service:loans -to:"a b"} last:1h'],
  ['service.version=7.33.0', null],
  ['to:ledger.svc version:7', null],
  ['goto=1 to!=x', null],
])('suggests a built-in field, if any, for %s', (query, expected) =>
  expect(correctFieldOperator(query)).toBe(expected),
);

const storedKeys = ['http.response.status_code', 'tenant.id', 'db.statement'];
test.each([
  ['service:web http.status_code=500 last:1h', 'service:web http.response.status_code=500 last:1h'],
  ['{-http.status_code>=500}', '{-http.response.status_code>=500}'],
  // The reverse case: the query uses a newer semantic convention than the services do.
  ['db.query.text=*x*', 'db.statement=*x*'],
  ['tennant.id=acme', 'tenant.id=acme'],
  ['tenant.id=acme trace>2s', null],
  ['order.id=7', null],
])('corrects the attribute key in %s to %s', (query, expected) =>
  expect(correctAttributeKey(query, storedKeys)?.query ?? null).toBe(expected),
);
