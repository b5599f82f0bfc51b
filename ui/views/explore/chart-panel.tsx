/** The charts of an Explore result, with their options and legend. */
import type { Signal } from '@preact/signals';
import { getNominalStepMs, parseCalendarStep } from '../../../src/common/calendar.ts';
import { durationOperand } from '../../../src/common/measures.ts';
import type { ChartCursor } from '../../charts/time-chart.tsx';
import { currentLocation, pushParameters } from '../../router.ts';
import { Legend, type LegendItem } from '../../shared/legend.tsx';
import { parseDurationMs } from '../../shared/period.ts';
import { SegmentedControl } from '../../shared/segmented-control.tsx';
import { SelectField } from '../../shared/select-field.tsx';
import { CreateRuleButton } from '../alerts/create-rule-button.tsx';
import { zoomOut } from './chart-actions.ts';
import { selectChartRows } from './chart-series.ts';
import { describeShift, parseShift } from './comparison-period.ts';
import { DistributionChart } from './distribution-chart.tsx';
import { exploreDefaults, parseExploreQuery } from './explore-query.ts';
import { type ExploreRow, getSwatchColor } from './explore-rows.ts';
import type { ExploreResult } from './fetch-result.ts';
import { MeasureChart } from './measure-chart.tsx';
import { isAdditive } from './measure-format.ts';
import type { KnownAttribute } from './term-suggestions.ts';

interface ChartPanelProps {
  readonly result: ExploreResult;
  readonly rows: readonly ExploreRow[];
  readonly attributes: readonly KnownAttribute[];
  readonly cursor: Signal<ChartCursor | null>;
  readonly activeId: Signal<string | null>;
}

const chartOptions = [
  { value: 'line', label: 'Lines' },
  { value: 'stacked', label: 'Stacked' },
  { value: 'heatmap', label: 'Heatmap' },
];
const compareOptions = Object.entries({ none: 'None', previous: 'Previous period', week: 'Last week' });
const maxOfferedSteps = 400;

const setOption = (name: keyof typeof exploreDefaults, value: string): void =>
  pushParameters({ [name]: value === exploreDefaults[name] ? null : value });

export function ChartPanel({ attributes, ...chartProps }: ChartPanelProps) {
  const { result, rows, cursor } = chartProps;
  const { measures, heatmap } = result.response;
  const query = parseExploreQuery(currentLocation.value);
  const { chart = exploreDefaults.chart, compare = '' } = currentLocation.value.parameters;
  const linkedShift = parseShift(compare);
  const steps = ['1s', '10s', '1m', '5m', '15m', '1h', '6h', '1d', '1w', '1mo'].filter((step) => {
    const calendarStep = parseCalendarStep(step);
    const count =
      result.period.durationMs /
      (calendarStep === null ? (parseDurationMs(step) ?? 1) : getNominalStepMs(calendarStep));
    return count >= 2 && count <= maxOfferedSteps;
  });
  const operands = [durationOperand, ...attributes.filter(({ isNumeric }) => isNumeric).map(({ key }) => key)];
  const isStacked = chart === 'stacked' && result.query.measures.some(isAdditive);
  const drawnRows = heatmap === undefined ? selectChartRows(rows, isStacked, null) : rows;
  const omittedLabels = rows
    .filter((row) => row.kind !== 'total' && !drawnRows.includes(row))
    .map(({ label }) => label);
  const chartCount = heatmap === undefined ? measures.length : 1;
  return (
    <section class="card flush explore-panel" aria-label="Charts">
      <header>
        <SegmentedControl
          label="Chart type"
          options={chartOptions}
          value={chart}
          onChange={(value) => setOption('chart', value)}
        />
        {query.heatmap === null ? null : (
          <SelectField
            label="Value"
            value={query.heatmap}
            options={operands.map((key) => [key, key])}
            onChange={(value) => pushParameters({ heatmap: value })}
          />
        )}
        <SelectField
          label="Step"
          value={query.step}
          options={[['auto', 'Auto'], ...steps.map((step) => [step, step] as const)]}
          onChange={(value) => setOption('step', value)}
        />
        <SelectField
          label="Compare"
          value={query.compare === null ? exploreDefaults.compare : compare}
          options={[
            ...compareOptions,
            ...(linkedShift === null ? [] : [[compare, describeShift(linkedShift)] as const]),
          ]}
          onChange={(value) => setOption('compare', value)}
        />
        <div class="toolbar">
          {result.period.last === null ? <button onClick={() => zoomOut(result)}>Zoom out</button> : null}
          <CreateRuleButton search={result.query} chart={{ result, rows }} />
        </div>
      </header>
      <div class="explore-charts" style={{ '--columns': chartCount === 4 ? 2 : Math.min(3, chartCount) }}>
        {heatmap === undefined ? (
          measures.map((measure, index) => (
            <MeasureChart
              key={measure.name}
              {...chartProps}
              measure={measure}
              index={index}
              prefersStack={chart === 'stacked'}
            />
          ))
        ) : (
          <DistributionChart result={result} heatmap={heatmap} cursor={cursor} />
        )}
      </div>
      <footer>
        <Legend items={buildLegend(result, drawnRows, isStacked)} />
        <p class="footnote">
          {omittedLabels.length === 0 ? '' : `Not drawn: ${omittedLabels.join(', ')}. `}
          {result.comparison?.hasSameSteps === false
            ? 'The comparison is not drawn, because its steps cover other days. '
            : ''}
          {result.response.timeZone === undefined ? '' : `Times are in ${result.response.timeZone}.`}
        </p>
      </footer>
    </section>
  );
}

function buildLegend(
  { response, comparison }: ExploreResult,
  rows: readonly ExploreRow[],
  isStacked: boolean,
): LegendItem[] {
  const items: LegendItem[] = [];
  if (response.heatmap === undefined) {
    for (const row of rows)
      if (row.color !== null || row.kind !== 'group')
        items.push({ label: row.label, color: getSwatchColor(row), isLine: !isStacked });
    const dashes = 'repeating-linear-gradient(90deg, var(--quiet) 0 4px, transparent 4px 6px)';
    if (comparison?.hasSameSteps === true)
      items.push({ label: describeShift(comparison.shift), color: dashes, isLine: true });
  }
  const hatching = 'repeating-linear-gradient(-45deg, transparent 0 2px, var(--faint) 2px 3px)';
  if (response.notSearched.length > 0) items.push({ label: 'Not fully searched', color: hatching });
  return items;
}
