/** Canvas helpers for high-DPI rendering and frame scheduling. */
import type { RefObject } from 'preact';
import { useEffect, useMemo, useRef } from 'preact/hooks';

/** Resizes the canvas to its CSS size and clears it. The returned context is scaled to CSS pixels. */
export function prepareCanvas(canvas: HTMLCanvasElement): {
  ctx: CanvasRenderingContext2D;
  width: number;
  height: number;
} {
  const { clientWidth: width, clientHeight: height } = canvas;
  const pixelRatio = devicePixelRatio;
  const [pixelWidth, pixelHeight] = [Math.round(width * pixelRatio), Math.round(height * pixelRatio)];
  const ctx = canvas.getContext('2d');
  if (ctx === null) throw new Error('this browser has no canvas');
  if (canvas.width !== pixelWidth || canvas.height !== pixelHeight) {
    canvas.width = pixelWidth;
    canvas.height = pixelHeight;
  }
  ctx.setTransform(pixelRatio, 0, 0, pixelRatio, 0, 0);
  ctx.clearRect(0, 0, width, height);
  return { ctx, width, height };
}

export const chartFont = "11px system-ui, 'Segoe UI', 'Noto Sans', 'DejaVu Sans', sans-serif";

/** Coalesces redraw requests, so that `draw` runs at most once per animation frame. */
export function createFrameScheduler(draw: () => void): { request: () => void; cancel: () => void } {
  let frameId = 0;
  return {
    request: () => {
      if (frameId !== 0) return;
      frameId = requestAnimationFrame(() => {
        frameId = 0;
        draw();
      });
    },
    cancel: () => cancelAnimationFrame(frameId),
  };
}

/** Calls `draw` in the frame after each render or resize of `element`. Returns a function to request a redraw. */
export function useRedraw(element: RefObject<Element | null>, draw: () => void): () => void {
  const latestDraw = useRef(draw);
  latestDraw.current = draw;
  const { request, cancel } = useMemo(() => createFrameScheduler(() => latestDraw.current()), []);
  useEffect(request);
  useEffect(() => {
    const observer = new ResizeObserver(request);
    if (element.current !== null) observer.observe(element.current);
    return () => {
      observer.disconnect();
      cancel();
    };
  }, []);
  return request;
}
