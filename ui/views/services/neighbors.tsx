/** Lists the callers and dependencies of a service as links. */
import type { MapEdge } from '../../../src/common/api-types.ts';
import { getServiceColor } from '../../colors.ts';
import { formatCount, pluralize } from '../../format.ts';
import { isHighErrorRate } from '../../shared/error-rate.ts';
import { EdgeLink } from '../map/edge-counts.tsx';
import { countUnattributedCalls, isCompleteMap, type ServiceMap, splitTracesNotice } from '../map/service-map.ts';
import { buildMapLink, buildServiceLink } from './service-link.ts';

const maxListedNeighbors = 8;

/**
 * Explains why the map shows no callers, or no dependencies. `hasCalls` is whether the service has spans for such
 * calls. An incomplete map may be missing neighbors that could be identified.
 */
export const describeMissingNeighbors = (hasCalls: boolean, isMapComplete: boolean): string =>
  !isMapComplete ? 'Not known yet' : hasCalls ? 'None identified' : 'None';

interface NeighborsProps {
  readonly name: string;
  /** Null while loading. */
  readonly map: ServiceMap | null;
  /** Whether the service receives calls, and makes calls. */
  readonly isCalled: boolean;
  readonly isCalling: boolean;
}

export function Neighbors({ name, map, isCalled, isCalling }: NeighborsProps) {
  const kindByName = new Map(map?.nodes.map((node) => [node.name, node.kind]));
  const getKind = (nodeName: string) => kindByName.get(nodeName) ?? 'service';
  const renderNeighbor = (edge: MapEdge, neighbor: string) => (
    <span key={neighbor}>
      <a class="truncate" href={getKind(neighbor) === 'service' ? buildServiceLink(neighbor) : buildMapLink(neighbor)}>
        <i
          class="swatch"
          style={{ background: getKind(neighbor) === 'service' ? getServiceColor(neighbor) : 'var(--bar)' }}
        />
        <bdi>{neighbor || '(unnamed service)'}</bdi>
      </a>{' '}
      <EdgeLink edge={edge} count="calls" class="calls quiet">
        {pluralize(edge.calls, 'call')}
      </EdgeLink>{' '}
      {edge.errors === 0 ? null : (
        <EdgeLink
          edge={edge}
          count="errors"
          class={`failures ${isHighErrorRate(edge.errors, edge.calls) ? 'error' : ''}`}
        >
          ✕ {formatCount(edge.errors)} failed
        </EdgeLink>
      )}
    </span>
  );
  const renderList = (endpoint: 'from' | 'to', hasCalls: boolean) => {
    if (map === null) return <span class="quiet">Loading…</span>;
    // List the failing neighbors first, so that they are never cut off.
    const edges = map.edges
      .filter((edge) => edge[endpoint === 'from' ? 'to' : 'from'] === name)
      .toSorted((a, b) => b.errors - a.errors);
    if (edges.length === 0) return <span class="quiet">{describeMissingNeighbors(hasCalls, isCompleteMap(map))}</span>;
    const unattributedCount = endpoint === 'from' ? countUnattributedCalls(map, name) : 0;
    return (
      <>
        {edges.slice(0, maxListedNeighbors).map((edge) => renderNeighbor(edge, edge[endpoint]))}
        {edges.length > maxListedNeighbors ? (
          <a class="plain" href={buildMapLink(name)}>
            {edges.length - maxListedNeighbors} more
          </a>
        ) : null}
        {unattributedCount === 0 ? null : (
          <span class="quiet">{pluralize(unattributedCount, 'call')} from unidentified callers</span>
        )}
      </>
    );
  };
  return (
    <dl class="card neighbors">
      <dt>Callers</dt>
      <dd>{renderList('from', isCalled)}</dd>
      <dt>Dependencies</dt>
      <dd>{renderList('to', isCalling)}</dd>
      {map?.hasSplitTraces === true ? (
        <>
          <dt>Incomplete</dt>
          <dd>{splitTracesNotice}</dd>
        </>
      ) : null}
    </dl>
  );
}
