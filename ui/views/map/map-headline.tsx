/** The headline of the map: its size, and the edge that fails most. */
import type { MapEdge } from '../../../src/common/api-types.ts';
import { pluralize } from '../../format.ts';
import { formatPeriodSuffix } from '../../shared/period.ts';
import { findWorstEdge } from './edge-severity.ts';
import { formatFailures, formatPercent, isComplete } from '../services/rates.ts';
import { describeMapSample, isExactMap, isSampledMap, type ServiceMap, type TimedServiceMap } from './service-map.ts';
import { formatNodeName, NodeName } from './edge-description.tsx';
import type { Subgraph } from './subgraph.ts';

export function MapHeadline({ map, subgraph }: { readonly map: TimedServiceMap; readonly subgraph: Subgraph }) {
  const periodSuffix = formatPeriodSuffix(map.periodLabel);
  const { center } = subgraph;
  const atLeast = isComplete(map) ? '' : 'at least ';
  if (center === null) {
    const serviceCount = map.nodes.filter(({ kind }) => kind === 'service').length;
    if (map.nodes.length === 0)
      return (
        <>
          {isComplete(map) ? 'No services' : 'No spans counted'}
          {periodSuffix}
        </>
      );
    return (
      <>
        {atLeast && 'At least '}
        {pluralize(serviceCount, 'service')}
        {periodSuffix}
      </>
    );
  }
  const name = <bdi>{formatNodeName(center)}</bdi>;
  if (subgraph.nodes.length === 0)
    return (
      <>
        {name} {isComplete(map) ? 'was not seen' : 'has no counted spans'}
        {periodSuffix}
      </>
    );
  const callerCount = map.edges.filter(({ to }) => to === center).length;
  const dependencyCount = map.edges.filter(({ from }) => from === center).length;
  return (
    <>
      {name} had {isSampledMap(map) ? 'at least ' : atLeast}
      {pluralize(callerCount, 'known caller')} and {pluralize(dependencyCount, 'dependency', 'dependencies')}
      {periodSuffix}
    </>
  );
}

/** Explains why a map is not exact. */
export const describeEstimate = (map: ServiceMap): string =>
  isSampledMap(map)
    ? `Estimated from ${describeMapSample(map)}, so rare calls and failures may be missing.`
    : 'Not all calls were examined, so calls and failures may be missing.';

/** Describes edges without failures. Only exact and complete counts prove that no call failed. */
export function describeHealthyEdges(map: ServiceMap, edges: readonly MapEdge[]): string {
  if (!isExactMap({ ...map, edges: [...edges] })) return 'Failures may have been missed.';
  return edges.length === 0 ? 'No calls between services were found.' : 'None of the calls on this map failed.';
}

/** Returns `25% of calls`, `1 of 3 calls` or `An estimated 25% of calls`. */
export const describeEdgeFailures = (map: ServiceMap, { errors, calls, about: isEstimate }: MapEdge): string =>
  isEstimate === true || map.summarisedFrom != null
    ? `An estimated ${formatPercent(errors, calls)} of calls`
    : formatFailures(errors, calls);

export function WorstEdge(props: {
  readonly map: ServiceMap;
  readonly edges: readonly MapEdge[];
  readonly buildFailedLink: (edge: MapEdge) => string;
}) {
  const { map, edges, buildFailedLink } = props;
  const edge = findWorstEdge(edges);
  return (
    <p class="sentence">
      {edge === null ? (
        describeHealthyEdges(map, edges)
      ) : (
        <>
          <a href={buildFailedLink(edge)}>{describeEdgeFailures(map, edge)}</a> from <NodeName name={edge.from} /> to{' '}
          <NodeName name={edge.to} /> failed.
        </>
      )}
    </p>
  );
}
