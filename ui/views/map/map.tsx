/**
 * The map view: the whole service graph, or the neighborhood of one service. Edge width shows the number of calls, and
 * red shows the error rate.
 */
import type { MapEdge, MapNode } from '../../../src/common/api-types.ts';
import './map.css';
import { signal } from '@preact/signals';
import { useEffect, useMemo, useState } from 'preact/hooks';
import {
  replaceParameters,
  withParameters,
  navigate,
  pushParameters,
  currentLocation,
  formatUrl,
} from '../../router.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { pluralize } from '../../format.ts';
import { triggerAction, useShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { copyPeriodLink, getEffectivePeriod, getPeriod, buildTracesLink } from '../../shared/period.ts';
import { PeriodButtons } from '../../shared/period-buttons.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { buildServiceLink } from '../services/service-link.ts';
import { getEdgeSeverity } from './edge-severity.ts';
import { MapGraph } from './map-graph.tsx';
import { EdgeTable } from './edge-table.tsx';
import { findServices } from './find-service.ts';
import { layOutMap, type PlacedEdge } from './layout.ts';
import { MapHeadline } from './map-headline.tsx';
import { fetchMap, getEdgeKey, fetchUntilComplete, type ServiceMapWithStart } from './service-map.ts';
import { EdgeDescription, NodeName } from './edge-description.tsx';
import { findBusiestService, selectSubgraph, type Subgraph } from './subgraph.ts';
import { buildEdgeQuery } from './edge-query.ts';
import { type Direction, type MapSelection, moveSelection } from './keyboard-navigation.ts';

const selectionSignal = signal<MapSelection | null>(null);

const narrowScreenQuery = matchMedia('(max-width: 560px)');

function useIsNarrow(): boolean {
  const [isNarrow, setIsNarrow] = useState(narrowScreenQuery.matches);
  useEffect(() => {
    const update = (): void => setIsNarrow(narrowScreenQuery.matches);
    narrowScreenQuery.addEventListener('change', update);
    return () => narrowScreenQuery.removeEventListener('change', update);
  }, []);
  return isNarrow;
}

export function MapView() {
  const { parameters } = currentLocation.value;
  const period = getPeriod(currentLocation.value);
  const { at: centerName, find: searchText = '' } = parameters;
  const hops = parseHops(parameters['hops']);
  const isTable = parameters['as'] === 'table';
  const isNarrow = useIsNarrow();
  const fullMapRequest = useRequest<ServiceMapWithStart>(
    period.key,
    (abortSignal, onPartial) => fetchUntilComplete(() => fetchMap(period.getParameters(), {}, abortSignal), onPartial),
    {
      isIncomplete: ({ nodes }) => nodes.length === 0 && period.last !== null,
    },
  );
  // Only a map too large for one response needs another request when the center changes.
  const isTruncated = fullMapRequest.value?.more === true && centerName !== undefined;
  const neighborhoodRequest = useRequest<ServiceMapWithStart | null>(
    `${period.key} ${isTruncated ? `${hops} ${centerName}` : ''}`,
    async (abortSignal, onPartial) =>
      isTruncated
        ? fetchUntilComplete(() => fetchMap(period.getParameters(), { at: centerName, hops }, abortSignal), onPartial)
        : null,
  );
  const { value, error, retry } = isTruncated ? neighborhoodRequest : fullMapRequest;
  const subgraph = useMemo(
    (): Subgraph | null => (value === null ? null : selectSubgraph(value, centerName ?? null, hops)),
    [value, centerName, hops],
  );
  const layout = useMemo(
    () => (subgraph === null || isTable ? null : layOutMap(subgraph.nodes, subgraph.edges, isNarrow)),
    [subgraph, isTable, isNarrow],
  );
  const kinds = new Map(value?.nodes.map(({ name, kind }) => [name, kind]));
  const getKind = (name: string) => kinds.get(name) ?? 'service';

  /** For an edge with a high error rate, link to the failed traces by default. */
  const buildEdgeLink = (edge: MapEdge, isFailed = getEdgeSeverity(edge) > 0): string =>
    buildTracesLink(buildEdgeQuery(edge, getKind, isFailed));
  const buildCenterLink = (name: string | null): string =>
    formatUrl(withParameters(currentLocation.value, { at: name, find: null }));
  const centerOn = (name: string): void => {
    selectionSignal.value = { name };
    if (name !== subgraph?.center) navigate(buildCenterLink(name));
    else if (getKind(name) === 'service') navigate(buildServiceLink(name));
  };

  const matchingNodes = findServices(fullMapRequest.value?.nodes ?? [], searchText);
  const isOnMap = (candidate: MapSelection | null): candidate is MapSelection =>
    candidate !== null &&
    (subgraph?.nodes.some(({ name }) => 'name' in candidate && name === candidate.name) === true ||
      subgraph?.edges.some(({ from, to }) => 'from' in candidate && from === candidate.from && to === candidate.to) ===
        true);
  const explicitSelection = [selectionSignal.value, ...matchingNodes].find(isOnMap) ?? null;
  const defaultNodeName =
    subgraph === null ? undefined : (subgraph.center ?? findBusiestService(subgraph) ?? subgraph.nodes[0]?.name);
  const selection: MapSelection | null =
    explicitSelection ??
    (defaultNodeName === undefined || subgraph?.nodes.length === 0 ? null : { name: defaultNodeName });
  const edge = layout?.edges.find(
    (candidate) => selection !== null && 'from' in selection && getEdgeKey(candidate) === getEdgeKey(selection),
  );
  const node = layout?.nodes.find(({ name }) => selection !== null && 'name' in selection && name === selection.name);
  const move = (direction: Direction): void => {
    if (layout !== null && selection !== null) selectionSignal.value = moveSelection(layout, selection, direction);
  };
  useSearchBox({
    label: 'Find a service by a part of its name, or paste a trace id',
    text: searchText,
    onType: (text) => {
      selectionSignal.value = null;
      replaceParameters({ find: text === '' ? null : text });
    },
    onEnter: (text) => {
      const [bestMatch] = findServices(fullMapRequest.value?.nodes ?? [], text);
      // A truncated map may be missing the service.
      if (bestMatch !== undefined) centerOn(bestMatch.name);
      else if (text !== '' && fullMapRequest.value?.more === true) navigate(buildCenterLink(text));
    },
  });
  useShortcuts({
    copyLink: () => copyPeriodLink((period.endMs ?? Date.now()) - period.durationMs, period.endMs ?? Date.now()),
    table: () => replaceParameters({ as: isTable ? null : 'table' }),
    ...(subgraph === null || isTable
      ? {}
      : {
          addHop: () => (subgraph.center === null ? triggerAction('zoomMapIn') : setHops(hops + 1)),
          removeHop: () => (subgraph.center === null ? triggerAction('zoomMapOut') : setHops(hops - 1)),
        }),
    ...(searchText !== ''
      ? { back: () => replaceParameters({ find: null }) }
      : centerName !== undefined
        ? { back: () => navigate(buildCenterLink(null)) }
        : {}),
    ...(isTable || selection === null
      ? {}
      : {
          moveLeft: () => move('left'),
          moveRight: () => move('right'),
          nextRow: () => move('down'),
          previousRow: () => move('up'),
          open: () => {
            if ('name' in selection) centerOn(selection.name);
            else if (edge !== undefined) navigate(buildEdgeLink(edge));
          },
        }),
  });
  const effectivePeriod = getEffectivePeriod(period, value?.firstMs ?? null);
  const periodSeconds = effectivePeriod.durationMs / 1_000;
  const matchingNames = new Set(matchingNodes.map(({ name }) => name));
  const tableEdges =
    subgraph?.edges.filter(({ from, to }) => searchText === '' || matchingNames.has(from) || matchingNames.has(to)) ??
    [];
  return (
    <div class="page">
      <header class="head">
        <h1 class="sentence">
          {value === null || subgraph === null ? (
            error === null ? (
              'Counting calls'
            ) : (
              'The calls could not be counted.'
            )
          ) : (
            <MapHeadline
              map={value}
              subgraph={subgraph}
              periodLabel={effectivePeriod.label}
              buildEdgeLink={(worstEdge) => buildEdgeLink(worstEdge, true)}
            />
          )}
        </h1>
        <PeriodButtons />
      </header>
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {subgraph === null || value === null || subgraph.nodes.length === 0 ? null : (
        <>
          <div class="head">
            <p role="status">
              {searchText !== '' ? (
                <MatchSummary names={matchingNodes.map(({ name }) => name)} find={searchText} />
              ) : isTable ? null : (
                <SelectionSummary {...{ node, edge, center: subgraph.center, periodSeconds, buildEdgeLink }} />
              )}
            </p>
            <MapToolbar {...{ center: subgraph.center, hops, isTable }} />
          </div>
          {layout === null ? (
            <EdgeTable edges={tableEdges} periodSeconds={periodSeconds} buildEdgeLink={buildEdgeLink} />
          ) : (
            <MapGraph
              map={layout}
              center={subgraph.center}
              selection={selection}
              isExplicitSelection={subgraph.center !== null || explicitSelection !== null}
              matches={matchingNames}
              periodSeconds={periodSeconds}
              buildEdgeLink={buildEdgeLink}
              buildNodeLink={(name) =>
                name === subgraph.center && getKind(name) === 'service' ? buildServiceLink(name) : buildCenterLink(name)
              }
            />
          )}
          <p class="quiet">
            A call counts if its caller names the address that it calls.
            {value.edges.some(({ about: isEstimate }) => isEstimate === true)
              ? ' The others are estimated, and say "about".'
              : ''}
            {value.more === true
              ? ' Some calls are missing: their names are too long, or there are too many lines.'
              : ''}
          </p>
        </>
      )}
    </div>
  );
}

/** Summarizes the services that match the search text. */
function MatchSummary({
  names: [bestMatch, ...otherMatches],
  find,
}: {
  readonly names: readonly string[];
  readonly find: string;
}) {
  if (bestMatch === undefined) return <>No service has “{find}” in its name.</>;
  return (
    <>
      {otherMatches.length === 0 ? null : `${pluralize(otherMatches.length + 1, 'name')} have “${find}”. `}
      <kbd>Enter</kbd> puts <NodeName name={bestMatch} /> in the middle
    </>
  );
}

// Controls for the hop count, the zoom and the table mode.

const maxHops = 10;
const clampHops = (hops: number): number => Math.min(maxHops, Math.max(1, hops));

const parseHops = (text = '1'): number => clampHops(Number.parseInt(text, 10) || 1);

function setHops(hops: number): void {
  replaceParameters({ hops: clampHops(hops) === 1 ? null : String(clampHops(hops)) });
}

interface MapToolbarProps {
  /** The service at the center, or null for the whole map. */
  readonly center: string | null;
  readonly hops: number;
  readonly isTable: boolean;
}

function MapToolbar({ center, hops, isTable }: MapToolbarProps) {
  return (
    <div class="choices" role="group" aria-label="What is shown">
      {center === null || isTable ? null : (
        <>
          <button onClick={() => pushParameters({ at: null })}>
            all services <kbd aria-hidden="true">Esc</kbd>
          </button>
          <button disabled={hops === 1} onClick={() => setHops(hops - 1)}>
            one hop less <kbd aria-hidden="true">-</kbd>
          </button>
          <button disabled={hops === maxHops} onClick={() => setHops(hops + 1)}>
            one more hop <kbd aria-hidden="true">+</kbd>
          </button>
        </>
      )}
      {isTable ? null : (
        <>
          <button onClick={() => triggerAction('zoomMapOut')}>
            smaller <kbd aria-hidden="true">s</kbd>
          </button>
          <button onClick={() => triggerAction('zoomMapIn')}>
            larger <kbd aria-hidden="true">w</kbd>
          </button>
          <button onClick={() => triggerAction('fitMap')}>
            fit <kbd aria-hidden="true">0</kbd>
          </button>
        </>
      )}
      <button aria-pressed={isTable} onClick={() => replaceParameters({ as: isTable ? null : 'table' })}>
        as a table <kbd aria-hidden="true">t</kbd>
      </button>
    </div>
  );
}

interface SelectionSummaryProps {
  readonly node: MapNode | undefined;
  readonly edge: PlacedEdge | undefined;
  /** The service at the center, or null for the whole map. */
  readonly center: string | null;
  readonly periodSeconds: number;
  /** Returns a link to the traces of an edge, optionally only the failed ones. */
  readonly buildEdgeLink: (edge: PlacedEdge, isFailed?: boolean) => string;
}

/** Describes the selected node or edge, and what Enter does. */
function SelectionSummary({ node, edge, center, periodSeconds, buildEdgeLink }: SelectionSummaryProps) {
  if (edge !== undefined) {
    const isFailed = getEdgeSeverity(edge) > 0;
    const [primaryLabel, secondaryLabel] = isFailed
      ? ['the failed traces', 'all']
      : ['the traces', 'those that failed'];
    return (
      <>
        <EdgeDescription edge={edge} periodSeconds={periodSeconds} />{' '}
        <a class="plain" href={buildEdgeLink(edge, isFailed)}>
          Show {primaryLabel}
        </a>{' '}
        <kbd>Enter</kbd>
        {edge.errors === 0 ? null : (
          <>
            {' '}
            or{' '}
            <a class="plain" href={buildEdgeLink(edge, !isFailed)}>
              {secondaryLabel}
            </a>
          </>
        )}
      </>
    );
  }
  if (node === undefined) return null;
  const { name, kind, otherCalls = 0 } = node;
  const enterHint = name !== center ? 'puts it in the middle' : kind === 'service' ? 'shows its numbers' : null;
  return (
    <span class="hint">
      <NodeName name={name} />: <kbd>←</kbd> <kbd>→</kbd> go to its calls
      {enterHint === null ? null : (
        <>
          , <kbd>Enter</kbd> {enterHint}
        </>
      )}
      {otherCalls === 0 ? '' : `. ${pluralize(otherCalls, 'call')} came from callers that send no spans`}
    </span>
  );
}
