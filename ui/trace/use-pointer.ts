/** Mouse handling for the waterfall and flame graph: select, collapse and zoom. Each action also has a shortcut. */
import type { RefObject } from 'preact';
import { useEffect } from 'preact/hooks';
import type { TraceState } from './trace-state.ts';
import { noIndex } from './trace.ts';

interface PointerTargets {
  readonly scroller: RefObject<HTMLElement | null>;
  /** Absent in the flame graph, which draws names inside the bars. */
  readonly names?: RefObject<HTMLElement | null>;
  readonly bars: RefObject<HTMLCanvasElement | null>;
  readonly ruler: RefObject<HTMLCanvasElement | null>;
  readonly minimap: RefObject<HTMLCanvasElement | null>;
}

/** In viewport coordinates. */
type Point = Pick<MouseEvent, 'clientX' | 'clientY'>;

/** A shorter movement counts as a click. */
const dragThresholdPx = 4;

export function usePointer(targets: PointerTargets, state: TraceState, findRow: (point: Point) => number): void {
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    const { names, bars, ruler, minimap, scroller } = targets;

    names?.current?.addEventListener(
      'click',
      (event) => {
        const { target } = event;
        const row = findRow(event);
        if (row === noIndex || (getSelection()?.toString() ?? '') !== '') return;
        if (target instanceof Element && target.classList.contains('twist')) state.toggleRow(row);
        else state.selectRow(row);
      },
      { signal },
    );
    const handleDoubleClick = (event: MouseEvent): void => {
      state.selectRow(findRow(event));
      state.zoomToSelection();
    };
    names?.current?.addEventListener('dblclick', handleDoubleClick, { signal });
    bars.current?.addEventListener('dblclick', handleDoubleClick, { signal });
    minimap.current?.addEventListener('dblclick', () => state.showRange(state.fullRange), { signal });

    /** Converts a horizontal position on a canvas to a time in the trace. */
    const toTimeNs = (canvas: HTMLCanvasElement, clientX: number): number => {
      const { left, width } = canvas.getBoundingClientRect();
      const range = canvas === minimap.current ? state.fullRange : state.range.peek();
      return range.from + ((clientX - left) / width) * (range.to - range.from);
    };
    for (const { current: canvas } of [bars, ruler, minimap]) {
      if (canvas === null) continue;
      canvas.addEventListener(
        'pointerdown',
        (downEvent) => {
          if (downEvent.button !== 0) return;
          canvas.setPointerCapture(downEvent.pointerId);
          const fromNs = toTimeNs(canvas, downEvent.clientX);
          const selectionBox = document.createElement('div');
          selectionBox.className = 'dragged';
          const { left, top, height } = canvas.getBoundingClientRect();
          Object.assign(selectionBox.style, {
            top: `${top}px`,
            height: `${height}px`,
            left: `${Math.max(left, downEvent.clientX)}px`,
          });
          const handleMove = ({ clientX }: PointerEvent): void => {
            if (Math.abs(clientX - downEvent.clientX) < dragThresholdPx && !selectionBox.isConnected) return;
            if (!selectionBox.isConnected) document.body.append(selectionBox);
            selectionBox.style.left = `${Math.min(clientX, downEvent.clientX)}px`;
            selectionBox.style.width = `${Math.abs(clientX - downEvent.clientX)}px`;
          };
          const handleEnd = (upEvent: PointerEvent): void => {
            canvas.removeEventListener('pointermove', handleMove);
            canvas.removeEventListener('pointerup', handleEnd);
            canvas.removeEventListener('pointercancel', handleEnd);
            const isDrag = selectionBox.isConnected;
            selectionBox.remove();
            if (upEvent.type === 'pointercancel') return;
            const toNs = toTimeNs(canvas, upEvent.clientX);
            if (isDrag) state.showRange({ from: Math.min(fromNs, toNs), to: Math.max(fromNs, toNs) });
            else if (canvas === bars.current && findRow(upEvent) !== noIndex) state.selectRow(findRow(upEvent));
          };
          canvas.addEventListener('pointermove', handleMove);
          canvas.addEventListener('pointerup', handleEnd);
          canvas.addEventListener('pointercancel', handleEnd);
        },
        { signal },
      );
    }
    // The wheel scrolls the rows. With Ctrl it zooms, and horizontal scrolling pans.
    scroller.current?.addEventListener(
      'wheel',
      (event) => {
        const canvas = bars.current;
        if (canvas === null) return;
        const isSideways = Math.abs(event.deltaX) > Math.abs(event.deltaY);
        if (!event.ctrlKey && !isSideways) return;
        event.preventDefault();
        if (event.ctrlKey) state.zoom(2 ** (event.deltaY / 200), toTimeNs(canvas, event.clientX));
        else state.pan(event.deltaX / canvas.clientWidth);
      },
      { signal, passive: false },
    );
    return () => controller.abort();
  }, [state]);
}
