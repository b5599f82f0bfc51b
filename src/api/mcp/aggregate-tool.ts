/** The MCP tool `aggregate_spans`, which offers `GET /api/v1/aggregate` to agents. */
import { z } from 'zod';
import type { AggregateResponse } from '../../common/aggregate-response.ts';
import {
  aggregateFormats,
  formatAggregateCsv,
  formatAggregateRows,
  listAggregateNotes,
} from '../../common/aggregate-table.ts';
import { rangeNames } from '../../common/calendar.ts';
import { badRequest } from '../../common/errors.ts';
import { pluralize } from '../../common/format.ts';
import { measureSyntax } from '../../common/measures.ts';
import { formatZonedIsoTime } from '../../common/time-zone.ts';
import { nsPerMs } from '../../common/units.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import { noPrices } from '../prices/prices.ts';
import { runAggregateReport } from '../report/aggregate-report.ts';
import { resolveMeasureReport } from '../report/report-request.ts';
import type { QueryInputs } from '../alerts/warnings/rule-inputs.ts';
import { bindParameters } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { parseLast } from './lookback.ts';
import { formatIsoTime, toSingleLine } from './outline.ts';
import type { AddTool, McpOptions } from './tool-types.ts';
import { archiveArgument, runForSources } from './archive-argument.ts';

const maxGroups = 100;
const maxResultLength = 40_000;

export function addAggregateTool(
  addTool: AddTool,
  reads: TraceReadApi,
  { clock, prices = noPrices }: Pick<McpOptions, 'clock' | 'prices'>,
  checkQuery: (inputs: QueryInputs) => Promise<readonly string[]>,
): void {
  addTool(
    'aggregate_spans',
    'Computes counts, sums and percentiles of matching spans, by group and over time. Groups are ranked by the first measure.',
    {
      query: z.string().describe('Search query, in the syntax of find_traces'),
      measures: z.array(z.string()).default(['count']).describe(measureSyntax),
      by: z.array(z.string()).default([]).describe('Up to three keys, as in group_spans. root.KEY reads the root span'),
      step: z.string().optional().describe('Return a row for each step, such as 10m, 1d or 1mo'),
      last: z.string().optional().describe('Time range ending now, such as 7d. Defaults to 1h'),
      range: z.enum(rangeNames).optional().describe('Calendar range, instead of last'),
      timeZone: z
        .string()
        .optional()
        .describe('For range, step, and times without an offset, such as Europe/Berlin. Defaults to UTC'),
      from: z.string().optional().describe('Start of the time range (RFC 3339)'),
      to: z.string().optional().describe('Exclusive end of the time range (RFC 3339)'),
      order: z.enum(['desc', 'asc']).optional().describe('Sort order of the groups'),
      limit: z.number().int().min(1).max(maxGroups).optional().describe('Maximum number of groups'),
      format: z.enum(aggregateFormats).default('table').describe('csv and json give durations in nanoseconds'),
      archive: archiveArgument,
    },
    async ({ query, measures, limit, format, last, archive, ...rest }) => {
      const nowMs = clock.nowMs();
      const rawParameters = {
        ...rest,
        q: query,
        measure: measures,
        limit: limit?.toString(),
        archive: archive?.toString(),
      };
      const parameters = bindParameters(routes.aggregateSpans.query, rawParameters, nowMs);
      const { q } = parameters;
      if ([last, q.lastMs, rest.range, rest.from].filter((start) => (start ?? '') !== '').length > 1)
        throw badRequest('Specify only one of last, range, from, and last: in the query.');
      const lastMs = last === undefined ? q.lastMs : parseLast(last);
      const input = { query: { ...parameters, q: { ...q, lastMs } }, raw: rawParameters, nowMs };
      const report = resolveMeasureReport(input, 'chart');
      const request = { ...report.request, estimateCost: prices.computeCost.bind(prices) };
      const warnings = [
        ...report.warnings,
        ...(await checkQuery({ traces: q.traces, measures: request.measures, keys: parameters.by })),
      ];
      const { result } = await runForSources(reads, request, (reportReads) =>
        runAggregateReport(reportReads, null, { ...report, request, warnings }),
      );
      const text =
        format === 'json' ? JSON.stringify(result) : formatText(result, format, Number(request.time.fromNs / nsPerMs));
      if (text.length <= maxResultLength) return text;
      throw badRequest('The result is too large: use a longer step, a lower limit or fewer measures.');
    },
  );
}

/** The first step can start before `fromMs`. */
function formatText(result: AggregateResponse, format: 'table' | 'csv', fromMs: number): string {
  const { timeZone } = result;
  const formatTime = (ms: number): string =>
    timeZone === undefined ? formatIsoTime(BigInt(Math.floor(ms)) * nsPerMs) : formatZonedIsoTime(timeZone, ms);
  // A value with a line break could pass for the tool's own output.
  const groups = result.groups.map((group) => ({
    ...group,
    key: group.key.map((value) => value && toSingleLine(value)),
  }));
  const lines =
    format === 'csv'
      ? formatAggregateCsv({ ...result, groups }, formatTime)
          .split('\r\n')
          .slice(0, -1)
      : formatAggregateRows({ ...result, groups }, formatTime).map((row) => row.map(escapeCell).join(' | '));
  const steps = result.scope?.step == null ? '' : `, in steps of ${result.scope.step}`;
  const summary = `Measured ${pluralize(result.total.spans, 'span')} from ${formatTime(fromMs)} to ${formatTime(result.toMs)}${steps}.`;
  return [...lines, '', summary, ...listAggregateNotes(result, formatTime)].join('\n');
}

const escapeCell = (cell: string): string => cell.replaceAll('|', String.raw`\|`);
