/** The MCP tool `aggregate_spans`, which offers `GET /api/v1/aggregate` to agents. */
import { z } from 'zod';
import type { AggregateResponse } from '../../common/aggregate-response.ts';
import {
  aggregateFormats,
  formatAggregateCsv,
  formatAggregateRows,
  listAggregateNotes,
} from '../../common/aggregate-table.ts';
import { badRequest } from '../../common/errors.ts';
import { pluralize } from '../../common/format.ts';
import { measureSyntax } from '../../common/measures.ts';
import { nsPerMs } from '../../common/units.ts';
import { measureSpans } from '../../service/measure-spans.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import { resolveMeasureRequest } from '../query/aggregate-routes.ts';
import { bindParameters } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';
import { formatIsoTime, toSingleLine } from './outline.ts';
import type { AddTool, McpOptions } from './tool-types.ts';

const maxGroups = 100;
const maxResultLength = 40_000;

export function addAggregateTool(addTool: AddTool, reads: TraceReadApi, clock: McpOptions['clock']): void {
  addTool(
    'aggregate_spans',
    'Computes counts, sums and percentiles of matching spans, by group and over time. Groups are ranked by the first measure.',
    {
      query: z.string().describe('Search query, in the syntax of find_traces'),
      measures: z.array(z.string()).default(['count']).describe(measureSyntax),
      by: z.array(z.string()).default([]).describe('Up to three keys, as in group_spans'),
      step: z.string().optional().describe('Return a row for each step, such as 10m'),
      from: z.string().optional().describe('Start of the time range (RFC 3339)'),
      to: z.string().optional().describe('End of the time range (RFC 3339)'),
      order: z.enum(['desc', 'asc']).optional().describe('Sort order of the groups'),
      limit: z.number().int().min(1).max(maxGroups).optional().describe('Maximum number of groups'),
      format: z.enum(aggregateFormats).default('table').describe('csv and json give durations in nanoseconds'),
    },
    async ({ query, measures, limit, format, ...rest }) => {
      const nowMs = clock.nowMs();
      const rawParameters = { ...rest, q: query, measure: measures, limit: limit?.toString() };
      const request = resolveMeasureRequest(bindParameters(routes.aggregateSpans.query, rawParameters, nowMs), nowMs);
      const { result } = await measureSpans(reads, null, request);
      const text = format === 'json' ? JSON.stringify(result) : formatText(result, format);
      if (text.length <= maxResultLength) return text;
      throw badRequest('The result is too large: use a longer step, a lower limit or fewer measures.');
    },
  );
}

const formatTime = (ms: number): string => formatIsoTime(BigInt(Math.floor(ms)) * nsPerMs);

function formatText(result: AggregateResponse, format: 'table' | 'csv'): string {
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
  const summary = `Measured ${pluralize(result.total.spans, 'span')}.`;
  return [...lines, '', summary, ...listAggregateNotes(result, formatTime)].join('\n');
}

const escapeCell = (cell: string): string => cell.replaceAll('|', String.raw`\|`);
