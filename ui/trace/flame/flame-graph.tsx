/** The rows of a trace as a flame graph: nothing but time and calls, at the full width of the page. */
import { useEffect, useMemo, useRef } from 'preact/hooks';
import { prepareCanvas, oncePerFrame } from '../../charts/canvas.ts';
import { rangeLength } from '../../charts/range.ts';
import { formatDuration } from '../../format.ts';
import { Minimap } from '../minimap.ts';
import { usePointer } from '../pointer.ts';
import { idOfRow } from '../row-elements.ts';
import { type DrawingProps, nothingShown } from '../rows-view.tsx';
import { type Scene, spoken } from '../scene.ts';
import { TimeStrip } from '../time-strip.tsx';
import { none, saidOf } from '../trace.ts';
import { useTraceKeys } from '../trace-keys.ts';
import { useScene } from '../use-scene.ts';
import { drawRuler } from '../waterfall.ts';
import { boxAt, drawFlame, type FlameScene } from './draw-flame.ts';
import { boxHeight, flameLayout } from './flame-layout.ts';

const nearPx = 2;
/** Rows that PageDown goes over. */
const pageRows = 15;

export function FlameGraph({ state, leave }: DrawingProps) {
  const scroller = useRef<HTMLDivElement>(null);
  const bars = useRef<HTMLCanvasElement>(null);
  const ruler = useRef<HTMLCanvasElement>(null);
  const minimap = useRef<HTMLCanvasElement>(null);
  const now = useScene(state);
  const { trace, rows } = now ?? {};
  const layout = useMemo(
    () => (trace === undefined || rows === undefined ? null : flameLayout(trace, rows)),
    [trace, rows],
  );
  const scene = useRef<FlameScene | null>(null);
  scene.current = now === null || layout === null ? null : { ...now, layout };

  const frame = useMemo(() => {
    let strip: Minimap | null = null;
    return oncePerFrame(() => {
      const [canvas, axis, map] = [bars.current, ruler.current, minimap.current];
      if (scene.current === null || canvas === null || axis === null || map === null) return;
      strip ??= new Minimap(map);
      strip.draw(scene.current.trace, scene.current.range, scene.current);
      drawRuler(axis, scene.current);
      const { ctx, width, height } = prepareCanvas(canvas);
      drawFlame(ctx, scene.current, { width, height, top: scroller.current?.scrollTop ?? 0 });
    });
  }, []);
  useEffect(() => frame.request());
  useEffect(() => {
    const resized = new ResizeObserver(() => frame.request());
    if (scroller.current !== null) resized.observe(scroller.current);
    scroller.current?.focus({ preventScroll: true });
    return () => {
      resized.disconnect();
      frame.cancel();
    };
  }, []);

  const cursor = now?.cursor ?? none;
  const selected = layout?.top[cursor] ?? none;
  useEffect(() => {
    const element = scroller.current;
    if (element === null || selected === none) return;
    const [top, height] = [element.scrollTop, element.clientHeight];
    if (selected < top || selected + boxHeight > top + height) element.scrollTop = selected - height / 3;
  }, [selected]);

  const boxUnder = ({ clientX, clientY }: Pick<MouseEvent, 'clientX' | 'clientY'>): ReturnType<typeof boxAt> => {
    const area = bars.current?.getBoundingClientRect();
    if (scene.current === null || area === undefined) return null;
    const { range } = scene.current;
    const nsPerPx = rangeLength(range) / area.width;
    return boxAt(scene.current, {
      y: clientY - area.top + (scroller.current?.scrollTop ?? 0),
      ns: range.from + (clientX - area.left) * nsPerPx,
      nearNs: nearPx * nsPerPx,
    });
  };
  usePointer({ scroller, bars, ruler, minimap }, state, (at) => boxUnder(at)?.row ?? none);
  useTraceKeys(state, { leave, page: () => pageRows });
  const name = (event: PointerEvent): void => {
    const found = boxUnder(event);
    if (!(event.currentTarget instanceof HTMLElement) || trace === undefined) return;
    event.currentTarget.title =
      found === null ? '' : `${saidOf(trace, found.span)}\n${formatDuration(trace.durationNs[found.span] ?? 0)}`;
  };
  return (
    <div class="waterfall" style={{ '--names': '0px' }}>
      <TimeStrip trace={trace} minimap={minimap} ruler={ruler} />
      <div
        ref={scroller}
        class="scroller"
        role="tree"
        aria-label="Spans, as a flame graph"
        tabIndex={0}
        {...(cursor === none ? {} : { 'aria-activedescendant': idOfRow(cursor) })}
        onScroll={frame.request}
      >
        {now === null ? null : <Spoken scene={now} />}
        <div class="tall" style={{ height: `${(layout?.height ?? 0) + 12}px` }}>
          <div class="screen">
            <canvas ref={bars} class="bars" aria-hidden="true" onPointerMove={name} />
          </div>
        </div>
      </div>
      {rows?.count === 0 ? <p class="page quiet">{nothingShown}</p> : null}
    </div>
  );
}

/** The selected row, or the first one, for those who do not see the drawing. */
function Spoken({ scene }: { readonly scene: Scene }) {
  const { trace, rows, cursor } = scene;
  const row = Math.max(cursor, 0);
  const span = rows.span[row];
  return span === undefined ? null : (
    <div id={idOfRow(row)} class="spoken" role="treeitem" aria-selected={row === cursor}>
      {saidOf(trace, span)} {spoken(scene, row)}
    </div>
  );
}
