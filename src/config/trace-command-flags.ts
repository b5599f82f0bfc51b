/** The flags of `quorate trace`, `deletions` and `services`. */
import { aggregateFormats } from '../common/aggregate-table.ts';
import { rangeNames } from '../common/calendar.ts';
import { exportFormats } from '../common/export-stream.ts';
import { groupOrderNames } from '../common/group-orders.ts';
import { limits } from '../common/limits.ts';
import { measureSyntax } from '../common/measures.ts';
import { isTimeZone } from '../common/time-zone.ts';
import {
  parseDurationMs,
  parseCount,
  parseTime,
  createBooleanSetting,
  createFileSetting,
  createChoiceSetting,
  parseBoolean,
} from './flag-values.ts';
import { backupSettings } from './data-command-flags.ts';
import { InvalidValue, defineSettings } from './settings.ts';
import { connectionSettings, jsonSetting, ticketSetting } from './client-flags.ts';

/** Settings of `quorate trace get`. */
export const traceGetSettings = defineSettings({
  ...connectionSettings,
  consistency: createChoiceSetting(
    ['linearizable', 'stale'],
    '<linearizable in cp mode, stale in ap mode>',
    'Read consistency. `linearizable` includes every acknowledged span. `stale` reads the local data of one node, and works without a leader.',
  ),
  format: createChoiceSetting(
    ['tree', 'json', 'logs'],
    'tree',
    'Output format: `tree` for a readable span tree, `json` for the spans as OTLP JSON, or `logs` for the log records as OTLP JSON.',
  ),
  json: createBooleanSetting('Shorthand for `--format json`.'),
});

/** Settings of `quorate trace search`. */
export const searchSettings = defineSettings({
  limit: {
    kind: 'scalar',
    placeholder: 'NUMBER',
    description: 'Maximum number of traces (or groups, with --by) to show.',
    parse: (text) => parseCount(text, { min: 1, max: 1_000_000 }),
    default: '20',
    disabledBy: 'all',
  },
  by: {
    kind: 'scalar',
    placeholder: 'KEY',
    description:
      'Counts the matching spans, grouped by an attribute or by `service`, `version`, `operation`, `to` (the destination of a call), `kind` or `status`. Covers the last hour by default.',
    parse: (text) =>
      text.trim() === ''
        ? new InvalidValue('is empty. Use a field such as service, or an attribute such as tenant.id')
        : text,
    default: '<none>',
  },
  sort: createChoiceSetting(groupOrderNames, 'calls', 'Sorts the --by groups by this measure, highest first.'),
  all: createBooleanSetting('Shows all matching traces, ignoring --limit.'),
  archive: {
    ...createBooleanSetting('Also searches the archive, which is slower. Narrow the time range if you can.'),
    // In a container, commands inherit the node's variables, where QUORATE_ARCHIVE is the archive location.
    parse: (text): boolean => parseBoolean(text) === true,
    diagnose: (text) =>
      parseBoolean(text) instanceof InvalidValue && !text.includes('/')
        ? ['is not a boolean, so the archive is not searched']
        : [],
  },
  from: {
    kind: 'scalar',
    placeholder: 'TIME',
    description: 'Start of the time range: an age such as 1h, or a timestamp such as "2026-12-21 13:52".',
    parse: parseTime,
    default: '<no lower bound>',
  },
  to: {
    kind: 'scalar',
    placeholder: 'TIME',
    description: 'End of the time range, in the same format as --from.',
    parse: parseTime,
    default: '<no upper bound>',
  },
  json: createBooleanSetting('Prints each trace as a JSON object on its own line.'),
  ...connectionSettings,
  consistency: traceGetSettings.consistency,
});

/** Splits at the commas outside double quotes. */
function parseExpressions(text: string): string[] | InvalidValue {
  const items = text.match(/(?:"(?:[^"\\]|\\.)*"|[^,])+/g) ?? [];
  const expressions = items.map((item) => item.trim()).filter((item) => item !== '');
  return expressions.length > 0 ? expressions : new InvalidValue('is empty');
}

/** Ignores text in quotes or parentheses, where a separator is part of a name. */
const hasSeparator = (item: string): boolean =>
  /[\s,;|\uFF0C]/.test(item.replaceAll(/"(?:[^"\\]|\\.)*"|\([^)]*\)/g, '').trim());

function diagnoseExpressions(text: string): string[] {
  const items = parseExpressions(text);
  return Array.isArray(items) && items.some(hasSeparator)
    ? ['has an item that looks like a list: separate items with commas']
    : [];
}

const parseSingleValue = (text: string): string | InvalidValue =>
  hasSeparator(text) ? new InvalidValue('must be a single value') : text;

/** Keeps the text, because its meaning depends on `--time-zone`. */
function checkTime(text: string): string | InvalidValue {
  const time = parseTime(text);
  return time instanceof InvalidValue ? time : text;
}

/** The time range of an aggregation or an export. */
export const reportRangeSettings = defineSettings({
  from: {
    ...searchSettings.from,
    description:
      'Start of the time range: an age such as 1h, a date, `yesterday`, or a timestamp such as "2026-12-21 13:52".',
    parse: checkTime,
  },
  to: {
    ...searchSettings.to,
    description: 'End of the time range, in the same format as --from. A span that starts at this time is excluded.',
    parse: checkTime,
  },
  range: {
    ...createChoiceSetting(
      rangeNames,
      '<none>',
      `A calendar range, instead of --from and --to: ${rangeNames.join(', ')}. Weeks start on Monday.`,
    ),
    placeholder: 'RANGE',
  },
  'time-zone': {
    kind: 'scalar',
    placeholder: 'ZONE',
    description: 'Time zone of dates, ranges, steps and the output, such as Europe/Berlin or UTC.',
    parse: (text) =>
      isTimeZone(text) ? text : new InvalidValue('is not a known time zone. Use a name such as Europe/Berlin'),
    default: '<the local zone>',
  },
});

const archiveReportSetting = {
  ...searchSettings.archive,
  description: 'Also reads the archive, which is much slower. Prints the size of the files first.',
};

const exportFileSettings = defineSettings({
  output: createFileSetting(
    'Writes to this file instead of stdout. Until the export is complete, the name ends in `.incomplete`.',
  ),
  bom: createBooleanSetting('Starts the CSV with a byte order mark, which Excel needs for text that is not ASCII.'),
});

/** Settings of `quorate trace export`. */
export const traceExportSettings = defineSettings({
  columns: {
    kind: 'list',
    placeholder: 'NAME,...',
    onRepeat: 'combine',
    description:
      'The columns of the CSV: attributes, other grouping keys such as `service`, or `start`, `end`, `duration`, `duration_ms`, `failed`, `trace_id`, `span_id` and `parent_span_id`.',
    parse: parseExpressions,
    diagnose: diagnoseExpressions,
    default: '<start,service,operation,duration_ms,failed,span_id,trace_id>',
  },
  format: createChoiceSetting(
    exportFormats,
    '<otlp if --output ends in .jsonl or .json, and otherwise csv>',
    'Output format: `csv`, or `otlp` for JSON lines that `quorate import` reads.',
  ),
  archive: archiveReportSetting,
  ...exportFileSettings,
  ...reportRangeSettings,
  ...connectionSettings,
  consistency: traceGetSettings.consistency,
});

/** Settings of `quorate trace aggregate`. */
export const aggregateSettings = defineSettings({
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
  all: createBooleanSetting('Exports all groups as CSV, however many there are.'),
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
  archive: archiveReportSetting,
  estimate: createBooleanSetting('Estimates distinct counts, for a query whose exact result needs too much memory.'),
  ...reportRangeSettings,
  from: { ...reportRangeSettings.from, default: '<one hour before --to>' },
  to: { ...reportRangeSettings.to, default: '<now>' },
  format: createChoiceSetting(
    aggregateFormats,
    'table',
    'Output format. `csv` and `json` have unrounded values, with durations in nanoseconds.',
  ),
  json: traceGetSettings.json,
  ...connectionSettings,
  consistency: traceGetSettings.consistency,
});

/** Settings of `quorate trace tail`. */
export const tailSettings = defineSettings({
  json: searchSettings.json,
  ...connectionSettings,
});

/** Settings of `quorate trace delete`. */
export const deleteSettings = defineSettings({
  where: {
    kind: 'text',
    placeholder: 'CONDITION',
    isQuery: true,
    // Dropping a condition would widen the deletion.
    onRepeat: 'reject',
    description:
      'Deletes all traces that match a search query, for example user.id=4711. See search.md for the syntax.',
    parse: (text) =>
      text.trim() === ''
        ? new InvalidValue('is empty and would match every trace. Specify a query, for example user.id=4711')
        : text,
    default: '<none>',
  },
  ticket: {
    kind: 'text',
    placeholder: 'TEXT',
    description:
      'Reason for the deletion, for example the ticket DSR-812. It is stored permanently, so do not include personal data.',
    parse: (text) => text,
    default: '<none>',
  },
  'all-tenants': createBooleanSetting(
    'Deletes in every tenant that has data. --confirm then takes the total number of traces.',
  ),
  backup: {
    kind: 'list',
    placeholder: 'DIR|s3://BUCKET/PREFIX,...',
    onRepeat: 'combine',
    description:
      'With --where, also searches these backups, which can hold traces that have expired from the cluster. The next `quorate backup` removes the matches from them.',
    requires: 'where',
    parse: (text) => {
      const locations = text.split(',').map((location) => backupSettings.to.parse(location));
      return locations.find((location) => location instanceof InvalidValue) ?? (locations as string[]);
    },
    default: '<none>',
  },
  'redact-key-file': createFileSetting(
    "With --backup, the file with the nodes' key for --redact-hash, so that hashed values can be found.",
  ),
  confirm: {
    kind: 'scalar',
    placeholder: 'NUMBER',
    description: 'Skips the confirmation prompt if exactly this many traces match. Intended for scripts.',
    parse: (text) => parseCount(text, { min: 1, max: limits.deletionTracesMax }),
    default: '<none>',
  },
  from: {
    ...searchSettings.from,
    description: 'With --where, matches only spans that started after this time: an age such as 1h, or a timestamp.',
  },
  to: {
    ...searchSettings.to,
    description: 'With --where, matches only spans that started before this time: an age such as 1h, or a timestamp.',
  },
  ...connectionSettings,
});

/** Settings of `quorate deletions`. */
export const deletionsSettings = defineSettings({
  export: createFileSetting('Writes the IDs of all deleted traces to a file, for `quorate restore --deletions`.'),
  json: jsonSetting,
  ...connectionSettings,
});

/** Settings of `quorate tenants`. */
export const tenantsSettings = defineSettings({ json: jsonSetting, ...connectionSettings });

/** Settings of `quorate services`. */
export const servicesSettings = defineSettings({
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

/** Settings of `quorate trace hold`. */
export const holdSettings = defineSettings({
  ticket: {
    ...ticketSetting,
    description: 'Ticket or reason for the legal hold, for example "case 12".',
    requiredHint: 'TICKET, the reason for the legal hold',
  },
  ...connectionSettings,
});

/** Settings of `quorate trace release`. */
export const releaseSettings = defineSettings({
  ticket: {
    ...ticketSetting,
    description: 'Ticket of the legal hold to release. Required if the trace has several holds.',
    default: '<none>',
  },
  ...connectionSettings,
});

/** Settings of `quorate trace holds`. */
export const holdsSettings = defineSettings({
  json: createBooleanSetting('Prints each legal hold as a JSON object on its own line.'),
  ...connectionSettings,
});
