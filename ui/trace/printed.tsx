/**
 * The rows of a trace on paper. On the screen, only the rows in sight exist, and all bars are on one canvas. So the printer gets
 * a list of its own, which is there while it prints.
 */
import { render } from 'preact';
import { useEffect } from 'preact/hooks';
import { type Range, rangeLength } from '../charts/range.ts';
import { formatCount, formatDuration } from '../format.ts';
import { coloursOf } from './scene.ts';
import type { TraceState } from './state.ts';
import { callOf, endOf, serviceOf, type Trace } from './trace.ts';
import type { Rows } from './rows.ts';
import { gapText } from './words.ts';

/** Some 20 pages. */
const rowsMost = 1_000;

export function usePrinter(state: TraceState): void {
  useEffect(() => {
    const stop = new AbortController();
    const paper = document.createElement('ol');
    paper.className = 'printed';
    const print = (): void => {
      const trace = state.opened.peek()?.trace;
      const rows = state.rows.peek();
      if (trace === undefined || rows === null) return;
      document.body.append(paper);
      render(<Printed trace={trace} rows={rows} range={state.range.peek()} />, paper);
    };
    const clean = (): void => {
      render(null, paper);
      paper.remove();
    };
    addEventListener('beforeprint', print, { signal: stop.signal });
    addEventListener('afterprint', clean, { signal: stop.signal });
    return () => {
      stop.abort();
      clean();
    };
  }, [state]);
}

function Printed({ trace, rows, range }: { readonly trace: Trace; readonly rows: Rows; readonly range: Range }) {
  const colours = coloursOf(trace);
  return (
    <>
      {rows.span.slice(0, rowsMost).map((span, row) => {
        const from = rows.from[row] ?? 0;
        const members = rows.members.slice(from, from + (rows.size[row] ?? 1));
        const sumNs = members.reduce((sum, one) => sum + (trace.durationNs[one] ?? 0), 0);
        const gap = rows.gaps.get(row);
        const failed = members.filter((one) => trace.isError[one] === 1).length;
        return (
          <li key={row}>
            <span style={{ 'padding-left': `${Math.min(rows.depth[row] ?? 0, 16) * 9}px` }}>
              <span class="quiet">{gap === undefined ? serviceOf(trace, span) : gapText(gap)}</span>{' '}
              {gap === undefined ? callOf(trace, span) : ''}
              {members.length > 1 ? `×${formatCount(members.length)}` : ''}
              {failed > 0 ? <span class="error"> ✕ {formatCount(failed)}</span> : null}
            </span>
            <span class="number">{gap === undefined ? formatDuration(sumNs) : ''}</span>
            <span>
              {barsOf(trace, members, range).map(([left, right]) => (
                <i
                  key={left}
                  style={{
                    left: `${left}%`,
                    width: `${right - left}%`,
                    background: colours[trace.service[span] ?? 0] ?? '',
                  }}
                />
              ))}
            </span>
          </li>
        );
      })}
      {rows.count > rowsMost ? <li>{formatCount(rows.count - rowsMost)} more rows are not printed.</li> : null}
    </>
  );
}

/** Where the bars of these spans are, in % of the range. Those that nobody could tell apart are one. */
export function barsOf(trace: Trace, members: readonly number[], range: Range): [left: number, right: number][] {
  const placeOf = (ns: number): number =>
    Math.min(100, Math.max(0, (100 * (ns - range.from)) / Math.max(1, rangeLength(range))));
  const bars: [number, number][] = [];
  for (const span of members) {
    const startNs = trace.startNs[span] ?? 0;
    if (startNs > range.to || endOf(trace, span) < range.from) continue;
    const [left, right] = [placeOf(startNs), placeOf(endOf(trace, span))];
    const before = bars.at(-1);
    if (before !== undefined && left - before[1] < 0.2) before[1] = Math.max(before[1], right);
    else bars.push([left, right]);
  }
  return bars;
}
