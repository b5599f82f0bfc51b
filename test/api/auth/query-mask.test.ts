/** The audit log keeps the keys of a query, and none of the values that could identify a person. */
import { expect, test } from 'vitest';
import { maskQuery } from '../../../src/api/auth/query-mask.ts';

test.each([
  ['service:shop -user.email=ada@example.com last:1h', 'service:shop -user.email=*** last:1h'],
  ['(user.id=4711 OR user.id>=12) error', '(user.id=*** OR user.id>=***) error'],
  ['ada "Ada Lovelace" 4711', '*** *** ***'],
  ['text:"ada=1 x:2" name:"GET /users/4711"', 'text:*** name:***'],
  ['url=https://shop.example/?ada=1', 'url=***'],
  ['note=/ada lovelace=1/', 'note=***'],
  ['user=f(ada)b=1 a=1', 'user=*** a=***'],
  ["user=o'ada b=1", 'user=***'],
  ['user="ada b=1', 'user=***'],
  ['service=ada', 'service=***'],
  ['{ span.user.id = "ada" && .a =~ `ada b=1` }', '{ span.user.id = *** && .a =~ *** }'],
  ['{"user.id":"ada","ada@example.com":4711}', '{"user.id":***,******}'],
  ['user.id=ada and lovelace', 'user.id=*** and ***'],
])('masks %s as %s', (query, masked) => {
  expect(maskQuery(query)).toBe(masked);
});
