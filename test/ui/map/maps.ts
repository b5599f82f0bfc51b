/** Maps for tests. */
import type { MapEdge, MapNode } from '../../../src/common/http-answers.ts';
import type { ServiceMap } from '../../../ui/views/map/service-map.ts';

/** `a>b:30/2`: a calls b 30 times, and two of these calls fail. */
export function mapOf(text: string): ServiceMap {
  const edges = text.split(' ').map((word): MapEdge => {
    const [, from = '', to = '', calls = '1', errors = '0'] = /^(.+)>(.+?)(?::(\d+)(?:\/(\d+))?)?$/.exec(word) ?? [];
    return {
      from,
      to,
      calls: Number(calls),
      errors: Number(errors),
      durations: [],
      fineDurations: { longestNs: 0, buckets: [], counts: [] },
    };
  });
  const names = new Set(edges.flatMap(({ from, to }) => [from, to]));
  const nodes = [...names].map((name): MapNode => ({ name, kind: 'service' }));
  return { nodes, edges };
}

/** Gateways, three layers of services, and databases: about as many services as wanted. Each calls up to three others. */
export function largeMap(services: number): ServiceMap {
  const layers = [0.05, 0.25, 0.4, 0.3].map((share, layer) =>
    Array.from({ length: Math.ceil(share * services) }, (_, index) => `service-${layer}-${index}`),
  );
  const calls = layers.flatMap((layer, at) =>
    layer.flatMap((name, index) => {
      const below = layers.slice(at + 1).flat();
      const called = [index, 3 * index + 1, 7 * index + 2].flatMap((other) => below[other % below.length] ?? []);
      const callers = layers[at - 1] ?? [];
      return [
        ...[...new Set(called)].map((other) => `${name}>${other}:${100 * (index + 1)}`),
        ...callers
          .slice(index % callers.length)
          .slice(0, 1)
          .map((caller) => `${caller}>${name}`),
        ...(index % 3 === 0 ? [`${name}>db-of-${name}`] : []),
      ];
    }),
  );
  return mapOf([...new Set(calls)].join(' '));
}
