/** Adding braces to a query must not change how the server groups its conditions. */
import { expect, test } from 'vitest';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { addBraces } from '../../ui/views/usage/query-groups.ts';
import { buildUsageQuery } from '../../ui/views/usage/usage-rows.ts';

test.each([
  'agent:x (tool:a or tool:b)',
  '( tool:a or tool:b ) -agent:x error',
  'agent:x ((tool:a)or(tool:b))',
  'agent:x -(error or root)',
  'conversation:c (text:") or (" or error)',
  'said:"a (b" (error or root)',
  'error (agent:a or agent:b)',
  'error -(agent:a or conversation:c)',
  '(agent:x error) root',
  'agent:/a b|c/ error',
  String.raw`agent:x operation:/\( or agent:y/`,
  'agent:x operation:run(a)',
  'trace>2s (error or root)',
  'agent:a or(error)',
  '(agent:a)or(error)',
])('keeps the meaning of %s', (q) => {
  expect(parseQuery(addBraces(q))).toEqual(parseQuery(q));
});

test("a row's link applies the agent of a filter with alternatives to the whole trace", () => {
  expect(buildUsageQuery({ kind: 'conversation', value: 'c', q: 'agent:x (service:a or service:b)' })).toBe(
    '{conversation:c} {model:* (service:a or service:b)} {agent:x}',
  );
});
