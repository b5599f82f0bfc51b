/** Connects a `WaterfallRenderer` to the elements of a component. */
import { useLayoutEffect, useRef } from 'preact/hooks';
import { type WaterfallElements, WaterfallRenderer } from './waterfall.ts';

/** The component must attach every ref in `refs` on its first render. */
export function useWaterfall() {
  const refs = {
    scroller: useRef<HTMLDivElement>(null),
    spacer: useRef<HTMLDivElement>(null),
    names: useRef<HTMLDivElement>(null),
    bars: useRef<HTMLCanvasElement>(null),
    ruler: useRef<HTMLCanvasElement>(null),
  };
  const waterfall = useRef<WaterfallRenderer | null>(null);
  useLayoutEffect(() => {
    const elements = Object.fromEntries(Object.entries(refs).map(([name, { current }]) => [name, current]));
    waterfall.current = new WaterfallRenderer(elements as unknown as WaterfallElements);
    return () => waterfall.current?.close();
  }, []);
  return { refs, waterfall };
}
