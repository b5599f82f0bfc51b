/** Which attributes tell the places of a service apart. */
import { expect, test } from 'vitest';
import { ResourceKeySelector } from '../../../src/service/changes/resource-keys.ts';
import type { WatchedResource } from '../../../src/service/changes/watched-span.ts';

/** Counts how often somebody looks. */
class CountedMap extends Map<string, string> {
  static looks = 0;
  override get(key: string): string | undefined {
    CountedMap.looks += 1;
    return super.get(key);
  }
}

const podOf = (number: number, version: string): WatchedResource => ({
  service: 'shop',
  attributes: new CountedMap([
    ['k8s.pod.name', `shop-${number}`],
    ['service.version', version],
  ]),
});

test('a service with more pods than are kept takes hardly more work for each span', () => {
  const keys = new ResourceKeySelector();
  const pods = Array.from({ length: 400 }, (_, number) => podOf(number, `v${number % 2}`));
  for (const pod of pods) keys.getAttributes(pod, 1);
  CountedMap.looks = 0;
  const found = Array.from({ length: 1_200 }, (_, span) =>
    keys.getAttributes(pods[span % pods.length] as WatchedResource, 1),
  );
  expect(found.filter((values) => values.some(({ key }) => key === 'service.version'))).toHaveLength(1_200);
  expect(CountedMap.looks).toBeLessThan(1_200 * 4);
});

test('a new version of such a service is told apart after a minute', () => {
  const keys = new ResourceKeySelector();
  for (let number = 0; number < 400; number += 1) keys.getAttributes(podOf(number, 'v1'), 1);
  const pod = podOf(400, 'v2');
  keys.getAttributes(pod, 1);
  keys.getAttributes(podOf(401, 'v2'), 2);
  expect(keys.getAttributes(pod, 2).map(({ id }) => id)).toEqual(['service.version=v2']);
});
