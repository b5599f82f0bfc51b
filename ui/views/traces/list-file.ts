/** The rows of a list as a file, for a spreadsheet or a script. */
import type { RankedTrace } from '../../../src/common/http-answers.ts';
import { streamJsonLines } from '../../api.ts';
import { toMs } from '../../format.ts';
import { saveFile } from '../../shared/save-file.ts';
import { columnsIn, inOrder, isTrace, parametersOf, type Wanted } from './search.ts';
import { type ListedSpan, spansIn } from './single-spans.ts';
import { tookNs } from './took.ts';

/** As many traces as a node gives on a page, and as many spans. */
export const rowsMax = 1_000;

type Kind = 'csv' | 'json';

export async function saveList(wanted: Wanted, kind: Kind): Promise<void> {
  const { isSpans = false } = wanted;
  const text = isSpans
    ? spansText(await findSpans(wanted), kind, wanted)
    : tracesText(await findTraces(wanted), kind, wanted);
  const type = kind === 'csv' ? 'text/csv' : 'application/json';
  saveFile(`${isSpans ? 'spans' : 'traces'} ${new Date().toISOString().slice(0, 19)}.${kind}`, type, [text]);
}

async function findTraces(wanted: Wanted): Promise<readonly RankedTrace[]> {
  const traces: RankedTrace[] = [];
  const parameters = { ...parametersOf(wanted), limit: rowsMax };
  for await (const line of streamJsonLines('/api/v1/traces', parameters, new AbortController().signal))
    if (isTrace(line)) traces.push(line);
  return inOrder(traces, wanted.order);
}

/** The first spans of all, without the rest of their traces. */
async function findSpans(wanted: Wanted): Promise<readonly ListedSpan[]> {
  const traces: RankedTrace[] = [];
  const parameters = { ...parametersOf(wanted), limit: rowsMax, matching: rowsMax };
  const stop = new AbortController();
  let spans = 0;
  for await (const line of streamJsonLines('/api/v1/traces', parameters, stop.signal)) {
    if (!isTrace(line)) break;
    traces.push(line);
    spans += line.matching?.length ?? 0;
    if (spans < rowsMax) continue;
    const first = spansIn(traces, wanted.order, true);
    if (first.length < rowsMax) continue;
    stop.abort();
    return first.slice(0, rowsMax);
  }
  return spansIn(traces, wanted.order, traces.length >= rowsMax).slice(0, rowsMax);
}

const tracesText = (traces: readonly RankedTrace[], kind: Kind, wanted: Wanted): string =>
  kind === 'csv' ? csvOf(traces, columnsIn(wanted)) : JSON.stringify(traces, null, 2);

const spansText = (spans: readonly ListedSpan[], kind: Kind, wanted: Wanted): string =>
  kind === 'csv'
    ? spansCsvOf(spans, columnsIn(wanted))
    : JSON.stringify(
        spans.map(({ trace: { traceId }, span }) => ({ traceId, ...span })),
        null,
        2,
      );

export function csvOf(traces: readonly RankedTrace[], columns: readonly string[]): string {
  const head = ['start', 'service', 'operation', 'duration_ms', 'spans', 'errors', 'trace_id', ...columns];
  const rows = traces.map((trace) => [
    isoTime(trace),
    trace.root?.service ?? '',
    trace.root?.name ?? '',
    tookNs(trace) / 1e6,
    trace.spans,
    trace.errors,
    trace.traceId,
    ...cellsOf(trace, columns),
  ]);
  return textOf([head, ...rows]);
}

export function spansCsvOf(spans: readonly ListedSpan[], columns: readonly string[]): string {
  const head = ['start', 'service', 'operation', 'duration_ms', 'failed', 'span_id', 'trace_id', ...columns];
  const rows = spans.map(({ trace: { traceId }, span }) => [
    isoTime(span),
    span.service,
    span.name,
    Number(span.durationNs) / 1e6,
    String(span.failed),
    span.spanId,
    traceId,
    ...cellsOf(span, columns),
  ]);
  return textOf([head, ...rows]);
}

const isoTime = ({ startNs }: Pick<RankedTrace, 'startNs'>): string => new Date(toMs(startNs)).toISOString();

const cellsOf = ({ columns: values }: Pick<RankedTrace, 'columns'>, columns: readonly string[]): string[] =>
  columns.map((name) => values?.[name]?.join(' ') ?? '');

const textOf = (rows: readonly (readonly (string | number)[])[]): string =>
  rows.map((row) => `${row.map(cellOf).join(',')}\r\n`).join('');

/** Spreadsheets would run a text that begins like a formula. */
function cellOf(value: string | number): string {
  if (typeof value === 'number') return String(value);
  const text = /^[=+\-@\t\r]/.test(value) ? `'${value}` : value;
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}
