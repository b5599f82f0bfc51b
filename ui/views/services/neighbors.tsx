/** Lists the callers and callees of a service as links. */
import type { MapEdge } from '../../../src/common/api-types.ts';
import { formatUrl } from '../../router.ts';
import { pluralize } from '../../format.ts';
import type { ServiceMap } from '../map/service-map.ts';
import { getPeriodParameters, buildTracesLink } from '../../shared/period.ts';
import { buildExceptionsLink } from '../exceptions/exceptions-link.ts';
import { buildEdgeQuery } from '../map/edge-query.ts';
import { ErrorRateLink } from './error-rate-link.tsx';
import { buildServiceLink } from './service-link.ts';

const maxListedNeighbors = 8;

const buildMapLink = (name: string): string =>
  formatUrl({ path: '/ui/map', parameters: { ...getPeriodParameters(), at: name } });

/**
 * Explains why the callers or callees of a service are not on the map. If the map is truncated, they may send spans and
 * still be missing from it.
 */
export const describeMissingNeighbors = (subject: string, isTruncated: boolean): string =>
  isTruncated ? `${subject} are not known yet. ` : `${subject} send no spans. `;

interface NeighborsProps {
  readonly name: string;
  readonly map: ServiceMap | null;
  /** Whether the service receives calls, and makes calls. The map shows only calls between instrumented services. */
  readonly isCalled: boolean;
  readonly isCalling: boolean;
}

export function Neighbors({ name, map, isCalled, isCalling }: NeighborsProps) {
  if (map === null) return <p class="quiet appears">Counting the calls of its neighbours</p>;
  const kindByName = new Map(map.nodes.map((node) => [node.name, node.kind]));
  const renderList = (edges: readonly MapEdge[], endpoint: 'from' | 'to') => (
    <>
      {edges.slice(0, maxListedNeighbors).map((edge, index) => {
        const neighbor = edge[endpoint];
        return (
          <span key={neighbor}>
            {index === 0 ? ' ' : ', '}
            <a href={kindByName.get(neighbor) === 'service' ? buildServiceLink(neighbor) : buildMapLink(neighbor)}>
              <bdi>{neighbor || 'a service without a name'}</bdi>
            </a>
            {edge.errors === 0 ? null : ' '}
            <ErrorRateLink
              failed={edge.errors}
              total={edge.calls}
              href={buildTracesLink(buildEdgeQuery(edge, (nodeName) => kindByName.get(nodeName) ?? 'service', true))}
            />
          </span>
        );
      })}
      {edges.length > maxListedNeighbors ? ` and ${edges.length - maxListedNeighbors} more` : null}.{' '}
    </>
  );
  const callers = map.edges.filter(({ to }) => to === name);
  const callees = map.edges.filter(({ from }) => from === name);
  const { otherCalls = 0 } = map.nodes.find((node) => node.name === name) ?? {};
  const isTruncated = map.more === true;
  const noCallersMessage = isCalled ? describeMissingNeighbors('Its callers', isTruncated) : 'Nothing calls it. ';
  const noCalleesMessage = isCalling
    ? describeMissingNeighbors('The services that it calls', isTruncated)
    : 'It calls nothing. ';
  if (callers.length + callees.length === 0)
    return (
      <p class="quiet">
        {noCallersMessage}
        {noCalleesMessage}
        <a href={buildExceptionsLink(name)}>Show its exceptions</a>
      </p>
    );
  return (
    <p class="leads">
      {callers.length === 0 ? noCallersMessage : <>Called by{renderList(callers, 'from')}</>}
      {callers.length === 0 || otherCalls === 0
        ? ''
        : `And ${pluralize(otherCalls, 'call')} from callers that send no spans. `}
      {callees.length === 0 ? noCalleesMessage : <>Calls{renderList(callees, 'to')}</>}
      <a href={buildMapLink(name)}>Show the map</a> <a href={buildExceptionsLink(name)}>and its exceptions</a>
    </p>
  );
}
