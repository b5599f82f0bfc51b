/** What was used over time, side by side, with one cursor. Dragging chooses the time that the page is about. */
import type { Signal } from '@preact/signals';
import type { UsageAnswer, UsedOverTime } from '../../../src/common/http-answers.ts';
import { pushParameters } from '../../router.ts';
import { drawBars } from '../../charts/draw-series.ts';
import { type ChartCursor, TimeChart } from '../../charts/time-chart.tsx';
import { formatCompact, formatClock, formatCount, dollarText, toNs } from '../../format.ts';
import { settings } from '../../settings.ts';

interface Chart {
  readonly of: keyof UsedOverTime;
  readonly title: string;
  readonly text: (value: number) => string;
}

/** Phones show the first one that has something. */
const charts: readonly Chart[] = [
  { of: 'tokens', title: 'Tokens', text: formatCompact },
  { of: 'cost', title: 'Cost', text: dollarText },
  { of: 'calls', title: 'Calls', text: formatCount },
  { of: 'errors', title: 'Errors', text: formatCount },
];
/** If fewer calls fail, they do not fill the chart. */
const fullShare = 0.1;

export interface UsageChartsProps {
  readonly answer: Pick<UsageAnswer, 'fromMs' | 'stepMs' | 'overTime'>;
  readonly cursor: Signal<ChartCursor | null>;
  /** In this order. Absent: all. */
  readonly only?: readonly Chart['of'][];
}

export function UsageCharts({ answer: { fromMs, stepMs, overTime }, cursor, only }: UsageChartsProps) {
  const { zone } = settings.value;
  const timeOf = (step: number): number => fromMs + step * stepMs;
  const shown = only?.flatMap((name) => charts.filter(({ of }) => of === name)) ?? charts;
  return (
    <div class="charts used">
      {shown.map(({ of, title, text }) => {
        const values = overTime[of];
        const highest = Math.max(...values);
        if (highest === 0) return null;
        const most = of === 'errors' ? Math.max(highest, fullShare * Math.max(...overTime.calls)) : highest;
        const sum = (from?: number, to?: number): string =>
          text(values.slice(from, to).reduce((before, value) => before + value, 0));
        return (
          <TimeChart
            key={of}
            title={title}
            label={`${title} over time`}
            {...{ fromMs, stepMs, steps: values.length, cursor }}
            describe={(steps) =>
              steps === null
                ? sum()
                : `${formatClock(timeOf(steps.from), zone)} to ${formatClock(timeOf(steps.to), zone)}: ${sum(steps.from, steps.to)}`
            }
            draw={(area) => drawBars(area, values, most, of === 'errors' ? area.colors.error : area.colors.bar)}
            onSelect={({ from, to }) => pushParameters({ last: null, from: toNs(timeOf(from)), to: toNs(timeOf(to)) })}
          />
        );
      })}
    </div>
  );
}
