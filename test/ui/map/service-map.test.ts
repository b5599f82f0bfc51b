/** The quick map is shown first, and is replaced unless it is exact. */
import { afterEach, expect, test, vi } from 'vitest';
import { fetchServiceMap } from '../../../ui/views/map/service-map.ts';

afterEach(() => vi.unstubAllGlobals());

test.each([
  [{}, true],
  [{ sample: { spans: 9, of: 9 } }, true],
  [{ sample: { spans: 1, of: 9 } }, false],
  [{ more: true }, false],
  [{ summarisedFrom: 1 }, false],
  [{ edges: [{ about: true }] }, false],
])('takes a quick map with %j as the result: %s', async (fields, isExact) => {
  const quick = { nodes: [], edges: [], ...fields };
  const exact = { nodes: [{ name: 'cart' }], edges: [] };
  vi.stubGlobal('fetch', async (path: string) => Response.json(path.includes('timeout=max') ? exact : quick));
  const shown: object[] = [];
  shown.push(await fetchServiceMap({}, new AbortController(), (map) => shown.push(map)));
  expect(shown).toEqual(isExact ? [quick] : [quick, exact]);
});
