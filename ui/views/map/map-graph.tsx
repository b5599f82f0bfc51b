/**
 * Draws the service map. Every service and every labeled edge is a link, so it is accessible by keyboard and screen
 * reader.
 */
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { getServiceColor } from '../../colors.ts';
import { useShortcuts } from '../../shortcuts.ts';
import { formatCompact, formatCount, pluralize } from '../../format.ts';
import { EdgeLink } from './edge-counts.tsx';
import { findWorstEdge, getEdgeSeverity, getEdgeColor } from './edge-severity.ts';
import { buildArrowPath, buildEdgePath, type PlacedEdge, type PlacedMap, type PlacedNode } from './layout.ts';
import { getEdgeKey } from './service-map.ts';
import { describeEdgeStats, formatNodeName } from './edge-description.tsx';
import { MapViewport } from './viewport.ts';
import type { MapSelection } from './keyboard-navigation.ts';
import { placeEdgeLabels } from './edge-labels.ts';

export interface MapGraphProps {
  readonly map: PlacedMap;
  readonly center: string | null;
  readonly selection: MapSelection | null;
  /** Whether the user made the selection. A default selection is neither highlighted nor scrolled into view. */
  readonly isExplicitSelection: boolean;
  /** Services whose names match the search text. */
  readonly matches: ReadonlySet<string>;
  readonly periodSeconds: number;
  readonly buildNodeLink: (name: string) => string;
}

const kindLabels = { database: 'database', messaging: 'broker', outside: 'external' } as const;
/** Stroke widths in px, for the fewest and the most calls. */
const lineWidths = { detailed: [1.25, 4], dense: [1, 2.5] } as const;

export function MapGraph({
  map,
  center,
  selection,
  isExplicitSelection,
  matches,
  periodSeconds,
  buildNodeLink,
}: MapGraphProps) {
  const scrollerRef = useRef<HTMLDivElement>(null);
  const contentRef = useRef<HTMLDivElement>(null);
  const viewport = useRef<MapViewport | null>(null);
  const previousMap = useRef<PlacedMap | null>(null);
  /** The service that is hovered or focused. */
  const [hoveredService, setHoveredService] = useState<string | null>(null);
  useLayoutEffect(() => {
    if (scrollerRef.current === null || contentRef.current === null) return undefined;
    viewport.current = new MapViewport(scrollerRef.current, contentRef.current, map);
    const controller = new AbortController();
    viewport.current.listen(controller.signal);
    return () => controller.abort();
  }, [map]);
  const selectionKey = JSON.stringify(selection);
  useEffect(() => {
    setHoveredService(null);
    const isNewMap = previousMap.current !== map;
    previousMap.current = map;
    // A large map does not fit, so it opens at the edge that the headline names.
    if (!isExplicitSelection && !isNewMap) return;
    const selectedElement = scrollerRef.current?.querySelector(isExplicitSelection ? '[aria-current]' : '.worst');
    if (selectedElement == null) return;
    // For a new map, scroll only the map itself, so that the headline stays visible.
    if (isNewMap) viewport.current?.reveal(selectedElement);
    else selectedElement.scrollIntoView({ block: 'nearest', inline: 'nearest' });
  }, [selectionKey, map]);
  useShortcuts({
    zoomMapIn: () => viewport.current?.zoomIn(),
    zoomMapOut: () => viewport.current?.zoomOut(),
    fitMap: () => viewport.current?.zoomToFit(),
    moveMap: (keyChord) =>
      viewport.current?.pan(
        Number(keyChord.endsWith('Right')) - Number(keyChord.endsWith('Left')),
        Number(keyChord.endsWith('Down')) - Number(keyChord.endsWith('Up')),
      ),
  });
  const highlightedItem: MapSelection | null =
    hoveredService !== null ? { name: hoveredService } : isExplicitSelection ? selection : null;
  const isHighlighted = (edge: PlacedEdge): boolean =>
    highlightedItem !== null &&
    ('name' in highlightedItem
      ? [edge.from, edge.to].includes(highlightedItem.name)
      : getEdgeKey(edge) === getEdgeKey(highlightedItem));
  const neighbors = new Set(map.edges.filter(isHighlighted).flatMap(({ from, to }) => [from, to]));
  const maxCalls = Math.max(1, ...map.edges.map(({ calls }) => calls));
  const [minWidth, maxWidth] = lineWidths[map.isDetailed ? 'detailed' : 'dense'];
  const getLineWidth = (edge: PlacedEdge): number => {
    // Among hundreds of lines, a failing edge must stand out, however few calls it has.
    const minShare = map.isDetailed ? 0 : getEdgeSeverity(edge);
    return minWidth + (maxWidth - minWidth) * Math.max(minShare, Math.sqrt(edge.calls / maxCalls));
  };
  const worstEdge = findWorstEdge(map.edges);
  const selectedName = selection !== null && 'name' in selection ? selection.name : null;
  const selectedEdgeKey = selection !== null && 'from' in selection ? getEdgeKey(selection) : null;
  return (
    <div
      ref={scrollerRef}
      class={`map ${map.isDetailed ? '' : 'dense'} ${map.isTall ? 'tall' : ''} ${highlightedItem === null ? '' : 'lit'}`}
      onPointerLeave={() => setHoveredService(null)}
    >
      <div ref={contentRef} style={{ width: `${map.width}px`, height: `${map.height}px` }}>
        <svg width={map.width} height={map.height} aria-hidden="true">
          {map.edges
            .toSorted(
              (a, b) => Number(isHighlighted(a)) - Number(isHighlighted(b)) || getEdgeSeverity(a) - getEdgeSeverity(b),
            )
            .map((edge) => (
              <g
                key={getEdgeKey(edge)}
                class={isHighlighted(edge) ? 'lit' : ''}
                style={{ color: getEdgeColor(edge, isHighlighted(edge) ? 'quiet' : 'bar') }}
              >
                <path d={buildEdgePath(edge.points, map.isTall)} style={{ strokeWidth: `${getLineWidth(edge)}px` }} />
                <path class="arrow" d={buildArrowPath(edge.points, map.isTall, map.isDetailed ? 9 : 6)} />
              </g>
            ))}
        </svg>
        {map.nodes.map((node) => (
          <a
            key={node.name}
            class={`node ${node.kind} ${node.name === center ? 'middle' : ''} ${(center === null && neighbors.has(node.name)) || matches.has(node.name) ? 'near' : ''}`}
            href={buildNodeLink(node.name)}
            title={formatNodeName(node.name)}
            style={toBoxStyle(node, map)}
            onPointerEnter={({ pointerType }) => pointerType === 'mouse' && setHoveredService(node.name)}
            onFocus={() => setHoveredService(node.name)}
            aria-current={node.name === selectedName || undefined}
          >
            <i {...(node.kind === 'service' ? { style: { background: getServiceColor(node.name) } } : {})} />
            <span>
              <bdi>{formatNodeName(node.name)}</bdi>
              {node.kind === 'service' ? null : <small>{node.system ?? kindLabels[node.kind]}</small>}
            </span>
          </a>
        ))}
        {placeEdgeLabels(map, highlightedItem).map(({ edge, x, y }) => (
          <div
            key={getEdgeKey(edge)}
            class={`edge ${edge === worstEdge ? 'worst' : ''}`}
            style={{ left: `${x}px`, top: `${y}px` }}
            aria-current={getEdgeKey(edge) === selectedEdgeKey || undefined}
          >
            <EdgeCounts edge={edge} periodSeconds={periodSeconds} />
          </div>
        ))}
      </div>
    </div>
  );
}

/** Larger counts are abbreviated, so that a label fits between two columns. Its tooltip has the exact ones. */
const formatLabelCount = (count: number): string => (count < 10_000 ? formatCount(count) : formatCompact(count));

function EdgeCounts({ edge, periodSeconds }: { readonly edge: PlacedEdge; readonly periodSeconds: number }) {
  const from = formatNodeName(edge.from);
  const to = formatNodeName(edge.to);
  const description = `${from} calls ${to}: ${describeEdgeStats(edge, periodSeconds)}`;
  const failures = `${pluralize(edge.errors, 'failed call')} from ${from} to ${to}`;
  return (
    <>
      {edge.errors === 0 ? null : (
        <EdgeLink
          edge={edge}
          count="errors"
          label={failures}
          title={failures}
          style={{ color: getEdgeColor(edge, 'quiet') }}
        >
          ✕ {formatLabelCount(edge.errors)}
        </EdgeLink>
      )}
      <span>
        {edge.errors === 0 ? '' : 'of '}
        <EdgeLink edge={edge} count="calls" label={description} title={description}>
          {formatLabelCount(edge.calls)}
        </EdgeLink>
      </span>
    </>
  );
}

const toBoxStyle = ({ x, y, width }: PlacedNode, { nodeHeight }: PlacedMap) => ({
  left: `${x - width / 2}px`,
  top: `${y - nodeHeight / 2}px`,
  width: `${width}px`,
  height: `${nodeHeight}px`,
});
