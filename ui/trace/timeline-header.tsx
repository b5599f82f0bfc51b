/** The minimap and the time ruler above the rows of a trace. */
import type { RefObject } from 'preact';
import { useMemo } from 'preact/hooks';
import { getMinimapHeight } from './minimap.ts';
import type { Trace } from './trace.ts';

interface TimelineHeaderProps {
  readonly trace: Trace | undefined;
  readonly minimap: RefObject<HTMLCanvasElement | null>;
  readonly ruler: RefObject<HTMLCanvasElement | null>;
}

export function TimelineHeader({ trace, minimap, ruler }: TimelineHeaderProps) {
  const height = useMemo(() => getMinimapHeight(trace), [trace]);
  return (
    <>
      <canvas ref={minimap} class="minimap" aria-hidden="true" title="Drag to zoom" style={{ height: `${height}px` }} />
      <div class="ruler">
        <canvas ref={ruler} aria-hidden="true" title="Drag to zoom" />
      </div>
    </>
  );
}
