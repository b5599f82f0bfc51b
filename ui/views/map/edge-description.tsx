/** Text descriptions of the map's nodes and edges. */
import type { MapEdge } from '../../../src/common/api-types.ts';
import { computeQuantileNs } from '../../../src/common/duration-histogram.ts';
import { formatDuration } from '../../format.ts';
import { formatRate, formatPercent } from '../services/rates.ts';

export const formatNodeName = (name: string): string => name || '(unnamed service)';

export const NodeName = ({ name }: { readonly name: string }) => (
  <b>
    <bdi>{formatNodeName(name)}</bdi>
  </b>
);

export const getEstimatePrefix = ({ about: isEstimate }: MapEdge): string => (isEstimate === true ? '~' : '');

/** Returns `1.40/s, 25% failed, p50 5.24 ms`. */
export function describeEdgeStats(edge: MapEdge, periodSeconds: number): string {
  const { calls, errors, fineDurations, about: isEstimate = false } = edge;
  const p50Ns = computeQuantileNs(fineDurations, 0.5);
  const stats = [
    `${formatRate(calls / periodSeconds)}/s`,
    // A sample can miss rare failures.
    ...(errors > 0 ? [`${formatPercent(errors, calls)} failed`] : isEstimate ? [] : ['no errors']),
    ...(p50Ns === null ? [] : [`p50 ${formatDuration(p50Ns)}`]),
  ];
  return `${stats.join(', ')}${isEstimate ? ' (estimated)' : ''}.`;
}

export function EdgeDescription({ edge, periodSeconds }: { readonly edge: MapEdge; readonly periodSeconds: number }) {
  return (
    <>
      <NodeName name={edge.from} /> calls <NodeName name={edge.to} />: {describeEdgeStats(edge, periodSeconds)}
    </>
  );
}
