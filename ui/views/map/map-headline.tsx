/** The headline of the map: its size, and the edge that fails most. */
import type { MapEdge } from '../../../src/common/api-types.ts';
import { formatUrl } from '../../router.ts';
import { pluralize } from '../../format.ts';
import { getPeriodParameters } from '../../shared/period.ts';
import { findWorstEdge } from './edge-severity.ts';
import { formatFailures } from '../services/rates.ts';
import type { ServiceMap } from './service-map.ts';
import { NodeName } from './edge-description.tsx';
import type { Subgraph } from './subgraph.ts';

export function MapHeadline(props: {
  readonly map: ServiceMap;
  readonly subgraph: Subgraph;
  readonly periodLabel: string;
  readonly buildEdgeLink: (edge: MapEdge) => string;
}) {
  const { map, subgraph, periodLabel, buildEdgeLink } = props;
  if (map.nodes.length === 0)
    return (
      <>
        No service sent spans {periodLabel}. Choose a longer time, or{' '}
        <a class="plain" href="/ui/send">
          see how to send some
        </a>
        .
      </>
    );
  if (subgraph.nodes.length === 0)
    return (
      <>
        <NodeName name={subgraph.center ?? ''} /> sent no spans {periodLabel}. Choose a longer time, or{' '}
        <a class="plain" href={formatUrl({ path: '/ui/map', parameters: { ...getPeriodParameters(), as: 'table' } })}>
          see all calls
        </a>
        .
      </>
    );
  const serviceCount = map.nodes.filter(({ kind }) => kind === 'service').length;
  const callerCount = map.edges.filter(({ to }) => to === subgraph.center).length;
  const calleeCount = map.edges.filter(({ from }) => from === subgraph.center).length;
  const worstEdge = findWorstEdge(subgraph.edges);
  return (
    <>
      {subgraph.center === null ? (
        `${pluralize(serviceCount, 'service')} ${periodLabel}.`
      ) : (
        <>
          <NodeName name={subgraph.center} /> had {pluralize(callerCount, 'caller')} and called{' '}
          {calleeCount === 0 ? 'none of the others' : pluralize(calleeCount, 'other')} {periodLabel}.
        </>
      )}{' '}
      {worstEdge === null ? (
        'No call failed.'
      ) : (
        <>
          Calls from <NodeName name={worstEdge.from} /> to <NodeName name={worstEdge.to} /> fail most:{' '}
          <a class="plain" href={buildEdgeLink(worstEdge)}>
            {formatFailures(worstEdge.errors, worstEdge.calls)}
          </a>
          .
        </>
      )}
    </>
  );
}
