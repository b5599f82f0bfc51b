/** Only a map that is not exact offers the full scan. */
import { expect, test } from 'vitest';
import { isExactMap } from '../../../ui/views/map/service-map.ts';
import { parseTestMap } from './fixtures.ts';

const map = parseTestMap('web>bank:16');

test.each([
  [{}, true],
  [{ sample: { spans: 9, of: 9 } }, true],
  [{ sample: { spans: 1, of: 9 } }, false],
  [{ more: true as const }, false],
  [{ summarisedFrom: 1 }, false],
  [{ edges: map.edges.map((edge) => ({ ...edge, about: true as const })) }, false],
])('takes a map with %j as exact: %s', (fields, isExact) => {
  expect(isExactMap({ ...map, ...fields })).toBe(isExact);
});
