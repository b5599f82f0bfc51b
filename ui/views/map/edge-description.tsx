/** Text descriptions of the map's nodes and edges. */
import type { MapEdge } from '../../../src/common/api-types.ts';
import { computeQuantileNs } from '../../../src/common/duration-histogram.ts';
import { formatDuration } from '../../format.ts';
import { formatRate, formatPercent } from '../services/rates.ts';

export const formatNodeName = (name: string): string => name || 'a service without a name';

export const NodeName = ({ name }: { readonly name: string }) => (
  <b>
    <bdi>{formatNodeName(name)}</bdi>
  </b>
);

export const getEstimatePrefix = ({ about: isEstimate }: MapEdge): string => (isEstimate === true ? 'about ' : '');

export function describeEdgeStats(edge: MapEdge, periodSeconds: number): string {
  const { calls, errors, fineDurations } = edge;
  const p50Ns = computeQuantileNs(fineDurations, 0.5);
  const failureClause = errors === 0 ? 'none failed' : `${formatPercent(errors, calls)} failed`;
  return `${getEstimatePrefix(edge)}${formatRate(calls / periodSeconds)}/s, ${failureClause}${p50Ns === null ? '' : `, half took up to ${formatDuration(p50Ns)}`}.`;
}

export function EdgeDescription({ edge, periodSeconds }: { readonly edge: MapEdge; readonly periodSeconds: number }) {
  return (
    <>
      <NodeName name={edge.from} /> calls <NodeName name={edge.to} />: {describeEdgeStats(edge, periodSeconds)}
    </>
  );
}
