/** The declarations of the export routes. */
import { exportFormats } from '../../common/export-stream.ts';
import { limits } from '../../common/limits.ts';
import { aggregateRoute, checkSingleKey, repeatedField } from './aggregate-route.ts';
import {
  calendarFields,
  consistency,
  durationRange,
  enumField,
  gapHeaders,
  q,
  searchRange,
  timeField,
} from './fields.ts';
import type { Route } from './route.ts';

export const defaultExportColumns = ['start', 'service', 'operation', 'duration_ms', 'failed', 'span_id', 'trace_id'];

const exportDefaults = { method: 'GET', role: 'read', gateway: 'merge', isExport: true } as const;
const streamDescription =
  'If it is incomplete, its last line says so and the connection is aborted. With `Accept: application/x-ndjson`, the file is wrapped in lines of progress, and the last line has the verdict.';
const { measure, by, sort, order, from, to, step, estimate, archive } = aggregateRoute.query;

export const exportRouteDeclarations = {
  exportSpans: {
    ...exportDefaults,
    path: '/api/v1/export/spans',
    summary: 'Export all matching spans as CSV or OTLP JSON lines',
    query: {
      q,
      format: enumField(
        exportFormats,
        '`csv` has a row for each span. `otlp` has an OTLP JSON export on each line, which `quorate import` reads.',
      ),
      column: repeatedField(
        limits.exportColumnsMax,
        `A column of the CSV: a grouping key, or one of \`start\`, \`end\`, \`duration\`, \`duration_ms\`, \`failed\`, \`trace_id\`, \`span_id\` and \`parent_span_id\`. Defaults to ${defaultExportColumns.join(', ')}.`,
        (text) => checkSingleKey('column', text),
      ),
      from: searchRange.from,
      to: timeField('Only spans that started before this time match. By default, there is no upper bound.'),
      ...calendarFields,
      ...durationRange,
      archive,
      consistency,
    },
    response: {
      description: `The spans, oldest first. ${streamDescription}`,
      binary: ['text/csv', 'application/jsonl'],
      lines: 'exportLine',
      headers: gapHeaders,
    },
  },
  exportGroups: {
    ...exportDefaults,
    path: '/api/v1/export/groups',
    summary: 'Export all groups and steps of an aggregation as CSV',
    query: {
      q,
      measure,
      by,
      sort,
      order,
      from,
      to,
      ...calendarFields,
      step,
      ...durationRange,
      estimate,
      archive,
      consistency,
    },
    response: {
      description: `A row for each step and group that has spans. ${streamDescription}`,
      binary: 'text/csv',
      lines: 'exportLine',
      headers: gapHeaders,
    },
  },
} as const satisfies Record<string, Route>;
