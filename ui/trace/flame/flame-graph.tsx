/** Shows the rows of a trace as a full-width flame graph. */
import { useEffect, useMemo, useRef } from 'preact/hooks';
import { prepareCanvas, useRedraw } from '../../charts/canvas.ts';
import { getRangeLength } from '../../charts/range.ts';
import { MinimapView } from '../minimap-view.tsx';
import { usePointer } from '../use-pointer.ts';
import { getRowElementId } from '../row-elements.ts';
import { type VisualizationProps, noVisibleSpansMessage } from '../waterfall-view.tsx';
import { type Scene, describeRow } from '../scene.ts';
import { noIndex, formatSpanDuration, formatSpanLabel } from '../trace.ts';
import { useTraceShortcuts } from '../use-trace-shortcuts.ts';
import { useScene } from '../use-scene.ts';
import { drawRuler } from '../waterfall.ts';
import { hitTest, drawFlame, type FlameScene } from './draw-flame.ts';
import { boxHeightPx, computeFlameLayout } from './flame-layout.ts';

const hitTolerancePx = 2;
const rowsPerPage = 15;

export function FlameGraph({ state, onLeave }: VisualizationProps) {
  const scroller = useRef<HTMLDivElement>(null);
  const bars = useRef<HTMLCanvasElement>(null);
  const ruler = useRef<HTMLCanvasElement>(null);
  const minimap = useRef<HTMLCanvasElement>(null);
  const baseScene = useScene(state);
  const { trace, rows } = baseScene ?? {};
  const layout = useMemo(
    () => (trace === undefined || rows === undefined ? null : computeFlameLayout(trace, rows)),
    [trace, rows],
  );
  const scene = useRef<FlameScene | null>(null);
  scene.current = baseScene === null || layout === null ? null : { ...baseScene, layout };

  const redraw = useRedraw(scroller, () => {
    if (scene.current === null || bars.current === null || ruler.current === null) return;
    drawRuler(ruler.current, scene.current);
    const { ctx, width, height } = prepareCanvas(bars.current);
    drawFlame(ctx, scene.current, { width, height, top: scroller.current?.scrollTop ?? 0 });
  });
  useEffect(() => scroller.current?.focus({ preventScroll: true }), []);

  const cursor = baseScene?.cursor ?? noIndex;
  const selectedTopPx = layout?.top[cursor] ?? noIndex;
  useEffect(() => {
    const element = scroller.current;
    if (element === null || selectedTopPx === noIndex) return;
    const [top, height] = [element.scrollTop, element.clientHeight];
    if (selectedTopPx < top || selectedTopPx + boxHeightPx > top + height)
      element.scrollTop = selectedTopPx - height / 3;
  }, [selectedTopPx]);

  const findBoxUnderPointer = ({ clientX, clientY }: Pick<MouseEvent, 'clientX' | 'clientY'>) => {
    const area = bars.current?.getBoundingClientRect();
    if (scene.current === null || area === undefined) return null;
    const { range } = scene.current;
    const nsPerPx = getRangeLength(range) / area.width;
    return hitTest(scene.current, {
      y: clientY - area.top + (scroller.current?.scrollTop ?? 0),
      ns: range.from + (clientX - area.left) * nsPerPx,
      toleranceNs: hitTolerancePx * nsPerPx,
    });
  };
  usePointer({ scroller, bars, ruler, minimap }, state, (point) => findBoxUnderPointer(point)?.row ?? noIndex);
  useTraceShortcuts(state, { onLeave, getRowsPerPage: () => rowsPerPage });
  const updateTooltip = (event: PointerEvent): void => {
    const hit = findBoxUnderPointer(event);
    if (!(event.currentTarget instanceof HTMLElement) || trace === undefined) return;
    event.currentTarget.title =
      hit === null ? '' : `${formatSpanLabel(trace, hit.span)}\n${formatSpanDuration(trace, hit.span)}`;
  };
  return (
    <div class="waterfall" style={{ '--names': '0px' }}>
      <MinimapView scene={baseScene} canvas={minimap} />
      <div class="ruler">
        <canvas ref={ruler} aria-hidden="true" title="Drag to zoom" />
      </div>
      <div
        ref={scroller}
        class="scroller"
        role="tree"
        aria-label="Flame graph"
        tabIndex={0}
        aria-activedescendant={cursor === noIndex ? undefined : getRowElementId(cursor)}
        onScroll={redraw}
      >
        {baseScene === null ? null : <ScreenReaderRow scene={baseScene} />}
        <div class="tall" style={{ height: `${(layout?.height ?? 0) + 12}px` }}>
          <div class="screen">
            <canvas ref={bars} class="bars" aria-hidden="true" onPointerMove={updateTooltip} />
          </div>
        </div>
      </div>
      {rows?.count === 0 ? <p class="page quiet">{noVisibleSpansMessage}</p> : null}
    </div>
  );
}

/** Describes the selected row, or else the first row, for screen readers. */
function ScreenReaderRow({ scene }: { readonly scene: Scene }) {
  const { trace, rows, cursor } = scene;
  const row = Math.max(cursor, 0);
  const span = rows.span[row];
  return span === undefined ? null : (
    <div id={getRowElementId(row)} class="spoken" role="treeitem" aria-selected={row === cursor}>
      {formatSpanLabel(trace, span)} {describeRow(scene, row)}
    </div>
  );
}
