/** The declarations of the export routes. */
import { exportFileTypes, exportFormats, tableFormats } from '../../common/export-stream.ts';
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
  warningHeader,
} from './fields.ts';
import type { Route } from './route.ts';

export const defaultExportColumns = ['start', 'service', 'operation', 'duration_ms', 'failed', 'span_id', 'trace_id'];

const exportDefaults = { method: 'GET', role: 'read', gateway: 'merge', isExport: true, checksQuery: true } as const;
const streamDescription =
  'If it is incomplete, its last line says so and the connection is aborted. With `Accept: application/x-ndjson`, the file is wrapped in lines of progress, and the last line has the verdict. Over HTTP/1.0, a plain file is sent with its length once it is complete.';
const exportHeaders = {
  ...gapHeaders,
  ...warningHeader,
  'Quorate-Range': 'The start and the exclusive end of the range, separated by a slash. An open end is `..`.',
  'Quorate-Step': 'The step that was used, if there are steps.',
  'Quorate-Time-Zone': 'The zone of the times in the file.',
};
const { measure, by, sort, order, from, to, step, estimate, archive } = aggregateRoute.query;

export const exportRouteDeclarations = {
  exportSpans: {
    ...exportDefaults,
    path: '/api/v1/export/spans',
    isReport: true,
    summary: 'Export all matching spans as CSV, xlsx or OTLP JSON lines',
    query: {
      q,
      format: enumField(
        exportFormats,
        '`csv` and `xlsx` have a row for each span. `otlp` has an OTLP JSON export on each line, which `quorate import` reads.',
      ),
      column: repeatedField(
        limits.exportColumnsMax,
        `A column of the table: a grouping key, or one of \`start\`, \`end\`, \`duration\`, \`duration_ms\`, \`failed\`, \`trace_id\`, \`span_id\` and \`parent_span_id\`. Defaults to ${defaultExportColumns.join(', ')}.`,
        (text) => checkSingleKey('column', text),
      ),
      amount: repeatedField(
        limits.exportColumnsMax,
        'A column whose strings, such as `19.90`, become numbers in xlsx. In all other columns, strings stay text.',
        (text) => checkSingleKey('amount', text),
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
      binary: ['text/csv', 'application/jsonl', exportFileTypes.xlsx.contentType],
      lines: 'exportLine',
      headers: exportHeaders,
    },
  },
  exportGroups: {
    ...exportDefaults,
    path: '/api/v1/export/groups',
    isReport: true,
    summary: 'Export all groups and steps of an aggregation as CSV or xlsx',
    query: {
      q,
      measure,
      by,
      sort,
      order,
      from,
      to,
      ...calendarFields,
      step: {
        ...step,
        schema: step.schema.describe(
          `The length of a step, as in an aggregation. It can be any number of milliseconds, and the range can have up to ${limits.exportStepsMax.toLocaleString('en-US')} steps.`,
        ),
      },
      format: enumField(tableFormats, 'The format of the file.'),
      ...durationRange,
      estimate,
      archive,
      consistency,
    },
    response: {
      description: `A row for each step and group that has spans. ${streamDescription}`,
      binary: ['text/csv', exportFileTypes.xlsx.contentType],
      lines: 'exportLine',
      headers: exportHeaders,
    },
  },
} as const satisfies Record<string, Route>;
