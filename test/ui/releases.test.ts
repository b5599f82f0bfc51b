/** The chart shows releases only if the query is restricted to a single service. */
import { expect, test } from 'vitest';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { extractSingleService } from '../../ui/views/traces/query-service.ts';

test.each([
  ['service:checkout error >200ms last:1h', 'checkout'],
  ['service=checkout', 'checkout'],
  ['{service:cart error} {user.id=4711}', 'cart'],
  ['{service:cart} !{service:payment}', 'cart'],
  ['service:cart service:cart', 'cart'],
  [String.raw`service:"my \"old\" shop" root`, 'my "old" shop'],
  ["service:'a or b' error", 'a or b'],
  // The form of query that the service page links to.
  ['service:cart (kind:server or kind:consumer or root) error', 'cart'],
  ['', null],
  ['error last:1h', null],
  ['-service:cart', null],
  ['error -(service:cart or root)', null],
  ['service:cart or service:checkout', null],
  ['(service:cart or root) error', null],
  ['service:cart OR error', null],
  ['(service:cart)or(error)', null],
  ['{service:cart} {service:checkout}', null],
  ['service:cart*', null],
  ['service:/^cart/', null],
  ['user="service:cart"', null],
])('resolves %j to the service %j', (query, service) => {
  expect(() => parseQuery(query)).not.toThrow();
  expect(extractSingleService(query)).toBe(service);
});
