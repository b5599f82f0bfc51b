/**
 * Print layout of a trace. On screen, only the visible rows exist and the bars are on a canvas, so a separate list is
 * rendered while the page is being printed.
 */
import { render } from 'preact';
import { useEffect } from 'preact/hooks';
import { type AxisRange, getRangeLength } from '../charts/range.ts';
import { formatCount, pluralize } from '../format.ts';
import { getServiceColors, type Scene } from './scene.ts';
import type { TraceState } from './trace-state.ts';
import { formatCall, formatSpanDuration, getEndNs, getServiceName, type Trace } from './trace.ts';
import { getRowSpans } from './rows.ts';
import { describeGap } from './trace-summary.ts';

/** About 20 pages. */
const maxPrintedRows = 1_000;

export function usePrintLayout(state: TraceState): void {
  useEffect(() => {
    const controller = new AbortController();
    const container = document.createElement('ol');
    container.className = 'printed';
    const mount = (): void => {
      const trace = state.loaded.peek()?.trace;
      const rows = state.rows.peek();
      if (trace === undefined || rows === null) return;
      document.body.append(container);
      render(<PrintedRows trace={trace} rows={rows} range={state.range.peek()} />, container);
    };
    const unmount = (): void => {
      render(null, container);
      container.remove();
    };
    addEventListener('beforeprint', mount, { signal: controller.signal });
    addEventListener('afterprint', unmount, { signal: controller.signal });
    return () => {
      controller.abort();
      unmount();
    };
  }, [state]);
}

function PrintedRows({ trace, rows, range }: Pick<Scene, 'trace' | 'rows' | 'range'>) {
  const colors = getServiceColors(trace);
  return (
    <>
      {rows.span.slice(0, maxPrintedRows).map((span, row) => {
        const members = getRowSpans(rows, row);
        const sumNs = members.reduce((sum, member) => sum + (trace.durationNs[member] ?? 0), 0);
        const gap = rows.gaps.get(row);
        const errorCount = members.filter((member) => trace.isError[member] === 1).length;
        return (
          <li key={row}>
            <span style={{ 'padding-left': `${Math.min(rows.depth[row] ?? 0, 16) * 9}px` }}>
              <span class="quiet">{gap === undefined ? getServiceName(trace, span) : describeGap(gap)}</span>{' '}
              {gap === undefined ? formatCall(trace, span) : ''}
              {members.length > 1 ? `×${formatCount(members.length)}` : ''}
              {errorCount > 0 ? <span class="error"> ✕ {formatCount(errorCount)}</span> : null}
            </span>
            <span class="number">{gap === undefined ? formatSpanDuration(trace, span, sumNs) : ''}</span>
            <span>
              {computePrintBars(trace, members, range).map(([left, right]) => (
                <i
                  key={left}
                  style={{
                    left: `${left}%`,
                    width: `${right - left}%`,
                    background: colors[trace.service[span] ?? 0] ?? '',
                  }}
                />
              ))}
            </span>
          </li>
        );
      })}
      {rows.count > maxPrintedRows ? <li>{pluralize(rows.count - maxPrintedRows, 'more row')} not printed</li> : null}
    </>
  );
}

/** Returns the bars of the spans as percentages of the range, merging bars too close to distinguish. */
export function computePrintBars(
  trace: Trace,
  members: readonly number[],
  range: AxisRange,
): [left: number, right: number][] {
  const toPercent = (ns: number): number =>
    Math.min(100, Math.max(0, (100 * (ns - range.from)) / Math.max(1, getRangeLength(range))));
  const bars: [number, number][] = [];
  for (const span of members) {
    const startNs = trace.startNs[span] ?? 0;
    if (startNs > range.to || getEndNs(trace, span) < range.from) continue;
    const [left, right] = [toPercent(startNs), toPercent(getEndNs(trace, span))];
    const previousBar = bars.at(-1);
    if (previousBar !== undefined && left - previousBar[1] < 0.2) previousBar[1] = Math.max(previousBar[1], right);
    else bars.push([left, right]);
  }
  return bars;
}
