/** Service map fixtures. */
import type { MapEdge, MapNode } from '../../../src/common/api-types.ts';
import type { ServiceMap } from '../../../ui/views/map/service-map.ts';

/** Parses space-separated edges. `a>b:30/2` means that a calls b 30 times, and two of those calls fail. */
export function parseTestMap(text: string): ServiceMap {
  const edges = text.split(' ').map((edgeSpec): MapEdge => {
    const [, from = '', to = '', calls = '1', errors = '0'] =
      /^(.+)>(.+?)(?::(\d+)(?:\/(\d+))?)?$/.exec(edgeSpec) ?? [];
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
  return { nodes, edges, sample: { spans: 0, of: 0 }, firstMs: null };
}

/**
 * Creates a map of about `serviceCount` services in four layers, plus databases. Each service calls up to three others.
 */
export function createLargeMap(serviceCount: number): ServiceMap {
  const layers = [0.05, 0.25, 0.4, 0.3].map((fraction, layer) =>
    Array.from({ length: Math.ceil(fraction * serviceCount) }, (_, index) => `service-${layer}-${index}`),
  );
  const calls = layers.flatMap((layer, layerIndex) =>
    layer.flatMap((name, index) => {
      const downstreamServices = layers.slice(layerIndex + 1).flat();
      const callees = [index, 3 * index + 1, 7 * index + 2].flatMap(
        (target) => downstreamServices[target % downstreamServices.length] ?? [],
      );
      const callers = layers[layerIndex - 1] ?? [];
      return [
        ...[...new Set(callees)].map((target) => `${name}>${target}:${100 * (index + 1)}`),
        ...callers
          .slice(index % callers.length)
          .slice(0, 1)
          .map((caller) => `${caller}>${name}`),
        ...(index % 3 === 0 ? [`${name}>db-of-${name}`] : []),
      ];
    }),
  );
  return parseTestMap([...new Set(calls)].join(' '));
}
