/** `quorate trace export`: writes all matching spans as CSV, xlsx or OTLP JSON lines. */
import { exportFormats } from '../../../common/export-stream.ts';
import { connectionSettings } from '../../../config/client-flags.ts';
import { createChoiceSetting } from '../../../config/flag-values.ts';
import { ConfigError, defineSettings } from '../../../config/settings.ts';
import { formatQueryString } from '../../client/trace-pages.ts';
import { getArgumentValues } from '../../command.ts';
import { type ClientSettings, defineClientCommand } from '../../client/client-command.ts';
import { printArchiveScanEstimate } from './archive-estimate.ts';
import { saveExport } from './export-file.ts';
import { resolveOutputFormat } from './output-format.ts';
import { reportQueryError } from './query-error.ts';
import {
  consistencySetting,
  parseExpressions,
  diagnoseExpressions,
  archiveSetting,
  exportFileSettings,
} from './query-settings.ts';
import { resolveReportRange, reportRangeSettings } from './report-range.ts';

const traceExportSettings = defineSettings({
  columns: {
    kind: 'list',
    placeholder: 'NAME,...',
    onRepeat: 'combine',
    description:
      'The columns of the table: attributes, other grouping keys such as `service`, or `start`, `end`, `duration`, `duration_ms`, `failed`, `trace_id`, `span_id` and `parent_span_id`.',
    parse: parseExpressions,
    diagnose: diagnoseExpressions,
    default: '<start,service,operation,duration_ms,failed,span_id,trace_id>',
  },
  amounts: {
    kind: 'list',
    placeholder: 'NAME,...',
    onRepeat: 'combine',
    description:
      'The columns whose strings, such as `19.90`, become numbers in xlsx, so that they can be summed. In all other columns, strings stay text.',
    parse: parseExpressions,
    diagnose: diagnoseExpressions,
    default: '<none>',
  },
  format: createChoiceSetting(
    exportFormats,
    '<that of the extension of --output, or else csv>',
    'Output format: `csv`, `xlsx` for a spreadsheet with typed cells, or `otlp` for JSON lines that `quorate import` reads.',
  ),
  archive: archiveSetting,
  ...exportFileSettings,
  ...reportRangeSettings,
  ...connectionSettings,
  consistency: consistencySetting,
});

export const traceExport = defineClientCommand({
  command: 'export [query..]',
  describe: 'Export all matching spans as CSV, xlsx or OTLP JSON lines',
  args: { query: 'Search query; omit it to export all spans' },
  settings: traceExportSettings,
  examples: {
    '$0 trace export payment.merchant=m0 --range last-month --columns start,order.id,payment.cents --output m0.xlsx':
      "A spreadsheet of one merchant's payments",
    '$0 trace export service:billing --range yesterday --format otlp --output billing.jsonl':
      'The spans themselves, for `quorate import`',
  },
  run: (settings, argv) => {
    const query = getArgumentValues(argv, 'query').join(' ');
    return exportSpans(query, settings).catch((error: unknown) => reportQueryError(query, error));
  },
});

async function exportSpans(q: string, settings: ClientSettings<typeof traceExportSettings>): Promise<void> {
  const { url, columns, amounts, output, bom, consistency, archive } = settings;
  const { format, isGzipped } = resolveOutputFormat(settings, exportFormats);
  if (format === 'otlp' && columns !== null)
    throw new ConfigError('--columns applies only to CSV and xlsx: omit it, or use --format csv');
  if (format !== 'xlsx' && amounts !== null)
    throw new ConfigError('--amounts applies only to xlsx: omit it, or use --format xlsx');
  const range = resolveReportRange(settings);
  const query = new URLSearchParams(formatQueryString({ q, format, ...range, consistency, archive }));
  for (const column of columns ?? []) query.append('column', column);
  for (const amount of amounts ?? []) query.append('amount', amount);
  if (archive === 'true') await printArchiveScanEstimate(url, { q, from: range.from ?? '0', to: range.to });
  const path = `/api/v1/export/spans?${query.toString()}`;
  await saveExport({
    url,
    path,
    output,
    bom,
    format,
    isGzipped,
  });
}
