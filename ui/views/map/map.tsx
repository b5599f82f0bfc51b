/**
 * The map view: the whole service graph, or the neighborhood of one service. Edge width shows the number of calls, and
 * red shows the error rate.
 */
import type { MapNode } from '../../../src/common/api-types.ts';
import '../services/rates.css';
import './map.css';
import { signal } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import { replaceParameters, withParameters, navigate, currentLocation, formatUrl } from '../../router.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { pluralize } from '../../format.ts';
import { triggerAction, useShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { copyPeriodLink, getPeriod } from '../../shared/period.ts';
import { Card, EmptyState, PageHeader } from '../../shared/layout.tsx';
import { Legend } from '../../shared/legend.tsx';
import { PeriodButtons } from '../../shared/period-buttons.tsx';
import { SegmentedControl } from '../../shared/segmented-control.tsx';
import { QueryProgress } from '../../shared/query-progress.tsx';
import { NoSpans } from '../services/no-spans.tsx';
import { buildServiceLink } from '../services/service-link.ts';
import { MapGraph } from './map-graph.tsx';
import { EdgeTable } from './edge-table.tsx';
import { findServices } from './find-service.ts';
import { layOutMap, maxLabeledEdges, type PlacedEdge } from './layout.ts';
import { MapHeadline, WorstEdge } from './map-headline.tsx';
import {
  countUnattributedCalls,
  fetchMap,
  getEdgeKey,
  splitTracesNotice,
  type TimedServiceMap,
} from './service-map.ts';
import { useLongQuery } from '../../shared/use-long-query.ts';
import { EdgeDescription, NodeName } from './edge-description.tsx';
import { findBusiestService, selectSubgraph, type Subgraph } from './subgraph.ts';
import { buildEdgeLink, type EdgeCount, EdgeLink, getDefaultCount } from './edge-counts.tsx';
import { type Direction, type MapSelection, moveSelection } from './keyboard-navigation.ts';
import { getServerTimeMs } from '../../server-clock.ts';
import { GapsLink } from '../../shared/manual-link.tsx';

/** The node or edge that the user selected. Module-level, so that it survives navigating away and back. */
const selectionSignal = signal<MapSelection | null>(null);

const narrowScreenQuery = matchMedia('(max-width: 560px)');
const isNarrowScreen = signal(narrowScreenQuery.matches);
narrowScreenQuery.addEventListener('change', () => (isNarrowScreen.value = narrowScreenQuery.matches));

export function MapView() {
  const { parameters } = currentLocation.value;
  const period = getPeriod(currentLocation.value);
  const { at: centerName, find: searchText = '' } = parameters;
  const hops = parseHops(parameters['hops']);
  const isNarrow = isNarrowScreen.value;
  const fullMapRequest = useLongQuery(period.key, (control) => fetchMap(period, {}, control), {
    keepsPrevious: true,
    isIncomplete: ({ nodes }) => nodes.length === 0 && period.last !== null,
  });
  // Only a map too large for one response needs another request when the center changes.
  const isTruncated = fullMapRequest.value?.more === true && centerName !== undefined;
  const neighborhoodKey = isTruncated ? `${period.key} ${hops} ${centerName}` : null;
  const neighborhoodRequest = useLongQuery(neighborhoodKey, (control) =>
    fetchMap(period, { at: centerName, hops }, control),
  );
  const { value, error, retry, isCancelled } = isTruncated ? neighborhoodRequest : fullMapRequest;
  const progress = <QueryProgress queries={[fullMapRequest, neighborhoodRequest]} />;
  const subgraph = useMemo(
    (): Subgraph | null => (value === null ? null : selectSubgraph(value, centerName ?? null, hops)),
    [value, centerName, hops],
  );
  // On a phone, a graph is legible only if it is small. The table links to the neighborhood of each service.
  const defaultDisplay = isNarrow && (subgraph?.edges.length ?? 0) > maxLabeledEdges.tall ? 'table' : 'graph';
  const isTable = (parameters['as'] ?? defaultDisplay) === 'table';
  const setDisplay = (display: MapDisplay): void =>
    replaceParameters({ as: display === defaultDisplay ? null : display });
  const layout = useMemo(
    () => (subgraph === null || isTable ? null : layOutMap(subgraph.nodes, subgraph.edges, isNarrow)),
    [subgraph, isTable, isNarrow],
  );
  const kinds = new Map(value?.nodes.map(({ name, kind }) => [name, kind]));
  const getKind = (name: string) => kinds.get(name) ?? 'service';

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
    label: 'Find a service, or paste a trace ID',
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
    copyLink: () =>
      copyPeriodLink((period.endMs ?? getServerTimeMs()) - period.durationMs, period.endMs ?? getServerTimeMs()),
    table: () => setDisplay(isTable ? 'graph' : 'table'),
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
            if ('name' in selection) return centerOn(selection.name);
            const link = edge === undefined ? null : buildEdgeLink(edge, getDefaultCount(edge));
            if (link !== null) navigate(link);
          },
        }),
  });
  const { periodSeconds = 1 } = value ?? {};
  const matchingNames = new Set(matchingNodes.map(({ name }) => name));
  const tableEdges =
    subgraph?.edges.filter(({ from, to }) => searchText === '' || matchingNames.has(from) || matchingNames.has(to)) ??
    [];
  const buildNodeLink = (name: string): string =>
    name === subgraph?.center && getKind(name) === 'service' ? buildServiceLink(name) : buildCenterLink(name);
  const allServicesLink = <a href={buildCenterLink(null)}>All services</a>;
  if (value === null || subgraph === null)
    return (
      <div class="page">
        <PageHeader title="Service map" actions={<PeriodButtons />} />
        {progress}
        {error === null ? (
          <EmptyState title={isCancelled ? 'No result' : 'Counting calls…'} />
        ) : (
          <ErrorMessage error={error} retry={retry} />
        )}
      </div>
    );
  return (
    <div class="page">
      <PageHeader
        breadcrumb={subgraph.center === null ? undefined : allServicesLink}
        title={<MapHeadline map={value} subgraph={subgraph} />}
        actions={<PeriodButtons />}
      >
        {subgraph.nodes.length === 0 ? null : (
          <WorstEdge map={value} edges={subgraph.edges} buildNodeLink={buildNodeLink} />
        )}
      </PageHeader>
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {progress}
      {value.hasSplitTraces === true ? (
        <p class="notice">
          {splitTracesNotice}
          <GapsLink />
        </p>
      ) : null}
      {subgraph.nodes.length === 0 ? (
        <NoSpans coverage={value} />
      ) : (
        <>
          <Card
            title="Service map"
            class="map-card"
            isFlush
            actions={<MapToolbar {...{ center: subgraph.center, hops, isTable }} onDisplayChange={setDisplay} />}
          >
            {layout === null ? (
              <EdgeTable edges={tableEdges} buildNodeLink={buildNodeLink} />
            ) : (
              <MapGraph
                map={layout}
                center={subgraph.center}
                selection={selection}
                isExplicitSelection={subgraph.center !== null || explicitSelection !== null}
                matches={matchingNames}
                {...{ periodSeconds, buildNodeLink }}
              />
            )}
            <footer>
              <p role="status">
                {searchText !== '' ? (
                  <MatchSummary names={matchingNodes.map(({ name }) => name)} find={searchText} />
                ) : isTable ? null : (
                  <SelectionSummary {...{ map: value, node, edge }} />
                )}
              </p>
              {isTable ? null : <Legend items={legendItems} />}
            </footer>
          </Card>
          {value.more === true ? (
            <p class="footnote">
              The map is incomplete: focus on one service, or choose a shorter time range.
              <GapsLink />
            </p>
          ) : null}
        </>
      )}
    </div>
  );
}

const legendItems = [
  { label: 'Calls (thicker is busier)', color: 'var(--bar)', isLine: true },
  { label: 'High error rate (✕ failed calls)', color: 'var(--error)', isLine: true },
];

/** Summarizes the services that match the search text. */
function MatchSummary({ names, find }: { readonly names: readonly string[]; readonly find: string }) {
  const [bestMatch] = names;
  if (bestMatch === undefined) return <>No service name contains “{find}”.</>;
  return (
    <>
      {names.length === 1 ? null : `${pluralize(names.length, 'name')} contain “${find}”. `}
      Press Enter to focus on <NodeName name={bestMatch} />.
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

const displayOptions = [
  { value: 'graph', label: 'Graph' },
  { value: 'table', label: 'Table' },
] as const;
type MapDisplay = (typeof displayOptions)[number]['value'];

interface MapToolbarProps {
  /** The service at the center, or null for the whole map. */
  readonly center: string | null;
  readonly hops: number;
  readonly isTable: boolean;
  readonly onDisplayChange: (display: MapDisplay) => void;
}

function MapToolbar({ center, hops, isTable, onDisplayChange }: MapToolbarProps) {
  return (
    <>
      {center === null ? null : (
        <select aria-label="Depth" value={hops} onChange={({ currentTarget }) => setHops(Number(currentTarget.value))}>
          {Array.from({ length: maxHops }, (_, index) => (
            <option key={index} value={index + 1}>
              {pluralize(index + 1, 'hop')}
            </option>
          ))}
        </select>
      )}
      {isTable ? null : (
        <div class="toolbar zoom" role="group" aria-label="Zoom">
          <button class="icon" aria-label="Zoom out" title="Zoom out (s)" onClick={() => triggerAction('zoomMapOut')}>
            −
          </button>
          <button class="icon" aria-label="Zoom in" title="Zoom in (w)" onClick={() => triggerAction('zoomMapIn')}>
            +
          </button>
          <button title="Fit the whole map (0)" onClick={() => triggerAction('fitMap')}>
            Fit
          </button>
        </div>
      )}
      <SegmentedControl
        label="Display"
        options={displayOptions}
        value={isTable ? 'table' : 'graph'}
        onChange={onDisplayChange}
      />
    </>
  );
}

interface SelectionSummaryProps {
  readonly map: TimedServiceMap;
  readonly node: MapNode | undefined;
  readonly edge: PlacedEdge | undefined;
}

/** Describes the selected edge, or the calls to the selected node that no edge shows. */
function SelectionSummary({ map, node, edge }: SelectionSummaryProps) {
  if (edge !== undefined) {
    const defaultCount = getDefaultCount(edge);
    const renderLink = (count: EdgeCount) => (
      <EdgeLink edge={edge} count={count}>
        View {count === 'errors' ? 'failed' : 'all'} traces
      </EdgeLink>
    );
    const description = <EdgeDescription edge={edge} periodSeconds={map.periodSeconds} />;
    if (edge.query === undefined) return description;
    return (
      <>
        {description} {renderLink(defaultCount)} <kbd>Enter</kbd>{' '}
        {edge.errors === 0 ? null : renderLink(defaultCount === 'errors' ? 'calls' : 'errors')}
      </>
    );
  }
  if (node === undefined) return null;
  const unattributedCount = countUnattributedCalls(map, node.name);
  if (unattributedCount === 0)
    return (
      <span class="spoken">
        <NodeName name={node.name} /> is selected.
      </span>
    );
  return (
    <>
      <NodeName name={node.name} /> received {pluralize(unattributedCount, 'call')} from unidentified callers.
    </>
  );
}
