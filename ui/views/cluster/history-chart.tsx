/** Timeline of the last ten minutes: leadership, connectivity, and acknowledged spans per second. */
import type { ClusterInfo } from '../../cluster-status.ts';
import { computeTimeTicks } from '../../charts/time-ticks.ts';
import { buildValueAxis } from '../../charts/value-axis.ts';
import { formatCount } from '../../format.ts';
import { Card } from '../../shared/layout.tsx';
import { Legend } from '../../shared/legend.tsx';
import { settings } from '../../settings.ts';
import {
  getLeaderlessIntervals,
  getLeaderIntervals,
  formatMs,
  type ClusterHistoryResponse,
  getConnectedIntervals,
  type TimeInterval,
} from './cluster-history.ts';

const chartHeightPx = 72;

/** Width of the label of a leaderless gap, in percent of the chart's width. */
const labelWidthPercent = 7;

/** The possible window lengths. The chart uses the shortest one that covers the node's history. */
const windowMinutes = [1, 2, 5, 10] as const;

const legendItems = [
  { label: 'Leader', color: 'var(--accent)' },
  { label: 'Connected', color: 'var(--bar)', isLine: true },
  { label: 'No leader', color: 'var(--warn)' },
];

export interface HistoryProps {
  readonly history: ClusterHistoryResponse;
  readonly status: ClusterInfo;
}

export function HistoryChart({ history, status }: HistoryProps) {
  const { stepMs, toMs, sinceMs } = history;
  const minutes = windowMinutes.find((count) => count * 60_000 >= toMs - sinceMs) ?? 10;
  const windowMs = minutes * 60_000;
  const spanCounts = history.spans.slice(-windowMs / stepMs);
  const fromMs = toMs - windowMs;
  const toPercent = (ms: number): number => (100 * (Math.min(Math.max(ms, fromMs), toMs) - fromMs)) / windowMs;
  const toBoxStyle = ({ fromMs: startMs, toMs: endMs }: TimeInterval): { left: string; width: string } => ({
    left: `${toPercent(startMs)}%`,
    width: `${toPercent(endMs) - toPercent(startMs)}%`,
  });
  const isVisible = ({ toMs: endMs }: TimeInterval): boolean => endMs > fromMs;
  const peakCount = Math.max(0, ...spanCounts);
  const maxCount = buildValueAxis(peakCount, formatCount, 1).max;
  // Omit the last second, which is still incomplete.
  const outlinePath = spanCounts
    .slice(0, -1)
    .map((count, index) => {
      const top = count === 0 ? chartHeightPx : Math.min(chartHeightPx - 1, chartHeightPx * (1 - count / maxCount));
      return `L${index} ${top.toFixed(1)}H${index + 1}`;
    })
    .join('');
  const gaps = getLeaderlessIntervals(history, status.stalledMs).filter(isVisible);
  /** Whether a gap ends so close to the right edge that its label must go on its left. */
  const isNearRightEdge = ({ toMs: endMs }: TimeInterval): boolean => toPercent(endMs) > 80;
  return (
    <Card
      title="Timeline"
      description={`Last ${minutes === 1 ? 'minute' : `${minutes} minutes`}, as seen by ${status.id}`}
      actions={<Legend items={legendItems} />}
    >
      <div class="lanes">
        {status.members.map(({ id, connected }) => (
          <div key={id} class="lane">
            <span class="truncate">{id}</span>
            <span class="track">
              {getConnectedIntervals(id, history, connected)
                .filter(isVisible)
                .map((interval) => (
                  <i key={interval.fromMs} class="connected" style={toBoxStyle(interval)} />
                ))}
              {getLeaderIntervals(id, history, status.stalledMs)
                .filter(isVisible)
                .map((interval) => (
                  <i key={interval.fromMs} class="leader" style={toBoxStyle(interval)} />
                ))}
            </span>
          </div>
        ))}
        <div class="lane throughput">
          <span>
            Spans/s
            <small aria-hidden="true">{formatCount(maxCount)}</small>
            <small aria-hidden="true">0</small>
          </span>
          <svg
            class="track"
            viewBox={`0 0 ${spanCounts.length} ${chartHeightPx}`}
            preserveAspectRatio="none"
            role="img"
            aria-label={`Committed spans per second, with a peak of ${formatCount(peakCount)}`}
          >
            <path d={`M0 ${chartHeightPx}${outlinePath}V${chartHeightPx}Z`} />
          </svg>
        </div>
        <div class="lane axis" aria-hidden="true">
          <span />
          <span class="track">
            {computeTimeTicks({ from: fromMs, to: toMs - windowMs / 50 }, 5, settings.value.zone).map(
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
            const [leftPercent, rightPercent] = [toPercent(gap.fromMs), toPercent(gap.toMs)];
            const nextGap = gaps[index + 1];
            // A label needs room up to the next gap, and twice as much if the next label extends toward it.
            const availableWidth = nextGap === undefined ? Infinity : toPercent(nextGap.fromMs) - leftPercent;
            const hasRoom =
              availableWidth > (nextGap !== undefined && isNearRightEdge(nextGap) ? 2 : 1) * labelWidthPercent;
            return (
              <i
                key={gap.fromMs}
                class={rightPercent - leftPercent > labelWidthPercent ? 'wide' : isNearRightEdge(gap) ? 'late' : ''}
                style={toBoxStyle(gap)}
              >
                {hasRoom ? <span>{formatMs(gap.toMs - gap.fromMs)}</span> : null}
              </i>
            );
          })}
        </div>
      </div>
    </Card>
  );
}
