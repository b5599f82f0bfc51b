/** Charts of usage over time, with a shared cursor. Dragging over a chart sets the period of the page. */
import type { Signal } from '@preact/signals';
import type { UsageResponse, UsageSeries } from '../../../src/common/api-types.ts';
import { pushParameters } from '../../router.ts';
import { drawBars } from '../../charts/draw-series.ts';
import { type ChartCursor, TimeChart } from '../../charts/time-chart.tsx';
import { buildValueAxis } from '../../charts/value-axis.ts';
import { formatAxisDollars, formatCompact, formatClock, formatCount, formatDollars, toNs, toMs } from '../../format.ts';
import { settings } from '../../settings.ts';
import type { MarkedBody } from '../../long-query.ts';

interface ChartSpec {
  readonly metric: keyof UsageSeries;
  readonly title: string;
  readonly format: (value: number) => string;
}

/** Phones show only the first chart that has data. */
const chartSpecs: readonly ChartSpec[] = [
  { metric: 'tokens', title: 'Tokens', format: formatCompact },
  { metric: 'cost', title: 'Cost', format: formatDollars },
  { metric: 'calls', title: 'Calls', format: formatCount },
  { metric: 'errors', title: 'Errors', format: formatCount },
];
/** The error axis extends to at least this fraction of the peak call count. */
const minErrorAxisFraction = 0.1;

export interface UsageChartsProps {
  readonly response: MarkedBody<Pick<UsageResponse, 'fromMs' | 'stepMs' | 'overTime' | 'searchedTo'>>;
  readonly cursor: Signal<ChartCursor | null>;
  /** The charts to show, in order. Defaults to all. */
  readonly metrics?: readonly ChartSpec['metric'][];
}

export function UsageCharts({ response, cursor, metrics }: UsageChartsProps) {
  const { fromMs, stepMs, overTime, searchedTo, expiredToMs = 0 } = response;
  const countedFromMs = Math.max(fromMs, expiredToMs, searchedTo === null ? 0 : toMs(searchedTo));
  const { zone } = settings.value;
  const getStepStartMs = (step: number): number => fromMs + step * stepMs;
  const visibleCharts = metrics?.flatMap((name) => chartSpecs.filter(({ metric }) => metric === name)) ?? chartSpecs;
  return (
    <div class="card-grid usage-charts">
      {visibleCharts.map(({ metric, title, format }) => {
        const values = overTime[metric];
        const maxValue = Math.max(...values);
        if (maxValue === 0) return null;
        const axis = buildValueAxis(
          metric === 'errors' ? Math.max(maxValue, minErrorAxisFraction * Math.max(...overTime.calls)) : maxValue,
          metric === 'cost' ? formatAxisDollars : format,
          metric === 'cost' ? 0.0001 : 1,
        );
        const formatSum = (from?: number, to?: number): string =>
          format(values.slice(from, to).reduce((total, value) => total + value, 0));
        return (
          <TimeChart
            key={metric}
            title={title}
            axis={axis.labels}
            unsearched={[{ fromMs, toMs: countedFromMs }]}
            label={`${title} over time`}
            {...{ fromMs, stepMs, steps: values.length, cursor }}
            describe={(range) =>
              range === null
                ? `${formatSum()} total`
                : `${formatClock(getStepStartMs(range.from), zone)} to ${formatClock(getStepStartMs(range.to), zone)}: ${formatSum(range.from, range.to)}`
            }
            draw={(area) => drawBars(area, values, axis.max, metric === 'errors' ? area.colors.error : area.colors.bar)}
            onSelect={({ from, to }) =>
              pushParameters({ last: null, from: toNs(getStepStartMs(from)), to: toNs(getStepStartMs(to)) })
            }
          />
        );
      })}
    </div>
  );
}
