/** Shows what a draft rule would have done over past data. */
import { useSignal } from '@preact/signals';
import { useEffect, useState } from 'preact/hooks';
import type { AlertBacktest, AlertCoverage, AlertTestResponse } from '../../../src/common/alert-types.ts';
import { isRangeName } from '../../../src/common/calendar.ts';
import { getMeasureUnit } from '../../../src/common/measures.ts';
import { tenantHeader } from '../../../src/common/tenants.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { ApiError } from '../../api.ts';
import { drawLine } from '../../charts/draw-line.ts';
import { type ChartCursor, type PlotArea, TimeChart } from '../../charts/time-chart.tsx';
import { buildSignedAxis } from '../../charts/value-axis.ts';
import { capitalize, formatClock, pluralize } from '../../format.ts';
import { runLongQuery } from '../../long-query.ts';
import { currentLocation } from '../../router.ts';
import { settings } from '../../settings.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { EmptyState } from '../../shared/layout.tsx';
import { getPeriod, isPreset, periodOptions, type PeriodPreset } from '../../shared/period.ts';
import { SegmentedControl } from '../../shared/segmented-control.tsx';
import { QueryProgress } from '../../shared/query-progress.tsx';
import { useLongQuery } from '../../shared/use-long-query.ts';
import { debounce } from '../../shared/use-request.ts';
import { formatMeasureTick, formatMeasureValue, tryParseMeasure } from '../explore/measure-format.ts';
import { fetchFromCells } from './fetch-cells.ts';
import { FiredTraces } from './fired-traces.tsx';
import { CoverageLosses, RuleWarnings } from './rule-coverage.tsx';
import { parseThresholdLimit } from './rule-draft.ts';

const typingPauseMs = 500;

const calendarOptions = [
  { value: 'yesterday', label: 'Yesterday', title: 'Yesterday' },
  { value: 'last-week', label: 'Last week', title: 'Last week, from Monday' },
] as const;

/** `page` is the range of the page behind the dialog, unless that is a preset. */
type PeriodChoice = PeriodPreset | (typeof calendarOptions)[number]['value'] | 'page';

interface BacktestProps extends Readonly<Record<'yaml' | 'tenant' | 'threshold', string>> {
  /** Reports whether the node has found the rule invalid, and would reject a file that contains it. */
  readonly onRejectedChange: (isRejected: boolean) => void;
}

export function Backtest({ yaml, tenant, threshold, onRejectedChange }: BacktestProps) {
  const page = getPeriod(currentLocation.value);
  const preset = page.last !== null && isPreset(page.last) ? page.last : null;
  const [choice, setChoice] = useState<PeriodChoice>(preset ?? 'page');
  const pageOption = { value: 'page', label: 'Page', title: capitalize(page.label) } as const;
  const choices = [...(preset === null ? [pageOption] : []), ...periodOptions, ...calendarOptions];
  const getParameters = (): Readonly<Record<string, string>> => {
    if (choice === 'page') return page.getParameters();
    if (!isRangeName(choice)) return { from: `now-${choice}` };
    return getPeriod({ path: '', parameters: { range: choice } }).getParameters();
  };
  const request = useLongQuery(`${choice} ${yaml}`, async (control) => {
    await debounce(control.signal, typingPauseMs);
    const headers = { 'content-type': 'application/json', [tenantHeader]: encodeURIComponent(tenant) };
    const options = { method: 'POST', headers, body: JSON.stringify({ rules: yaml }) };
    return fetchFromCells('/api/v1/alerts/test', getParameters(), (path) =>
      runLongQuery<AlertTestResponse>(path, control, options),
    );
  });
  const { value, error, retry } = request;
  useEffect(() => onRejectedChange(error instanceof ApiError && error.code === 'bad-request'), [error]);
  return (
    <section class="backtest" aria-label="Backtest">
      <div class="rule-row">
        <h3>Backtest</h3>
        <SegmentedControl label="Backtest period" options={choices} value={choice} onChange={setChoice} />
      </div>
      <QueryProgress queries={[request]} />
      {error !== null ? (
        <ErrorMessage error={error} retry={retry} />
      ) : value === null && !request.isCancelled ? (
        <EmptyState title="Testing the rule…" />
      ) : null}
      {value?.failures.map((message) => (
        <p key={message} class="notice warn">
          {message}
        </p>
      ))}
      {value?.responses.flatMap(({ cellLabel, body }) =>
        body.rules.map((rule) => (
          <BacktestResult key={cellLabel} rule={rule} cellLabel={cellLabel} threshold={threshold} />
        )),
      )}
    </section>
  );
}

/** Claims that the rule would not have fired only if it examined something, and nothing was skipped. */
export function describeBacktest({
  kind,
  fired,
  skipped,
  examined,
}: Pick<AlertBacktest, 'kind' | 'fired' | 'skipped'> & Partial<AlertCoverage>): string {
  const isComplete = skipped.length === 0;
  if (fired === 0 && !isComplete) return 'The backtest is incomplete, so the rule may have fired.';
  if (fired === 0)
    return examined === 0
      ? 'The backtest examined nothing, so it does not show whether the rule works. Check the query and the tenant, or choose a longer period.'
      : 'The rule would not have fired.';
  const count = `${isComplete ? '' : 'at least '}${pluralize(fired, kind === 'trace' ? 'trace' : 'time')}`;
  return `The rule would have fired ${kind === 'trace' ? 'for ' : ''}${count}.`;
}

interface ResultProps {
  readonly rule: AlertBacktest;
  readonly threshold: string;
}

function BacktestResult({ rule, threshold, cellLabel }: ResultProps & { readonly cellLabel: string | null }) {
  const traces = rule.transitions.flatMap(({ traceId, timeMs }) =>
    traceId === undefined ? [] : { traceId, firedAtMs: timeMs },
  );
  return (
    <>
      <p class="sentence" role="status">
        {cellLabel === null ? '' : `${cellLabel}: `}
        {describeBacktest(rule)}
      </p>
      {rule.examined === 0 && rule.fired === 0 ? null : (
        <p class="quiet">
          {rule.summary} <CoverageLosses {...rule} late={0} />
        </p>
      )}
      <RuleWarnings warnings={[...rule.warnings, ...rule.skipped]} />
      {traces.length === 0 ? null : <FiredTraces traces={traces} tenant={rule.tenant} target="_blank" />}
      {rule.values.length === 0 ? null : <ThresholdChart rule={rule} threshold={threshold} />}
    </>
  );
}

function ThresholdChart({ rule: { values, transitions }, threshold }: ResultProps) {
  const cursor = useSignal<ChartCursor | null>(null);
  const measure = tryParseMeasure(threshold.replace(/[<>][^<>]*$/, ''));
  const unit = measure === null ? 'number' : getMeasureUnit(measure);
  const timesMs = values.map(({ timeMs }) => timeMs);
  const [fromMs = 0] = timesMs;
  const intervalsMs = timesMs.slice(1).map((timeMs, index) => timeMs - (timesMs[index] ?? 0));
  const stepMs = intervalsMs.length === 0 ? minuteMs : Math.min(...intervalsMs);
  const toStep = (timeMs: number): number => Math.round((timeMs - fromMs) / stepMs);
  // Skipped evaluations leave breaks in the line.
  const series = Array<number | null>(toStep(timesMs.at(-1) ?? 0) + 1).fill(null);
  for (const { timeMs, value } of values) series[toStep(timeMs)] = value;
  const limit = parseThresholdLimit(threshold);
  const axis = buildSignedAxis([...series, limit], (value) => formatMeasureTick(value, unit), unit === 'count' ? 1 : 0);
  const draw = (area: PlotArea): void => {
    const { ctx, height, stepWidth, colors } = area;
    ctx.fillStyle = colors.error;
    ctx.globalAlpha = 0.18;
    for (const [index, { state, timeMs }] of transitions.entries()) {
      const next = transitions[index + 1];
      const [start, end] = [toStep(timeMs), next === undefined ? series.length : toStep(next.timeMs)];
      if (state === 'firing') ctx.fillRect(start * stepWidth, 0, Math.max(1, (end - start) * stepWidth), height);
    }
    ctx.globalAlpha = 1;
    drawLine(
      area,
      series.map(() => limit),
      axis,
      { color: colors.error, isDashed: true },
    );
    drawLine(area, series, axis, { color: colors.accent });
  };
  return (
    <TimeChart
      title={threshold}
      label="The value at each evaluation"
      fromMs={fromMs}
      stepMs={stepMs}
      steps={series.length}
      axis={axis.labels}
      legend={[
        // A grouped rule has no single value.
        ...(series.some((value) => value !== null) ? [{ label: 'Value', color: 'var(--accent)', isLine: true }] : []),
        ...(limit === null ? [] : [{ label: 'Threshold', color: 'var(--error)', isLine: true }]),
        { label: 'Firing', color: 'color-mix(in srgb, var(--error) 30%, transparent)' },
      ]}
      cursor={cursor}
      describe={(steps) =>
        steps === null
          ? pluralize(values.length, 'evaluation')
          : `${formatClock(fromMs + steps.from * stepMs, settings.value.zone)}: ${formatMeasureValue(series[steps.from] ?? null, unit)}`
      }
      draw={draw}
    />
  );
}
