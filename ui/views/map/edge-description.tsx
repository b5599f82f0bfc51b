/** Text descriptions of the map's nodes and edges. */
import type { MapEdge } from '../../../src/common/api-types.ts';
import { computeQuantileNs } from '../../../src/common/duration-histogram.ts';
import { formatCount, pluralize } from '../../format.ts';
import { formatRate, formatPercent, formatQuantile } from '../services/rates.ts';

export const formatNodeName = (name: string): string => name || '(unnamed service)';

export const NodeName = ({ name }: { readonly name: string }) => (
  <b>
    <bdi>{formatNodeName(name)}</bdi>
  </b>
);

/** Returns `5,040 calls (1.40/s), 1,260 failed (25%), p50 ~5.24 ms.` */
export function describeEdgeStats({ calls, errors, fineDurations }: MapEdge, periodSeconds: number): string {
  const p50Ns = computeQuantileNs(fineDurations, 0.5);
  const perSecond = calls / periodSeconds;
  const stats = [
    `${pluralize(calls, 'call')}${perSecond < 0.01 ? '' : ` (${formatRate(perSecond)}/s)`}`,
    errors > 0 ? `${formatCount(errors)} failed (${formatPercent(errors, calls)})` : 'no errors',
    ...(p50Ns === null ? [] : [`p50 ${formatQuantile(p50Ns)}`]),
  ];
  return `${stats.join(', ')}.`;
}

export function EdgeDescription({ edge, periodSeconds }: { readonly edge: MapEdge; readonly periodSeconds: number }) {
  return (
    <>
      <NodeName name={edge.from} /> calls <NodeName name={edge.to} />: {describeEdgeStats(edge, periodSeconds)}
    </>
  );
}
