/** Tests how the comparison view finds the attributes that distinguish a slow trace from another trace. */
import { expect, test } from 'vitest';
import { decodeSpanDetails } from '../../../ui/trace/span-details.ts';
import { parseAttributeCondition, diffAttributes, findReasons } from '../../../ui/views/compare/reasons.ts';
import { createColumns } from '../trace/fixtures.ts';

/**
 * `inside` and `outside` count the slow and the other traces that match the condition. `also` lists conditions that
 * match the same traces.
 */
const createDifference = (condition: string | null, inside = 29, outside = 2, also: string[] = []) => ({
  ...{ condition, inside, outside, also },
  ...{ only: `only ${condition}`, without: null },
});

test('reports only conditions that the slow trace has, the other lacks, and slow traces have more often', async () => {
  const differences = [
    createDifference('service:loans >200ms'),
    createDifference('region=eu'),
    createDifference('pool=7', 29, 2, ['tenant.id="delta savings"']),
    createDifference('cache=hit', 1, 60),
    createDifference(null),
  ];
  const findInSlow = async (text: string) => new Set(text === 'pool=7' ? [] : ['loans']);
  const findInOther = async (text: string) => new Set(text === 'region=eu' ? ['loans'] : []);
  expect(await findReasons({ inside: 49, outside: 60, differences }, findInSlow, findInOther)).toEqual([
    {
      condition: 'tenant.id="delta savings"',
      query: 'only pool=7',
      groupCount: 29,
      baselineCount: 2,
      service: 'loans',
    },
  ]);
});

test.each([
  ['tenant.id=kestrel', 'tenant.id=kestrel'],
  ['"status"="4711"', 'status=4711'],
  [String.raw`a="say \"no\"\n=x"`, 'a=say "no"\n=x'],
  ['url.full=https://x/?a=b', 'url.full=https://x/?a=b'],
  ['"my key"=5', 'my key=5'],
  ['service:loans operation:"a=b"', null],
  ['retries>=2', null],
  ['error', null],
])('extracts the attribute, if any, from %s', (condition, attribute) => {
  expect(parseAttributeCondition(condition)).toBe(attribute);
});

test('lists differing attributes, including those that one trace lacks', () => {
  const span = { id: 1, from: 0, to: 1 };
  const [a, b] = [
    { tenant: 'kestrel', size: 3, same: 1 },
    { tenant: 'wren', same: 1 },
  ].map((attributes) => decodeSpanDetails(createColumns([{ ...span, attributes }]), 0));
  expect(a !== undefined && b !== undefined && diffAttributes(a, b)).toEqual([
    { key: 'size', a: '3', b: null },
    { key: 'tenant', a: 'kestrel', b: 'wren' },
  ]);
});
