/** The same place in both traces, one above the other, on one time scale. */
import '../../trace/trace.css';
import { useEffect, useMemo, useRef } from 'preact/hooks';
import { navigate, formatUrl } from '../../router.ts';
import { palette } from '../../colors.ts';
import { assignServiceColors, rowHeight } from '../../trace/scene.ts';
import { none, getSpanId } from '../../trace/trace.ts';
import { Waterfall } from '../../trace/waterfall.ts';
import type { Line, Side } from './bill.ts';
import { commonLength, type Surroundings, surroundingsOf } from './place.ts';

export interface PlacePanelProps {
  readonly ids: readonly [a: string, b: string];
  readonly a: Side;
  readonly b: Side;
  readonly line: Line;
}

export function PlacePanel({ ids, a, b, line }: PlacePanelProps) {
  const places = useMemo(() => [surroundingsOf(a, line.a), surroundingsOf(b, line.b)] as const, [a, b, line]);
  const lengthNs = commonLength(places);
  return (
    <section class="places" aria-label="Both places, on one time scale">
      <OnePlace letter="A" id={ids[0]} span={line.a.span} around={places[0]} lengthNs={lengthNs} />
      <OnePlace letter="B" id={ids[1]} span={line.b.span} around={places[1]} lengthNs={lengthNs} />
    </section>
  );
}

interface OnePlaceProps {
  readonly letter: string;
  readonly id: string;
  readonly span: number;
  readonly around: Surroundings;
  readonly lengthNs: number;
}

/** More rows scroll. */
const rowsMost = 12;

function OnePlace({ letter, id, span, around, lengthNs }: OnePlaceProps) {
  const scroller = useRef<HTMLDivElement>(null);
  const tall = useRef<HTMLDivElement>(null);
  const names = useRef<HTMLDivElement>(null);
  const bars = useRef<HTMLCanvasElement>(null);
  const ruler = useRef<HTMLCanvasElement>(null);
  const waterfall = useRef<Waterfall | null>(null);
  useEffect(() => {
    const parts = [scroller.current, tall.current, names.current, bars.current, ruler.current] as const;
    const [scrolls, high, left, right, top] = parts;
    if (scrolls === null || high === null || left === null || right === null || top === null) return undefined;
    const made = new Waterfall({
      scroller: scrolls,
      spacer: high,
      names: left,
      bars: right,
      ruler: top,
      minimap: null,
    });
    waterfall.current = made;
    return () => made.close();
  }, []);
  const { trace, path, rows, cursor } = around;
  const addressOf = (one: number, size = 1): string =>
    formatUrl({ path: `/ui/trace/${id}`, parameters: { [size > 1 ? 'group' : 'span']: getSpanId(trace, one) } });
  const look = palette.value;
  useEffect(() => {
    const range = { from: -lengthNs * 0.01, to: lengthNs * 1.12 };
    waterfall.current?.show({
      trace,
      path,
      rows,
      range,
      cursor,
      matches: null,
      colors: assignServiceColors(trace),
      palette: look,
    });
    if (cursor !== none) waterfall.current?.reveal(cursor);
  }, [around, lengthNs, look]);
  // The keyboard has the link above.
  useEffect(() => {
    const open = ({ clientY }: MouseEvent): void => {
      const row = waterfall.current?.findRow(clientY) ?? none;
      const clicked = rows.span[row];
      if (clicked !== undefined) navigate(addressOf(clicked, rows.size[row]));
    };
    scroller.current?.addEventListener('click', open);
    return () => scroller.current?.removeEventListener('click', open);
  }, [around]);
  return (
    <div class="waterfall">
      <p>
        <b>{letter}</b> {cursor === none ? <span class="warn">There is no such call here. </span> : null}
        <a href={addressOf(span)}>open it in its trace</a>
      </p>
      <div class="ruler">
        <canvas ref={ruler} aria-hidden="true" />
      </div>
      <div
        ref={scroller}
        class="scroller"
        role="tree"
        aria-label={`The place in ${letter}`}
        tabIndex={0}
        style={{ height: `${Math.min(rowsMost, rows.count) * rowHeight + 12}px` }}
      >
        <div ref={tall} class="tall">
          <div class="screen">
            <div ref={names} id={`${letter}-`} class="row-names" />
            <canvas ref={bars} class="bars" aria-hidden="true" />
          </div>
        </div>
      </div>
    </div>
  );
}
