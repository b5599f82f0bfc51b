/** `quorate services`: shows the rate, errors and duration (RED metrics) of each service or operation. */
import { connectionSettings, jsonSetting } from '../../../config/client-flags.ts';
import { formatDurationFlag, parseDurationMs } from '../../../config/flag-values.ts';
import { formatCountAccuracy, formatDuration } from '../../../common/format.ts';
import { mergeDurations, computeQuantileNs } from '../../../common/duration-histogram.ts';
import { defineSettings } from '../../../config/settings.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { fetchStatistics } from '../../client/fetch-statistics.ts';
import { formatShortTime } from '../../output/local-time.ts';
import { printAll } from '../../output/print.ts';
import {
  computeColumnLayout,
  renderSparkline,
  sparklineTitle,
  downsample,
  sumNumbers,
} from '../../output/sparkline.ts';
import { formatTable } from '../../output/table.ts';
import { sanitizeForTerminal, truncateToWidth, formatJsonLine } from '../../output/terminal-text.ts';
import { formatErrorRate, incompleteCountsHint } from './trace-groups.ts';
import { formatQueryString } from '../../client/trace-pages.ts';
import type { ApiResponse } from '../../../api/v1/client-types.ts';

type RedMetricsResponse = ApiResponse<'listServices'>;
type Series = RedMetricsResponse['series'][number];

/** The width of a row, excluding the name and the sparkline. */
const statisticsWidth = 48;
const minNameWidth = 15;

const servicesSettings = defineSettings({
  last: {
    kind: 'scalar',
    placeholder: 'AGE',
    description: 'Lookback period for the statistics, for example 15m or 24h.',
    parse: parseDurationMs,
    default: '1h',
  },
  json: jsonSetting,
  ...connectionSettings,
});

export const servicesCommand = defineClientCommand({
  command: 'services [name]',
  describe: 'Show request rate, errors and latency by service, or by operation for one service',
  args: { name: 'Service to break down by operation' },
  settings: servicesSettings,
  run: async ({ url, last: lookbackMs, json }, argv) => {
    const name = typeof argv['name'] === 'string' ? argv['name'] : null;
    const nowMs = Date.now();
    const parameters = formatQueryString({
      by: name === null ? null : 'operation',
      from: new Date(nowMs - lookbackMs).toISOString(),
      to: new Date(nowMs).toISOString(),
    });
    const { body, isPartial } = await fetchStatistics<RedMetricsResponse>(url, buildRequestPath(name, parameters));
    const { stepMs, series, more: hasMoreNames, counted: countAccuracy, summarisedFrom: countedFromMs } = body;
    const rows = series.map((item) => summarizeSeries(item, lookbackMs)).toSorted((a, b) => b.calls - a.calls);
    if (json) {
      const rowsKey = name === null ? 'services' : 'operations';
      await printAll([formatJsonLine({ lastMs: lookbackMs, stepMs, [rowsKey]: rows, more: hasMoreNames })]);
    } else if (rows.length === 0 && isPartial && hasMoreNames !== true) {
      await printAll(['No calls were found among the spans that were read.\n']);
    } else if (rows.length === 0) {
      const subject = name === null ? 'No service' : `No operation of ${sanitizeForTerminal(name)}`;
      const period = `in the last ${formatDurationFlag(lookbackMs)}`;
      await printAll([
        hasMoreNames === true
          ? `No per-name statistics are available ${period}, because there are too many names or they are too long. Use \`quorate trace search\` to find the calls.\n`
          : `${subject} was called ${period}. Widen the time range with --last${name === null ? '' : ', or check the name with `quorate services`'}.\n`,
      ]);
    } else {
      const notes = [
        hasMoreNames === true
          ? 'Some calls are not shown, because there are too many names or they are too long.\n'
          : '',
        countAccuracy === 'all'
          ? ''
          : `Some exports were received twice, so these counts are approximate (${formatCountAccuracy(countAccuracy)}).\n`,
        (countedFromMs ?? 0) > nowMs - lookbackMs
          ? `Since ${formatShortTime(countedFromMs ?? 0)}.${incompleteCountsHint}\n`
          : '',
      ];
      await printAll([`${renderRows(rows, name === null ? 'SERVICE' : 'OPERATION')}\n${notes.join('')}`]);
    }
  },
});

interface SeriesSummary {
  readonly name: string;
  readonly kind: string | undefined;
  readonly calls: number;
  readonly errors: number;
  readonly callsPerSecond: number;
  /** Null if there were no calls. */
  readonly p50Ns: number | null;
  readonly p95Ns: number | null;
  readonly p99Ns: number | null;
  readonly longestNs: number | null;
  /** The number of calls in each time step. */
  readonly overTime: readonly number[];
}

function summarizeSeries(
  { name, kind, calls: callsPerStep, errors: errorsPerStep, fineDurations }: Series,
  lookbackMs: number,
): SeriesSummary {
  const histogram = mergeDurations(fineDurations);
  const callCount = sumNumbers(callsPerStep);
  return {
    name,
    kind,
    calls: callCount,
    errors: sumNumbers(errorsPerStep),
    callsPerSecond: callCount / (lookbackMs / 1_000),
    p50Ns: computeQuantileNs(histogram, 0.5),
    p95Ns: computeQuantileNs(histogram, 0.95),
    p99Ns: computeQuantileNs(histogram, 0.99),
    longestNs: callCount === 0 ? null : histogram.longestNs,
    overTime: callsPerStep,
  };
}

function renderRows(rows: readonly SeriesSummary[], title: string): string {
  const { nameWidth, hasSparkline } = computeColumnLayout(minNameWidth, statisticsWidth);
  const names = rows.map(({ name }) => name);
  /** Appends the span kind if an operation has several kinds. */
  const formatName = ({ name, kind }: SeriesSummary): string => {
    const isUnique = kind === undefined || names.indexOf(name) === names.lastIndexOf(name);
    return `${sanitizeForTerminal(name) || '(unnamed)'}${isUnique ? '' : ` (${kind})`}`;
  };
  return formatTable(
    [title, 'CALLS/S', 'ERRORS', 'P50', 'P95', 'P99', ...(hasSparkline ? [sparklineTitle] : [])],
    rows.map((row) => [
      truncateToWidth(formatName(row), nameWidth),
      formatRate(row.callsPerSecond),
      formatErrorRate(row.errors, row.calls),
      ...[row.p50Ns, row.p95Ns, row.p99Ns].map((ns) => (ns === null ? '-' : formatDuration(BigInt(ns)))),
      ...(hasSparkline ? [renderSparkline(downsample(row.overTime, sparklineTitle.length))] : []),
    ]),
  );
}

function formatRate(perSecond: number): string {
  if (perSecond > 0 && perSecond < 0.01) return perSecond < 0.0001 ? '<0.0001' : perSecond.toPrecision(1);
  return perSecond.toFixed(perSecond >= 100 ? 0 : perSecond >= 10 ? 1 : 2);
}

/** A null `service` selects all services. `queryString` must start with `?`. */
function buildRequestPath(service: string | null, queryString: string): string {
  if (service === null) return `/api/v1/services${queryString}`;
  return `/api/v1/services/red${queryString}&service=${encodeURIComponent(service)}`;
}
