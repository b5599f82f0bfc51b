/** Downloads all results of a search: the listed traces or spans as CSV or JSON, or the matching spans as OTLP. */
import type { RankedTrace } from '../../../src/common/api-types.ts';
import { formatCsv } from '../../../src/common/csv.ts';
import { exportFileTypes, type ExportFormat } from '../../../src/common/export-stream.ts';
import { describeGaps, type Gap, isCompleteDespite, mergeGaps } from '../../../src/common/gaps.ts';
import { formatZonedIsoTime } from '../../../src/common/time-zone.ts';
import { buildRequestPath } from '../../api.ts';
import { formatTime, toMs } from '../../format.ts';
import { runLongQuery } from '../../long-query.ts';
import { settings } from '../../settings.ts';
import { download, type DownloadControl, type DownloadedFile, fetchExport } from '../../shared/download.tsx';
import { parseLastCondition } from './search-period.ts';
import { parseColumns, sortTraces, buildScopeParameters, type PageTrailer, type SearchCriteria } from './search.ts';
import { type ListedSpan, rankSpans } from './span-list.ts';
import { getRootDurationNs } from './trace-duration.ts';

/** The node's maximum for the traces of a page, and for the matching spans of a trace. */
const maxPageSize = 1_000;
const spanColumns = ['start', 'service', 'operation', 'duration_ms', 'failed', 'span_id', 'trace_id'];

type FileFormat = 'csv' | 'json';

/** `amounts` are the columns whose strings become numbers in xlsx. */
export function downloadList(
  criteria: SearchCriteria,
  format: FileFormat | 'otlp' | 'xlsx',
  amounts: readonly string[] = [],
): Promise<void> {
  const { isSpanList = false, archive } = criteria;
  const isExport = format === 'otlp' || format === 'xlsx';
  const name = `${isSpanList || isExport ? 'spans' : 'traces'} ${formatTime(Date.now(), settings.peek().zone, { date: true, fraction: false })}`;
  // The export route is much faster than a search, but not every query and gateway allows it to read the archive.
  if (isExport || (format === 'csv' && isSpanList && archive !== 'true'))
    return download(name, exportFileTypes[format].extension, (control) =>
      fetchExport(buildExportPath(criteria, format, amounts), control),
    );
  return download(name, format, (control) => fetchList(criteria, format, control));
}

function buildExportPath(criteria: SearchCriteria, format: ExportFormat, amounts: readonly string[]): string {
  const { q, from, over, upTo, archive } = buildScopeParameters(criteria);
  const path = buildRequestPath('/api/v1/export/spans', {
    q,
    from,
    to: criteria.to,
    over,
    upTo,
    format,
    archive,
    timeZone: settings.peek().zone,
  });
  const columns = format === 'otlp' ? [] : [...spanColumns, ...parseColumns(criteria)];
  const repeat = (parameter: string, names: readonly string[]): string =>
    names.map((name) => `&${parameter}=${encodeURIComponent(name)}`).join('');
  return path + repeat('column', columns) + repeat('amount', amounts);
}

/** Reads the newest traces first, which is cheapest, and sorts the file here. */
async function fetchList(
  criteria: SearchCriteria,
  format: FileFormat,
  control: DownloadControl,
): Promise<DownloadedFile> {
  const { isSpanList = false, order } = criteria;
  const search = buildScopeParameters(criteria);
  const parameters = { ...search, limit: maxPageSize, matching: isSpanList ? maxPageSize : null };
  const traces: RankedTrace[] = [];
  let gaps: readonly Gap[] = [];
  const queryWarnings: string[] = [];
  let trailer: PageTrailer | null = null;
  while (trailer?.next !== null) {
    const path: string = buildRequestPath('/api/v1/traces', { ...parameters, after: trailer?.next });
    const page = await runLongQuery<PageTrailer & { traces?: readonly RankedTrace[] }>(path, {
      signal: control.signal,
    });
    trailer = page.body;
    queryWarnings.push(...(page.body.warnings ?? []));
    traces.push(...(page.body.traces ?? []));
    // A page that has timed out is continued by the next one.
    const pageGaps = page.gaps.filter(({ kind }) => kind !== 'more-pages' && kind !== 'not-searched');
    gaps = mergeGaps(gaps, pageGaps);
    control.onProgress({ rows: traces.length, fraction: null });
  }
  const omissions = [
    ...(trailer.truncated ? ['The search ended early.'] : []),
    ...(isSpanList && traces.some(({ matches = 0, matching = [] }) => matches > matching.length)
      ? ['Some traces have more matching spans than a search returns.']
      : []),
  ];
  const hasStart = (search['from'] ?? parseLastCondition(criteria.q)) !== null;
  const text = isSpanList
    ? serializeSpans(rankSpans(traces, order, false), format, criteria)
    : serializeTraces(sortTraces(traces, order), format, criteria);
  return {
    parts: [text],
    isComplete: omissions.length === 0 && isCompleteDespite(gaps, { hasStart }),
    warnings: [...omissions, ...describeGaps(gaps, 'time range'), ...queryWarnings],
  };
}

const serializeTraces = (traces: readonly RankedTrace[], format: FileFormat, criteria: SearchCriteria): string =>
  format === 'csv'
    ? formatTracesCsv(traces, parseColumns(criteria), settings.peek().zone)
    : JSON.stringify(traces, null, 2);

const serializeSpans = (spans: readonly ListedSpan[], format: FileFormat, criteria: SearchCriteria): string =>
  format === 'csv'
    ? formatSpansCsv(spans, parseColumns(criteria), settings.peek().zone)
    : JSON.stringify(
        spans.map(({ trace: { traceId }, span }) => ({ traceId, ...span })),
        null,
        2,
      );

export function formatTracesCsv(traces: readonly RankedTrace[], columns: readonly string[], timeZone: string): string {
  const header = ['start', 'service', 'operation', 'duration_ms', 'spans', 'errors', 'trace_id', ...columns];
  const rows = traces.map((trace) => [
    formatZonedIsoTime(timeZone, toMs(trace.startNs)),
    trace.root?.service ?? '',
    trace.root?.name ?? '',
    getRootDurationNs(trace) / 1e6,
    trace.spans,
    trace.errors,
    trace.traceId,
    ...getColumnValues(trace, columns),
  ]);
  return formatCsv([header, ...rows]);
}

export function formatSpansCsv(spans: readonly ListedSpan[], columns: readonly string[], timeZone: string): string {
  const header = [...spanColumns, ...columns];
  const rows = spans.map(({ trace: { traceId }, span }) => [
    formatZonedIsoTime(timeZone, toMs(span.startNs)),
    span.service,
    span.name,
    Number(span.durationNs) / 1e6,
    String(span.failed),
    span.spanId,
    traceId,
    ...getColumnValues(span, columns),
  ]);
  return formatCsv([header, ...rows]);
}

/** As in an export by the node, several values become a JSON array. */
const getColumnValues = ({ columns: values }: Pick<RankedTrace, 'columns'>, columns: readonly string[]): string[] =>
  columns.map((name) => {
    const cell = values?.[name] ?? [];
    return cell.length > 1 ? JSON.stringify(cell) : (cell[0] ?? '');
  });
