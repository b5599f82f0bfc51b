/** Which services a service is called by, and which it calls: links that lead on. */
import type { MapEdge } from '../../../src/common/http-answers.ts';
import { formatUrl } from '../../router.ts';
import { pluralize } from '../../format.ts';
import type { ServiceMap } from '../map/service-map.ts';
import { getPeriodParameters, buildTracesLink } from '../../shared/period.ts';
import { buildExceptionsLink } from '../exceptions/exceptions-link.ts';
import { buildEdgeQuery } from '../map/edge-query.ts';
import { FailedShare } from './failed-share.tsx';
import { serviceLink } from './service-link.ts';

const most = 8;

const mapLink = (name: string): string =>
  formatUrl({ path: '/ui/map', parameters: { ...getPeriodParameters(), at: name } });

/** Of services that must be there, and are not on the map. If it lacks some calls, that proves nothing. */
export const absentText = (services: string, isCut: boolean): string =>
  isCut ? `${services} are not known yet. ` : `${services} send no spans. `;

interface NeighboursProps {
  readonly name: string;
  readonly map: ServiceMap | null;
  /** Whether calls come in, and go out. The map only knows those between services that send spans. */
  readonly isCalled: boolean;
  readonly isCalling: boolean;
}

export function Neighbours({ name, map, isCalled, isCalling }: NeighboursProps) {
  if (map === null) return <p class="quiet appears">Counting the calls of its neighbours</p>;
  const kindOf = new Map(map.nodes.map((node) => [node.name, node.kind]));
  const list = (edges: readonly MapEdge[], end: 'from' | 'to') => (
    <>
      {edges.slice(0, most).map((edge, index) => {
        const other = edge[end];
        return (
          <span key={other}>
            {index === 0 ? ' ' : ', '}
            <a href={kindOf.get(other) === 'service' ? serviceLink(other) : mapLink(other)}>
              <bdi>{other || 'a service without a name'}</bdi>
            </a>
            {edge.errors === 0 ? null : ' '}
            <FailedShare
              failed={edge.errors}
              total={edge.calls}
              href={buildTracesLink(buildEdgeQuery(edge, (one) => kindOf.get(one) ?? 'service', true))}
            />
          </span>
        );
      })}
      {edges.length > most ? ` and ${edges.length - most} more` : null}.{' '}
    </>
  );
  const callers = map.edges.filter(({ to }) => to === name);
  const called = map.edges.filter(({ from }) => from === name);
  const { otherCalls = 0 } = map.nodes.find((node) => node.name === name) ?? {};
  const isCut = map.more === true;
  const noCallers = isCalled ? absentText('Its callers', isCut) : 'Nothing calls it. ';
  const noCalled = isCalling ? absentText('The services that it calls', isCut) : 'It calls nothing. ';
  if (callers.length + called.length === 0)
    return (
      <p class="quiet">
        {noCallers}
        {noCalled}
        <a href={buildExceptionsLink(name)}>Show its exceptions</a>
      </p>
    );
  return (
    <p class="leads">
      {callers.length === 0 ? noCallers : <>Called by{list(callers, 'from')}</>}
      {callers.length === 0 || otherCalls === 0
        ? ''
        : `And ${pluralize(otherCalls, 'call')} from callers that send no spans. `}
      {called.length === 0 ? noCalled : <>Calls{list(called, 'to')}</>}
      <a href={mapLink(name)}>Show the map</a> <a href={buildExceptionsLink(name)}>and its exceptions</a>
    </p>
  );
}
