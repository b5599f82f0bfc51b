/** `quorate trace aggregate`: computes measures of the matching spans, by group and over time. */
import type { AggregateResponse } from '../../../common/aggregate-response.ts';
import {
  formatAggregateCsv,
  formatAggregateRows,
  listAggregateNotes,
  aggregateFormats,
} from '../../../common/aggregate-table.ts';
import { tableFormats } from '../../../common/export-stream.ts';
import { pluralize } from '../../../common/format.ts';
import { limits } from '../../../common/limits.ts';
import { measureSyntax } from '../../../common/measures.ts';
import { describeScope, type ReportScope } from '../../../common/report-scope.ts';
import { formatWallTime, formatZonedIsoTime } from '../../../common/time-zone.ts';
import { connectionSettings } from '../../../config/client-flags.ts';
import { parseCount, createBooleanSetting, createChoiceSetting } from '../../../config/flag-values.ts';
import { ConfigError, InvalidValue, defineSettings } from '../../../config/settings.ts';
import { ApiRequestError } from '../../client/fetch-json.ts';
import { fetchLongQuery } from '../../client/long-query.ts';
import { formatQueryString } from '../../client/trace-pages.ts';
import { CommandError, getArgumentValues } from '../../command.ts';
import { type ClientSettings, defineClientCommand } from '../../client/client-command.ts';
import { listFailureGaps } from '../../output/gap-report.ts';
import { printAll } from '../../output/print.ts';
import { formatTable } from '../../output/table.ts';
import { formatJsonLine, sanitizeForTerminal } from '../../output/terminal-text.ts';
import { printArchiveScanEstimate } from './archive-estimate.ts';
import { saveExport } from './export-file.ts';
import { resolveOutputFormat } from './output-format.ts';
import { reportQueryError } from './query-error.ts';
import {
  hasSeparator,
  consistencySetting,
  jsonFormatSetting,
  parseExpressions,
  diagnoseExpressions,
  archiveSetting,
  exportFileSettings,
} from './query-settings.ts';
import { resolveReportRange, reportRangeSettings } from './report-range.ts';

const parseSingleValue = (text: string): string | InvalidValue =>
  hasSeparator(text) ? new InvalidValue('must be a single value') : text;

const aggregateSettings = defineSettings({
  measure: {
    kind: 'list',
    placeholder: 'MEASURE,...',
    onRepeat: 'combine',
    description: `What to compute: ${measureSyntax}.`,
    parse: parseExpressions,
    diagnose: diagnoseExpressions,
    default: 'count',
  },
  by: {
    kind: 'list',
    placeholder: 'KEY,...',
    onRepeat: 'combine',
    description:
      'Groups the spans by up to three keys: attributes, or fields such as `service`, `operation`, `status` and `model`. `root.KEY` reads a key from the root span.',
    parse: parseExpressions,
    diagnose: diagnoseExpressions,
    default: '<none>',
  },
  sort: {
    kind: 'scalar',
    placeholder: 'MEASURE',
    description: 'Ranks the groups by this one of the measures.',
    parse: parseSingleValue,
    default: '<the first measure>',
  },
  order: createChoiceSetting(['desc', 'asc'], 'desc', 'Shows the groups with the highest or with the lowest values.'),
  limit: {
    kind: 'scalar',
    placeholder: 'NUMBER',
    description: 'Maximum number of groups to show. The remaining ones are combined into one row.',
    parse: (text) => parseCount(text, { min: 1, max: limits.statisticsSeriesMax }),
    default: '20',
    disabledBy: 'all',
  },
  all: createBooleanSetting(
    'Exports all groups and steps, however many there are, as CSV or in the format of --output.',
  ),
  output: { ...exportFileSettings.output, requires: 'all' },
  bom: { ...exportFileSettings.bom, requires: 'all' },
  step: {
    kind: 'scalar',
    placeholder: 'STEP',
    description:
      'Prints a row for each time step of this length, such as 5m or `auto`. Steps such as 1d, 1w and 1mo follow the calendar.',
    parse: parseSingleValue,
    default: '<none>',
  },
  archive: archiveSetting,
  estimate: createBooleanSetting('Estimates distinct counts, for a query whose exact result needs too much memory.'),
  ...reportRangeSettings,
  from: { ...reportRangeSettings.from, default: '<one hour before --to>' },
  to: { ...reportRangeSettings.to, default: '<now>' },
  format: createChoiceSetting(
    aggregateFormats,
    'table',
    'Output format. `csv` and `json` have unrounded values, with durations in nanoseconds.',
  ),
  json: jsonFormatSetting,
  ...connectionSettings,
  consistency: consistencySetting,
});

export const traceAggregate = defineClientCommand({
  command: 'aggregate [query..]',
  describe: 'Compute counts, sums and percentiles of spans, by group and over time',
  args: { query: 'Search query; omit it to measure all spans' },
  settings: aggregateSettings,
  examples: {
    "$0 trace aggregate service:payment --measure 'sum(payment.cents)' --by payment.currency": 'Revenue by currency',
    "$0 trace aggregate --measure 'sum(payment.cents)' --range last-month --step 1d":
      'Revenue of each day of last month',
    '$0 trace aggregate service:payment --measure p99 --by version --step 10m': 'The p99 of each version over time',
    '$0 trace aggregate service:payment --measure errors,count --by customer.id': 'The customers with the most errors',
    "$0 trace aggregate --measure 'sum(payment.cents)' --by customer.id --all --output customers.csv":
      'Revenue of every customer',
  },
  run: (settings, argv) => {
    const query = getArgumentValues(argv, 'query').join(' ');
    return printAggregate(query, settings).catch((error: unknown) => {
      if (error instanceof ApiRequestError && error.details.canEstimate === true)
        throw new CommandError(error.message.replace('estimate=true', '--estimate'));
      reportQueryError(query, error);
    });
  },
});

async function printAggregate(q: string, settings: ClientSettings<typeof aggregateSettings>): Promise<void> {
  const { url, measure, by, sort, order, limit, step, consistency, archive } = settings;
  const range = resolveReportRange(settings);
  const { timeZone } = range;
  const query = new URLSearchParams(formatQueryString({ q, sort, order, step, ...range, consistency, archive }));
  for (const text of measure) query.append('measure', text);
  for (const key of by ?? []) query.append('by', key);
  if (settings.estimate) query.set('estimate', 'true');
  if (archive === 'true') await printArchiveScanEstimate(url, { q, from: range.from, to: range.to });
  if (settings.all) {
    if (settings.json || settings.format === 'json') throw new ConfigError('--all exports CSV: omit it to get JSON');
    const { output, bom } = settings;
    const file = resolveOutputFormat({ output, bom, format: settings.format === 'csv' ? 'csv' : null }, tableFormats);
    if (file.format !== 'csv') query.set('format', file.format);
    const path = `/api/v1/export/groups?${query.toString()}`;
    return saveExport({ ...file, url, path, output, bom });
  }
  query.set('limit', String(limit));
  const { body: response, gaps } = await fetchLongQuery<AggregateResponse & { readonly scope: ReportScope }>(
    url,
    `/api/v1/aggregate?${query.toString()}`,
  );
  const notes = [
    `Measured ${pluralize(response.total.spans, 'span')} ${describeScope(response.scope)}.`,
    ...listAggregateNotes(response, (ms) => formatWallTime(timeZone, ms)),
  ].map((note) => `${sanitizeForTerminal(note)}\n`);
  const format = settings.json ? 'json' : settings.format;
  if (format === 'table') await printAll([renderTable(response, timeZone), ...notes]);
  else {
    await printAll([format === 'json' ? formatJsonLine(response) : renderCsv(response, timeZone)]);
    // Written to stderr, because programs parse stdout.
    process.stderr.write(notes.join(''));
  }
  if (listFailureGaps(gaps, archive).length > 0) throw new CommandError('the result is incomplete');
}

function renderTable(response: AggregateResponse, timeZone: string): string {
  const formatTime = (ms: number): string => formatWallTime(timeZone, ms);
  const [header = [], ...rows] = formatAggregateRows(response, formatTime).map((row) =>
    row.map((cell) => sanitizeForTerminal(cell)),
  );
  return `${formatTable(header, rows)}\n\n`;
}

/** A file receives the values unchanged, but a terminal must not interpret their control characters. */
function renderCsv(response: AggregateResponse, timeZone: string): string {
  const csv = formatAggregateCsv(response, (ms) => formatZonedIsoTime(timeZone, ms));
  return process.stdout.isTTY
    ? csv
        .split('\r\n')
        .map((line) => sanitizeForTerminal(line))
        .join('\n')
    : csv;
}
