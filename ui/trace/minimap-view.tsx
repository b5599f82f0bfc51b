/** The minimap above the waterfall and the flame graph. `usePointer` handles dragging on it. */
import './minimap.css';
import type { RefObject } from 'preact';
import { useMemo, useRef } from 'preact/hooks';
import { useRedraw } from '../charts/canvas.ts';
import { getMinimapHeight, Minimap } from './minimap.ts';
import type { Scene } from './scene.ts';

export interface MinimapViewProps {
  readonly scene: Scene | null;
  readonly canvas: RefObject<HTMLCanvasElement | null>;
}

export function MinimapView({ scene, canvas }: MinimapViewProps) {
  const height = useMemo(() => getMinimapHeight(scene?.trace), [scene?.trace]);
  const minimap = useRef<Minimap | null>(null);
  useRedraw(canvas, () => {
    if (scene === null || canvas.current === null) return;
    minimap.current ??= new Minimap(canvas.current);
    minimap.current.draw(scene);
  });
  return (
    <canvas ref={canvas} class="minimap" aria-hidden="true" title="Drag to zoom" style={{ height: `${height}px` }} />
  );
}
