/** Mouse handling for the waterfall and flame graph: select, collapse and zoom. Each action also has a shortcut. */
import type { RefObject } from 'preact';
import { useEffect } from 'preact/hooks';
import type { TraceState } from './trace-state.ts';
import { none } from './trace.ts';

interface Surfaces {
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

export function usePointer(surfaces: Surfaces, state: TraceState, findRow: (point: Point) => number): void {
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    const { names, bars, ruler, minimap, scroller } = surfaces;

    names?.current?.addEventListener(
      'click',
      (event) => {
        const { target } = event;
        const row = findRow(event);
        if (row === none || (getSelection()?.toString() ?? '') !== '') return;
        if (target instanceof Element && target.classList.contains('twist')) state.toggle(row);
        else state.selectRow(row);
      },
      { signal },
    );
    const fit = (event: MouseEvent): void => {
      state.selectRow(findRow(event));
      state.fit();
    };
    names?.current?.addEventListener('dblclick', fit, { signal });
    bars.current?.addEventListener('dblclick', fit, { signal });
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
        (down) => {
          if (down.button !== 0) return;
          canvas.setPointerCapture(down.pointerId);
          const from = toTimeNs(canvas, down.clientX);
          const selectionBox = document.createElement('div');
          selectionBox.className = 'dragged';
          const { left, top, height } = canvas.getBoundingClientRect();
          Object.assign(selectionBox.style, {
            top: `${top}px`,
            height: `${height}px`,
            left: `${Math.max(left, down.clientX)}px`,
          });
          const move = ({ clientX }: PointerEvent): void => {
            if (Math.abs(clientX - down.clientX) < dragThresholdPx && !selectionBox.isConnected) return;
            if (!selectionBox.isConnected) document.body.append(selectionBox);
            selectionBox.style.left = `${Math.min(clientX, down.clientX)}px`;
            selectionBox.style.width = `${Math.abs(clientX - down.clientX)}px`;
          };
          const end = (up: PointerEvent): void => {
            canvas.removeEventListener('pointermove', move);
            canvas.removeEventListener('pointerup', end);
            canvas.removeEventListener('pointercancel', end);
            const isDrag = selectionBox.isConnected;
            selectionBox.remove();
            if (up.type === 'pointercancel') return;
            const to = toTimeNs(canvas, up.clientX);
            if (isDrag) state.showRange({ from: Math.min(from, to), to: Math.max(from, to) });
            else if (canvas === bars.current && findRow(up) !== none) state.selectRow(findRow(up));
          };
          canvas.addEventListener('pointermove', move);
          canvas.addEventListener('pointerup', end);
          canvas.addEventListener('pointercancel', end);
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
