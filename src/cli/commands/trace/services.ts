/** `quorate services`: how often each service or operation is called, how often it fails, and how long it takes. */
import { servicesSettings } from '../../../config/command-flags.ts';
import { formatAge } from '../../../config/flag-values.ts';
import { formatCountAccuracy, formatDuration } from '../../../common/format.ts';
import {
  type DurationHistogram,
  fromPowerOfTwoBuckets,
  joinedDurations,
  computeQuantileNs,
} from '../../../common/duration-histogram.ts';
import type { CountAccuracy } from '../../../common/api-types.ts';
import { defineCommand } from '../../command.ts';
import { fetchJson } from '../../client/fetch-json.ts';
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
import { sanitize, truncateToWidth, formatJsonLine } from '../../output/terminal-text.ts';
import { failedText, olderHint } from './trace-groups.ts';
import { formatQueryString } from '../../client/trace-pages.ts';

/** The answer of `GET /api/v1/services`, and of `/api/v1/services/NAME/red`. */
interface CallRates {
  readonly stepMs: number;
  readonly series: readonly Series[];
  /** There are more names than the node keeps. */
  readonly more?: true;
  /** Nodes before version 0.4.0 do not send these two. */
  readonly counted?: CountAccuracy;
  readonly summarisedFrom?: number | null;
}
interface Series {
  readonly name: string;
  /** Of an operation. */
  readonly kind?: string;
  /** One number for each step of time. */
  readonly calls: readonly number[];
  readonly errors: readonly number[];
  /** For each step: `[k]` calls took more than 2^(k-1) and at most 2^k nanoseconds. `[0]`: at most one. */
  readonly durations: readonly (readonly number[])[];
  /** The same, more finely. Nodes before version 0.4.0 do not send it. */
  readonly fineDurations?: readonly (DurationHistogram | null)[];
}

/** What a row takes besides the name and the bars. */
const figureColumns = 48;
const minNameColumns = 15;

export const services = defineCommand({
  command: 'services [name]',
  describe: 'Show calls, errors and durations of each service, or of each operation of one service',
  args: { name: 'A service: its operations are shown' },
  settings: servicesSettings,
  run: async ({ url, last: lastMs, json }, argv) => {
    const name = typeof argv['name'] === 'string' ? argv['name'] : null;
    const nowMs = Date.now();
    const parameters = formatQueryString({
      by: name === null ? null : 'operation',
      from: new Date(nowMs - lastMs).toISOString(),
      to: new Date(nowMs).toISOString(),
    });
    const path = name === null ? '/api/v1/services' : `/api/v1/services/${encodeURIComponent(name)}/red`;
    const {
      stepMs,
      series,
      more,
      counted = 'all',
      summarisedFrom = null,
    } = (await fetchJson(url, path + parameters)) as CallRates;
    const rows = series.map((one) => summaryOf(one, lastMs)).toSorted((a, b) => b.calls - a.calls);
    if (json) {
      const answer = { lastMs, stepMs, [name === null ? 'services' : 'operations']: rows, more };
      await printAll([formatJsonLine(answer)]);
    } else if (rows.length === 0) {
      const whose = name === null ? 'No service' : `No operation of ${sanitize(name)}`;
      const when = `in the last ${formatAge(lastMs)}`;
      await printAll([
        more === true
          ? `The node did not count the calls of each name ${when}, because their names were very long, or too many. \`quorate trace search\` finds them.\n`
          : `${whose} was called ${when}. Try a longer time with --last${name === null ? '' : ', or look for the name with `quorate services`'}.\n`,
      ]);
    } else {
      const notes = [
        more === true ? 'Some calls are missing here, because their names are very long, or too many.\n' : '',
        counted === 'all' ? '' : `Some exports came twice: these are ${formatCountAccuracy(counted)}.\n`,
        (summarisedFrom ?? 0) > nowMs - lastMs ? `Since ${formatShortTime(summarisedFrom ?? 0)}.${olderHint}\n` : '',
      ];
      await printAll([`${renderRows(rows, name === null ? 'SERVICE' : 'OPERATION')}\n${notes.join('')}`]);
    }
  },
});

interface Summary {
  readonly name: string;
  readonly kind: string | undefined;
  readonly calls: number;
  readonly errors: number;
  readonly callsPerSecond: number;
  /** null: nothing was measured. */
  readonly p50Ns: number | null;
  readonly p95Ns: number | null;
  readonly p99Ns: number | null;
  readonly longestNs: number | null;
  /** Calls in each step of time. */
  readonly overTime: readonly number[];
}

function summaryOf({ name, kind, calls, errors, durations, fineDurations }: Series, lastMs: number): Summary {
  const all = joinedDurations(fineDurations ?? durations.map(fromPowerOfTwoBuckets));
  const total = sumNumbers(calls);
  return {
    name,
    kind,
    calls: total,
    errors: sumNumbers(errors),
    callsPerSecond: total / (lastMs / 1_000),
    p50Ns: computeQuantileNs(all, 0.5),
    p95Ns: computeQuantileNs(all, 0.95),
    p99Ns: computeQuantileNs(all, 0.99),
    longestNs: total === 0 ? null : all.longestNs,
    overTime: calls,
  };
}

function renderRows(rows: readonly Summary[], title: string): string {
  const { nameColumns, hasSparkline } = computeColumnLayout({ minNameColumns, figureColumns });
  const names = rows.map(({ name }) => name);
  /** An operation can have spans of several kinds. */
  const titleOf = ({ name, kind }: Summary): string => {
    const isAlone = kind === undefined || names.indexOf(name) === names.lastIndexOf(name);
    return `${sanitize(name) || '(without a name)'}${isAlone ? '' : ` (${kind})`}`;
  };
  return formatTable(
    [title, 'CALLS/S', 'ERRORS', 'P50', 'P95', 'P99', ...(hasSparkline ? [sparklineTitle] : [])],
    rows.map(({ calls, errors, callsPerSecond, p50Ns, p95Ns, p99Ns, overTime }, row) => [
      truncateToWidth(titleOf(rows[row] as Summary), nameColumns),
      formatRate(callsPerSecond),
      failedText(errors, calls),
      ...[p50Ns, p95Ns, p99Ns].map((ns) => (ns === null ? '-' : formatDuration(BigInt(ns)))),
      ...(hasSparkline ? [renderSparkline(downsample(overTime, sparklineTitle.length))] : []),
    ]),
  );
}

function formatRate(perSecond: number): string {
  if (perSecond > 0 && perSecond < 0.01) return perSecond < 0.0001 ? '<0.0001' : perSecond.toPrecision(1);
  return perSecond.toFixed(perSecond >= 100 ? 0 : perSecond >= 10 ? 1 : 2);
}
