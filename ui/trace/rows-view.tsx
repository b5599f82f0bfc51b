/** The rows of a trace, with a bar for each: names at the left, time to the right. */
import { useEffect, useRef } from 'preact/hooks';
import { defaultSettings, updateSettings, settings } from '../settings.ts';
import { usePointer } from './pointer.ts';
import { idOfRow } from './row-elements.ts';
import type { TraceState } from './state.ts';
import { TimeStrip } from './time-strip.tsx';
import { none } from './trace.ts';
import { useTraceKeys } from './trace-keys.ts';
import { useScene } from './use-scene.ts';
import { type Parts, Waterfall } from './waterfall.ts';
import { WidthHandle } from './width-handle.tsx';

export const nothingShown = 'No span is shown. Esc shows all again.';

export interface DrawingProps {
  readonly state: TraceState;
  /** Leaves the trace: what Escape does when nothing is open or selected. */
  readonly leave: () => void;
}

export function RowsView({ state, leave }: DrawingProps) {
  const scroller = useRef<HTMLDivElement>(null);
  const tall = useRef<HTMLDivElement>(null);
  const names = useRef<HTMLDivElement>(null);
  const bars = useRef<HTMLCanvasElement>(null);
  const ruler = useRef<HTMLCanvasElement>(null);
  const minimap = useRef<HTMLCanvasElement>(null);
  const waterfall = useRef<Waterfall | null>(null);

  useEffect(() => {
    const parts = { scroller, tall, names, bars, ruler, minimap };
    const elements = Object.fromEntries(Object.entries(parts).map(([name, { current }]) => [name, current]));
    const made = new Waterfall(elements as unknown as Parts);
    waterfall.current = made;
    scroller.current?.focus({ preventScroll: true });
    return () => made.close();
  }, []);

  const scene = useScene(state);
  const { rows = null, cursor = none } = scene ?? {};
  useEffect(() => {
    if (scene !== null) waterfall.current?.show(scene);
  });
  useEffect(() => {
    if (cursor !== none) waterfall.current?.reveal(cursor);
  }, [cursor, rows]);

  usePointer(
    { scroller, names, bars, ruler, minimap },
    state,
    ({ clientY }) => waterfall.current?.rowAt(clientY) ?? none,
  );
  useTraceKeys(state, { leave, page: () => waterfall.current?.page ?? 1 });
  return (
    <div class="waterfall" style={{ '--names': `min(${settings.value.namesWidth}px, 60%)` }}>
      <WidthHandle
        class="splitter"
        label="Width of the names"
        width={settings.value.namesWidth}
        least={120}
        most={900}
        widthAt={(clientX, { parentElement }) => clientX - (parentElement?.getBoundingClientRect().left ?? 0)}
        set={(width) => updateSettings({ namesWidth: width ?? defaultSettings.namesWidth })}
      />
      <TimeStrip trace={scene?.trace} minimap={minimap} ruler={ruler} />
      <div
        ref={scroller}
        class="scroller"
        role="tree"
        aria-label="Spans"
        tabIndex={0}
        {...(cursor === none ? {} : { 'aria-activedescendant': idOfRow(cursor) })}
      >
        <div ref={tall} class="tall">
          <div class="screen">
            <div ref={names} class="row-names" />
            <canvas ref={bars} class="bars" aria-hidden="true" />
          </div>
        </div>
      </div>
      {rows?.count === 0 ? <p class="page quiet">{nothingShown}</p> : null}
    </div>
  );
}
