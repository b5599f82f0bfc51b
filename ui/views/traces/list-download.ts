/** Downloads the search results as CSV or JSON. */
import type { RankedTrace } from '../../../src/common/api-types.ts';
import { formatCsv } from '../../../src/common/csv.ts';
import { ApiError, streamJsonLines } from '../../api.ts';
import { toMs } from '../../format.ts';
import { saveFile } from '../../shared/save-file.ts';
import { showToast } from '../../shell/clipboard.ts';
import {
  parseColumns,
  sortTraces,
  isTraceLine,
  buildSearchParameters,
  type PageTrailer,
  type SearchCriteria,
} from './search.ts';
import { type ListedSpan, rankSpans } from './span-list.ts';
import { getRootDurationNs } from './trace-duration.ts';

/** The node's maximum page size, also used as the limit on spans. */
export const maxDownloadRows = 1_000;

type FileFormat = 'csv' | 'json';

export async function downloadList(criteria: SearchCriteria, format: FileFormat): Promise<void> {
  const { order, isSpanList = false } = criteria;
  const { traces, isIncomplete } = await fetchTraces(criteria);
  const hasMore = traces.length >= maxDownloadRows;
  const text = isSpanList
    ? serializeSpans(rankSpans(traces, order, hasMore).slice(0, maxDownloadRows), format, criteria)
    : serializeTraces(sortTraces(traces, order), format, criteria);
  const mimeType = format === 'csv' ? 'text/csv' : 'application/json';
  const baseName = `${isSpanList ? 'spans' : 'traces'} ${new Date().toISOString().slice(0, 19)}`;
  saveFile(`${baseName}${isIncomplete ? ' incomplete' : ''}.${format}`, mimeType, [text]);
  if (isIncomplete) showToast('The download is incomplete: the search ended early or skipped archive files.');
}

interface DownloadResult {
  readonly traces: readonly RankedTrace[];
  /** Whether results may be missing for a reason other than the row limit. */
  readonly isIncomplete: boolean;
}

/** For a list of spans, stops as soon as the top matching spans across all traces are known. */
async function fetchTraces(criteria: SearchCriteria): Promise<DownloadResult> {
  const traces: RankedTrace[] = [];
  // The `matching` parameter is the number of matching spans to return with each trace.
  const matching = criteria.isSpanList === true ? maxDownloadRows : null;
  const parameters = { ...buildSearchParameters(criteria), limit: maxDownloadRows, matching };
  const controller = new AbortController();
  let spanCount = 0;
  for await (const line of streamJsonLines('/api/v1/traces', parameters, controller.signal)) {
    if (!isTraceLine(line)) {
      const { next, truncated = false, skippedFiles = [] } = line as PageTrailer;
      const hasEndedEarly = truncated || (next !== null && traces.length < maxDownloadRows);
      return { traces, isIncomplete: hasEndedEarly || skippedFiles.length > 0 };
    }
    traces.push(line);
    spanCount += line.matching?.length ?? 0;
    if (matching === null || spanCount < maxDownloadRows) continue;
    if (rankSpans(traces, criteria.order, true).length < maxDownloadRows) continue;
    controller.abort();
    return { traces, isIncomplete: false };
  }
  throw new ApiError('cut-off', 'The search was interrupted. Try again.');
}

const serializeTraces = (traces: readonly RankedTrace[], format: FileFormat, criteria: SearchCriteria): string =>
  format === 'csv' ? formatTracesCsv(traces, parseColumns(criteria)) : JSON.stringify(traces, null, 2);

const serializeSpans = (spans: readonly ListedSpan[], format: FileFormat, criteria: SearchCriteria): string =>
  format === 'csv'
    ? formatSpansCsv(spans, parseColumns(criteria))
    : JSON.stringify(
        spans.map(({ trace: { traceId }, span }) => ({ traceId, ...span })),
        null,
        2,
      );

export function formatTracesCsv(traces: readonly RankedTrace[], columns: readonly string[]): string {
  const header = ['start', 'service', 'operation', 'duration_ms', 'spans', 'errors', 'trace_id', ...columns];
  const rows = traces.map((trace) => [
    formatStartTime(trace),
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

export function formatSpansCsv(spans: readonly ListedSpan[], columns: readonly string[]): string {
  const header = ['start', 'service', 'operation', 'duration_ms', 'failed', 'span_id', 'trace_id', ...columns];
  const rows = spans.map(({ trace: { traceId }, span }) => [
    formatStartTime(span),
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

const formatStartTime = ({ startNs }: Pick<RankedTrace, 'startNs'>): string => new Date(toMs(startNs)).toISOString();

const getColumnValues = ({ columns: values }: Pick<RankedTrace, 'columns'>, columns: readonly string[]): string[] =>
  columns.map((name) => values?.[name]?.join(' ') ?? '');
