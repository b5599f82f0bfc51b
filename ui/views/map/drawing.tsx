/** The map itself. Every service has a link, and every line with words: so they can be reached and read aloud without a mouse. */
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { getServiceColor } from '../../colors.ts';
import { useShortcuts } from '../../shortcuts.ts';
import { perSecondText, shareText } from '../services/rates.ts';
import { alarm, alarmColour } from './alarm.ts';
import { pathOf, type PlacedEdge, type PlacedMap, type PlacedNode } from './layout.ts';
import { edgeKey } from './service-map.ts';
import { aboutText, edgeFacts, nameText } from './spot-words.tsx';
import { Viewport } from './viewport.ts';
import type { Spot } from './walk.ts';
import { wordsOn } from './words-on-lines.ts';

export interface DrawingProps {
  readonly map: PlacedMap;
  readonly at: string | null;
  readonly chosen: Spot | null;
  /** The reader chose what is chosen. Otherwise the map is shown from its beginning. */
  readonly isWanted: boolean;
  /** Services whose names have what the reader types. */
  readonly found: ReadonlySet<string>;
  readonly seconds: number;
  readonly tracesOver: (edge: PlacedEdge) => string;
  readonly nodeLink: (name: string) => string;
}

const kindTexts = { database: 'database', messaging: 'broker', outside: 'sends no spans' } as const;
/** px, of few calls and of many */
const lineWidths = { detailed: [1.5, 6], dense: [1, 3] } as const;

export function Drawing({ map, at, chosen, isWanted, found, seconds, tracesOver, nodeLink }: DrawingProps) {
  const view = useRef<HTMLDivElement>(null);
  const drawing = useRef<HTMLDivElement>(null);
  const port = useRef<Viewport | null>(null);
  const seen = useRef<PlacedMap | null>(null);
  /** The service under the mouse, or with the focus. */
  const [pointed, setPointed] = useState<string | null>(null);
  useLayoutEffect(() => {
    if (view.current === null || drawing.current === null) return undefined;
    port.current = new Viewport(view.current, drawing.current, map);
    const stop = new AbortController();
    port.current.listen(stop.signal);
    return () => stop.abort();
  }, [map]);
  const key = JSON.stringify(chosen);
  useEffect(() => {
    setPointed(null);
    const isNew = seen.current !== map;
    seen.current = map;
    const current = isWanted ? view.current?.querySelector('[aria-current]') : null;
    if (current == null) return;
    // The sentence above a map that has just come is read first.
    if (isNew) port.current?.reveal(current);
    else current.scrollIntoView({ block: 'nearest', inline: 'nearest' });
  }, [key, map]);
  useShortcuts({
    closer: () => port.current?.closer(),
    farther: () => port.current?.farther(),
    wholeMap: () => port.current?.whole(),
    moveMap: (press) =>
      port.current?.move(
        Number(press.endsWith('Right')) - Number(press.endsWith('Left')),
        Number(press.endsWith('Down')) - Number(press.endsWith('Up')),
      ),
  });
  const lit: Spot | null = pointed !== null ? { name: pointed } : isWanted ? chosen : null;
  const isLit = (edge: PlacedEdge): boolean =>
    lit !== null && ('name' in lit ? [edge.from, edge.to].includes(lit.name) : edgeKey(edge) === edgeKey(lit));
  const near = new Set(map.edges.filter(isLit).flatMap(({ from, to }) => [from, to]));
  const most = Math.max(1, ...map.edges.map(({ calls }) => calls));
  const [widthMin, widthMax] = lineWidths[map.isDetailed ? 'detailed' : 'dense'];
  const isCurrent = (isIt: boolean) => (isIt ? { 'aria-current': 'true' as const } : {});
  return (
    <div
      ref={view}
      class={`map ${map.isDetailed ? '' : 'dense'} ${map.isTall ? 'tall' : ''} ${lit === null ? '' : 'lit'}`}
      onPointerLeave={() => setPointed(null)}
    >
      <div ref={drawing} style={{ width: `${map.width}px`, height: `${map.height}px` }}>
        <svg width={map.width} height={map.height} aria-hidden="true">
          {map.edges
            .toSorted((a, b) => Number(isLit(a)) - Number(isLit(b)) || alarm(a) - alarm(b))
            .map((edge) => (
              <path
                key={edgeKey(edge)}
                class={isLit(edge) ? 'lit' : ''}
                d={pathOf(edge.points, map.isTall)}
                style={{
                  stroke: alarmColour(edge, isLit(edge) && !map.isDetailed ? 'quiet' : 'bar'),
                  strokeWidth: `${widthMin + (widthMax - widthMin) * Math.sqrt(edge.calls / most)}px`,
                }}
              />
            ))}
        </svg>
        {map.nodes.map((node) => (
          <a
            key={node.name}
            class={`node ${node.kind} ${node.name === at ? 'middle' : ''} ${near.has(node.name) || found.has(node.name) ? 'near' : ''}`}
            href={nodeLink(node.name)}
            title={nameText(node.name)}
            style={boxOf(node, map)}
            onPointerEnter={({ pointerType }) => pointerType === 'mouse' && setPointed(node.name)}
            onFocus={() => setPointed(node.name)}
            {...isCurrent(chosen !== null && 'name' in chosen && chosen.name === node.name)}
          >
            <i {...(node.kind === 'service' ? { style: { background: getServiceColor(node.name) } } : {})} />
            <span>
              <bdi>{nameText(node.name)}</bdi>
              {node.kind === 'service' ? null : <small>{node.system ?? kindTexts[node.kind]}</small>}
            </span>
          </a>
        ))}
        {wordsOn(map, lit).map(({ edge, x, y }) => (
          <a
            key={edgeKey(edge)}
            class="edge"
            href={tracesOver(edge)}
            aria-label={`${nameText(edge.from)} calls ${nameText(edge.to)}: ${edgeFacts(edge, seconds)}`}
            title={edgeFacts(edge, seconds)}
            style={{ left: `${x}px`, top: `${y}px`, color: alarmColour(edge, 'quiet') }}
            {...isCurrent(chosen !== null && 'from' in chosen && edgeKey(chosen) === edgeKey(edge))}
          >
            {alarm(edge) === 0
              ? `${aboutText(edge)}${perSecondText(edge.calls / seconds)}/s`
              : `✕ ${shareText(edge.errors, edge.calls)}`}
          </a>
        ))}
      </div>
    </div>
  );
}

const boxOf = ({ x, y }: PlacedNode, { nodeWidth, nodeHeight }: PlacedMap) => ({
  left: `${x - nodeWidth / 2}px`,
  top: `${y - nodeHeight / 2}px`,
  width: `${nodeWidth}px`,
  height: `${nodeHeight}px`,
});
