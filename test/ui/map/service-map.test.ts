/** A busy node may need several requests to build the complete service map. */
import { expect, test } from 'vitest';
import { fetchUntilComplete, type ServiceMap } from '../../../ui/views/map/service-map.ts';

const complete: ServiceMap = { nodes: [], edges: [] };
const partial: ServiceMap = { ...complete, more: true };

async function fetchWithResponses(
  ...responses: readonly ServiceMap[]
): Promise<readonly [partialCount: number, last: ServiceMap]> {
  const remaining = [...responses];
  const partialMaps: ServiceMap[] = [];
  const last = await fetchUntilComplete(
    async () => remaining.shift() ?? partial,
    (map) => void partialMaps.push(map),
  );
  return [partialMaps.length, last];
}

test('repeats the request until the map is complete, up to a limit', async () => {
  expect(await fetchWithResponses(complete)).toEqual([0, complete]);
  expect(await fetchWithResponses(partial, partial, complete)).toEqual([2, complete]);
  expect(await fetchWithResponses()).toEqual([3, partial]);
});
