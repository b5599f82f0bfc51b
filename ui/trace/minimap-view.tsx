/** The minimap above the waterfall and the flame graph. `usePointer` handles dragging on it. */
import './minimap.css';
import type { RefObject } from 'preact';
import { useEffect, useMemo, useRef } from 'preact/hooks';
import { createFrameScheduler } from '../charts/canvas.ts';
import { getMinimapHeight, Minimap } from './minimap.ts';
import type { Scene } from './scene.ts';

export interface MinimapViewProps {
  readonly scene: Scene | null;
  readonly canvas: RefObject<HTMLCanvasElement | null>;
}

export function MinimapView({ scene, canvas }: MinimapViewProps) {
  const height = useMemo(() => getMinimapHeight(scene?.trace), [scene?.trace]);
  const latestScene = useRef(scene);
  latestScene.current = scene;
  const frameScheduler = useMemo(() => {
    let minimap: Minimap | null = null;
    return createFrameScheduler(() => {
      const { current: currentScene } = latestScene;
      if (currentScene === null || canvas.current === null) return;
      minimap ??= new Minimap(canvas.current);
      minimap.draw(currentScene.trace, currentScene.range, currentScene);
    });
  }, []);
  useEffect(() => frameScheduler.request());
  useEffect(() => {
    const observer = new ResizeObserver(frameScheduler.request);
    if (canvas.current !== null) observer.observe(canvas.current);
    return () => {
      observer.disconnect();
      frameScheduler.cancel();
    };
  }, []);
  return (
    <canvas ref={canvas} class="minimap" aria-hidden="true" title="Drag to zoom" style={{ height: `${height}px` }} />
  );
}
