/** Shows the same call in both traces, one above the other, on a common time scale. */
import '../../trace/trace.css';
import { useEffect, useMemo } from 'preact/hooks';
import { navigate, formatUrl } from '../../router.ts';
import { palette } from '../../colors.ts';
import { getServiceColors, rowHeightPx } from '../../trace/scene.ts';
import { noIndex, getSpanId } from '../../trace/trace.ts';
import { useWaterfall } from '../../trace/use-waterfall.ts';
import type { BreakdownLine, ComparedTrace } from './latency-breakdown.ts';
import { computeCommonExtentNs, type CallContext, buildCallContext } from './call-context.ts';

export interface CallContextPanelProps {
  readonly ids: readonly [a: string, b: string];
  readonly a: ComparedTrace;
  readonly b: ComparedTrace;
  readonly line: BreakdownLine;
}

export function CallContextPanel({ ids, a, b, line }: CallContextPanelProps) {
  const contexts = useMemo(() => [buildCallContext(a, line.a), buildCallContext(b, line.b)] as const, [a, b, line]);
  const extentNs = computeCommonExtentNs(contexts);
  return (
    <section class="places" aria-label="This call in both traces">
      <ContextWaterfall letter="A" id={ids[0]} span={line.a.span} context={contexts[0]} extentNs={extentNs} />
      <ContextWaterfall letter="B" id={ids[1]} span={line.b.span} context={contexts[1]} extentNs={extentNs} />
    </section>
  );
}

interface ContextWaterfallProps {
  readonly letter: string;
  readonly id: string;
  readonly span: number;
  readonly context: CallContext;
  readonly extentNs: number;
}

/** A waterfall with more rows than this scrolls. */
const maxVisibleRows = 12;

function ContextWaterfall({ letter, id, span, context, extentNs }: ContextWaterfallProps) {
  const { refs, waterfall } = useWaterfall();
  const { scroller, spacer, names, bars, ruler } = refs;
  const { trace, path, rows, cursor } = context;
  const buildSpanLink = (targetSpan: number, size = 1): string =>
    formatUrl({ path: `/ui/trace/${id}`, parameters: { [size > 1 ? 'group' : 'span']: getSpanId(trace, targetSpan) } });
  const themePalette = palette.value;
  useEffect(() => {
    const range = { from: -extentNs * 0.01, to: extentNs * 1.12 };
    const colors = getServiceColors(trace);
    waterfall.current?.show({ trace, path, rows, range, cursor, matches: null, colors, palette: themePalette });
    if (cursor !== noIndex) waterfall.current?.revealRow(cursor);
  }, [context, extentNs, themePalette]);
  // Clicking a row opens its span. Keyboard users can follow the link above the waterfall instead.
  useEffect(() => {
    const handleClick = ({ clientY }: MouseEvent): void => {
      const row = waterfall.current?.findRow(clientY) ?? noIndex;
      const clickedSpan = rows.span[row];
      if (clickedSpan !== undefined) navigate(buildSpanLink(clickedSpan, rows.size[row]));
    };
    scroller.current?.addEventListener('click', handleClick);
    return () => scroller.current?.removeEventListener('click', handleClick);
  }, [context]);
  return (
    <div class="waterfall">
      <p>
        <span class="badge accent">{letter}</span>{' '}
        {cursor === noIndex ? <span class="warn">This trace does not have the call. </span> : null}
        <a href={buildSpanLink(span)}>Open in trace</a>
      </p>
      <div class="ruler">
        <canvas ref={ruler} aria-hidden="true" />
      </div>
      <div
        ref={scroller}
        class="scroller"
        role="tree"
        aria-label={`Call in trace ${letter}`}
        tabIndex={0}
        style={{ height: `${Math.min(maxVisibleRows, rows.count) * rowHeightPx + 12}px` }}
      >
        <div ref={spacer} class="tall">
          <div class="screen">
            <div ref={names} id={`${letter}-`} class="row-names" />
            <canvas ref={bars} class="bars" aria-hidden="true" />
          </div>
        </div>
      </div>
    </div>
  );
}
