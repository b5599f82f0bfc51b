/** Selection of the resource attributes that distinguish the instances of a service. */
import { expect, test } from 'vitest';
import { ResourceKeySelector } from '../../../src/service/changes/resource-keys.ts';
import type { WatchedResource } from '../../../src/service/changes/watched-span.ts';

/** A map that counts its lookups. */
class CountingMap extends Map<string, string> {
  static lookups = 0;
  override get(key: string): string | undefined {
    CountingMap.lookups += 1;
    return super.get(key);
  }
}

const createPod = (number: number, version: string): WatchedResource => ({
  service: 'shop',
  attributes: new CountingMap([
    ['k8s.pod.name', `shop-${number}`],
    ['service.version', version],
  ]),
});

test('needs few lookups per span for a service with more pods than are tracked', () => {
  const keys = new ResourceKeySelector();
  const pods = Array.from({ length: 400 }, (_, number) => createPod(number, `v${number % 2}`));
  for (const pod of pods) keys.getAttributes(pod, 1);
  CountingMap.lookups = 0;
  const selected = Array.from({ length: 1_200 }, (_, span) =>
    keys.getAttributes(pods[span % pods.length] as WatchedResource, 1),
  );
  expect(selected.filter((values) => values.some(({ key }) => key === 'service.version'))).toHaveLength(1_200);
  expect(CountingMap.lookups).toBeLessThan(1_200 * 4);
});

test('distinguishes a new version of a service with too many pods after a minute', () => {
  const keys = new ResourceKeySelector();
  for (let number = 0; number < 400; number += 1) keys.getAttributes(createPod(number, 'v1'), 1);
  const pod = createPod(400, 'v2');
  keys.getAttributes(pod, 1);
  keys.getAttributes(createPod(401, 'v2'), 2);
  expect(keys.getAttributes(pod, 2).map(({ id }) => id)).toEqual(['service.version=v2']);
});
