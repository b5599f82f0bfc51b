/** The waterfall view: one row per span, with names on the left and a timeline on the right. */
import type { ComponentType } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { defaultSettings, updateSettings, settings } from '../settings.ts';
import { usePointer } from './use-pointer.ts';
import { getRowElementId } from './row-elements.ts';
import type { TraceState } from './trace-state.ts';
import type { MinimapViewProps } from './minimap-view.tsx';
import { noIndex } from './trace.ts';
import { useTraceShortcuts } from './use-trace-shortcuts.ts';
import { useScene } from './use-scene.ts';
import { useWaterfall } from './use-waterfall.ts';
import { ResizeHandle } from './resize-handle.tsx';

export const noVisibleSpansMessage = 'No spans match the filter. Press Esc to clear it.';

export interface VisualizationProps {
  readonly state: TraceState;
  /** Navigates away from the trace. Called on Escape when nothing is open or selected. */
  readonly onLeave: () => void;
  /** Absent in saved traces. */
  readonly Minimap?: ComponentType<MinimapViewProps> | undefined;
}

export function WaterfallView({ state, onLeave, Minimap }: VisualizationProps) {
  const { refs, waterfall } = useWaterfall();
  const { scroller, spacer, names, bars, ruler } = refs;
  const minimap = useRef<HTMLCanvasElement>(null);
  useLayoutEffect(() => scroller.current?.focus({ preventScroll: true }), []);

  const scene = useScene(state);
  const { rows = null, cursor = noIndex } = scene ?? {};
  // These are layout effects, so that the rows are drawn in the same frame as the rest of the page.
  useLayoutEffect(() => {
    if (scene !== null) waterfall.current?.show(scene);
  });
  useLayoutEffect(() => {
    if (cursor !== noIndex) waterfall.current?.revealRow(cursor);
  }, [cursor, rows]);

  usePointer({ ...refs, minimap }, state, ({ clientY }) => waterfall.current?.findRow(clientY) ?? noIndex);
  useTraceShortcuts(state, { onLeave, getRowsPerPage: () => waterfall.current?.rowsPerPage ?? 1 });
  return (
    <div
      class="waterfall"
      style={{ '--names': `min(max(${settings.value.namesWidth}px, var(--fitted-names, 0px)), 60%)` }}
    >
      <ResizeHandle
        class="splitter"
        label="Resize name column"
        width={settings.value.namesWidth}
        minWidth={120}
        maxWidth={900}
        computeWidth={(clientX, { parentElement }) => clientX - (parentElement?.getBoundingClientRect().left ?? 0)}
        onResize={(width) => updateSettings({ namesWidth: width ?? defaultSettings.namesWidth })}
      />
      {Minimap === undefined ? null : <Minimap scene={scene} canvas={minimap} />}
      <div class="ruler">
        <span>Service and operation</span>
        <canvas ref={ruler} aria-hidden="true" title="Drag to zoom" />
      </div>
      <div
        ref={scroller}
        class="scroller"
        role="tree"
        aria-label="Spans"
        tabIndex={0}
        aria-activedescendant={cursor === noIndex ? undefined : getRowElementId(cursor)}
      >
        <div ref={spacer} class="tall">
          <div class="screen">
            <div ref={names} class="row-names" />
            <canvas ref={bars} class="bars" aria-hidden="true" />
          </div>
        </div>
      </div>
      {rows?.count === 0 ? <p class="page quiet">{noVisibleSpansMessage}</p> : null}
    </div>
  );
}
