/** The headline of the map: its size, and the edge that fails most. */
import type { MapEdge } from '../../../src/common/api-types.ts';
import { formatCount, pluralize } from '../../format.ts';
import { formatPeriodSuffix } from '../../shared/period.ts';
import { findWorstEdge } from './edge-severity.ts';
import { formatPercent, isComplete } from '../services/rates.ts';
import { EdgeLink } from './edge-counts.tsx';
import { isCompleteMap, type ServiceMap, type TimedServiceMap } from './service-map.ts';
import { formatNodeName, NodeName } from './edge-description.tsx';
import type { Subgraph } from './subgraph.ts';

export function MapHeadline({ map, subgraph }: { readonly map: TimedServiceMap; readonly subgraph: Subgraph }) {
  const periodSuffix = formatPeriodSuffix(map.periodLabel);
  const { center } = subgraph;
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
        {isComplete(map) ? '' : 'At least '}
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
      {name} had {isCompleteMap(map) ? '' : 'at least '}
      {pluralize(callerCount, 'known caller')} and {pluralize(dependencyCount, 'dependency', 'dependencies')}
      {periodSuffix}
    </>
  );
}

/** Describes edges without failures. */
export function describeHealthyEdges(map: ServiceMap, edges: readonly MapEdge[]): string {
  if (!isCompleteMap(map)) return 'Failures may have been missed.';
  return edges.length === 0 ? 'No calls between services were found.' : 'None of the calls on this map failed.';
}

interface WorstEdgeProps {
  readonly map: ServiceMap;
  readonly edges: readonly MapEdge[];
  readonly buildNodeLink: (name: string) => string;
}

export function WorstEdge({ map, edges, buildNodeLink }: WorstEdgeProps) {
  const renderNode = (name: string) => (
    <a href={buildNodeLink(name)}>
      <NodeName name={name} />
    </a>
  );
  const edge = findWorstEdge(edges);
  if (edge === null) return <p class="sentence">{describeHealthyEdges(map, edges)}</p>;
  return (
    <p class="sentence">
      <EdgeLink edge={edge} count="errors">
        {formatCount(edge.errors)} of {pluralize(edge.calls, 'call')}
      </EdgeLink>{' '}
      from {renderNode(edge.from)} to {renderNode(edge.to)} failed ({formatPercent(edge.errors, edge.calls)}
      ).
    </p>
  );
}
