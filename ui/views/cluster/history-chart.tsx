/** Timeline of the last ten minutes: leadership, connectivity, and acknowledged spans per second. */
import type { ClusterInfo } from '../../cluster-status.ts';
import { computeTimeTicks } from '../../charts/time-ticks.ts';
import { formatCount } from '../../format.ts';
import { settings } from '../../settings.ts';
import {
  getLeaderlessIntervals,
  getLeaderIntervals,
  formatMs,
  type ClusterHistory,
  getConnectedIntervals,
  type Interval,
} from './cluster-history.ts';

const chartHeight = 56;

/** In percent of the chart's width. */
const labelWidthPercent = 7;

/** A node that started recently shows a shorter window. */
const windowMinutes = [1, 2, 5, 10] as const;

export function HistoryChart({ history, status }: { readonly history: ClusterHistory; readonly status: ClusterInfo }) {
  const { stepMs, toMs, sinceMs } = history;
  const minutes = windowMinutes.find((count) => count * 60_000 >= toMs - sinceMs) ?? 10;
  const lengthMs = minutes * 60_000;
  const spanCounts = history.spans.slice(-lengthMs / stepMs);
  const fromMs = toMs - lengthMs;
  const toPercent = (ms: number): number => (100 * (Math.min(Math.max(ms, fromMs), toMs) - fromMs)) / lengthMs;
  const toBoxStyle = ({ fromMs: start, toMs: end }: Interval): { left: string; width: string } => ({
    left: `${toPercent(start)}%`,
    width: `${toPercent(end) - toPercent(start)}%`,
  });
  const isVisible = ({ toMs: end }: Interval): boolean => end > fromMs;
  const maxCount = Math.max(1, ...spanCounts);
  // Omit the last second, which is still incomplete.
  const outline = spanCounts
    .slice(0, -1)
    .map((count, index) => {
      const top = count === 0 ? chartHeight : Math.min(chartHeight - 1, chartHeight * (1 - count / maxCount));
      return `L${index} ${top.toFixed(1)}H${index + 1}`;
    })
    .join('');
  const gaps = getLeaderlessIntervals(history, status.stalledMs).filter(isVisible);
  /** Whether a gap ends so close to the right edge that its label must go on its left. */
  const isNearRightEdge = ({ toMs: end }: Interval): boolean => toPercent(end) > 80;
  return (
    <section class="past" aria-labelledby="past">
      <h2 id="past">
        {minutes === 1 ? 'The last minute' : `The last ${minutes} minutes`}, as {status.id} saw{' '}
        {minutes === 1 ? 'it' : 'them'}
      </h2>
      <div class="lanes">
        {status.members.map(({ id, connected }) => (
          <div key={id} class="lane">
            <span>{id}</span>
            <span class="track">
              {getConnectedIntervals(id, history, connected)
                .filter(isVisible)
                .map((interval) => (
                  <i key={interval.fromMs} class="here" style={toBoxStyle(interval)} />
                ))}
              {getLeaderIntervals(id, history, status.stalledMs)
                .filter(isVisible)
                .map((interval) => (
                  <i key={interval.fromMs} class="led" style={toBoxStyle(interval)} />
                ))}
            </span>
          </div>
        ))}
        <div class="lane">
          <span>
            spans/s{' '}
            <small>
              {status.mode === 'ap' ? 'copied, ' : ''}up to {formatCount(maxCount)}
            </small>
          </span>
          <svg
            class="track"
            viewBox={`0 0 ${spanCounts.length} ${chartHeight}`}
            preserveAspectRatio="none"
            role="img"
            aria-label={`Spans that a majority stored in each second, at most ${formatCount(maxCount)}`}
          >
            <path d={`M0 ${chartHeight}${outline}V${chartHeight}Z`} />
          </svg>
        </div>
        <div class="lane axis" aria-hidden="true">
          <span />
          <span class="track">
            {computeTimeTicks({ from: fromMs, to: toMs - lengthMs / 50 }, 5, settings.value.zone).map(
              ({ atMs: ms, text }) => (
                <span key={ms} style={{ left: `${toPercent(ms)}%` }}>
                  {text}
                </span>
              ),
            )}
          </span>
        </div>
        <div class="gaps" aria-hidden="true">
          {gaps.map((gap, index) => {
            const [from, to] = [toPercent(gap.fromMs), toPercent(gap.toMs)];
            const next = gaps[index + 1];
            // A label needs room up to the next gap, and twice as much if the next label extends toward it.
            const availableWidth = next === undefined ? Infinity : toPercent(next.fromMs) - from;
            const hasRoom = availableWidth > (next !== undefined && isNearRightEdge(next) ? 2 : 1) * labelWidthPercent;
            return (
              <i
                key={gap.fromMs}
                class={to - from > labelWidthPercent ? 'wide' : isNearRightEdge(gap) ? 'late' : ''}
                style={toBoxStyle(gap)}
              >
                {hasRoom ? <span>{formatMs(gap.toMs - gap.fromMs)}</span> : null}
              </i>
            );
          })}
        </div>
      </div>
    </section>
  );
}
