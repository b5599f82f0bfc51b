/** The HTTP requests of the fleet's jobs. Like a browser or Grafana, `fetch` accepts compressed responses. */
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { finished } from 'node:stream/promises';
import type { AggregateResponse } from '../../src/common/aggregate-response.ts';
import { formatIncompleteLine } from '../../src/common/export-stream.ts';
import { formatIsoTime } from '../../src/common/format.ts';
import { describeGaps } from '../../src/common/gaps.ts';
import { sumBy } from '../harness/statistics.ts';
import { formatLastNs } from '../peers/stores.ts';
import type { TimeRange } from '../peers/workload.ts';
import type { Ask, Requests } from './job.ts';
import { countDistinct } from './oracle.ts';

/** A list is sent as a repeated parameter. */
export type QueryParameters = Readonly<Record<string, string | number | readonly string[]>>;

/** A line of a LogsQL response or of a CSV file. */
type Row = Partial<Record<string, string>>;

export const searchLimit = 20;
const queryTimeout = '5m';

/** The true answer of a search. */
export const countFoundTraces = countDistinct(({ traceId }) => traceId, searchLimit);

/** Name an attribute in LogsQL. */
export const spanField = (key: string): string => `"span_attr:${key}"`;
export const resourceField = (key: string): string => `"resource_attr:${key}"`;
export const eventField = (key: string): string => `"event:event_attr:${key}:0"`;

/** Selects the spans of a service in LogsQL, by their stream. */
export const serviceStream = (service: string): string => `{${resourceField('service.name')}="${service}"}`;

/** Status 404 is not an error, because it is the right response to an unknown trace ID. */
function formatUrl(url: string, parameters: QueryParameters): string {
  const search = new URLSearchParams();
  for (const [name, values] of Object.entries(parameters))
    for (const value of [values].flat()) search.append(name, String(value));
  return `${url}?${search.toString()}`;
}

export async function fetchBody(
  url: string,
  parameters: QueryParameters = {},
  request: RequestInit = {},
): Promise<Buffer> {
  const response = await fetch(formatUrl(url, parameters), request);
  const body = Buffer.from(await response.arrayBuffer());
  if (!response.ok && response.status !== 404) throw new Error(`status ${response.status}: ${String(body).trim()}`);
  const gaps = response.headers.get('quorate-gaps') ?? '';
  // A search that stops early has too few traces, which the check of its answer reports.
  if (/time-?out|deadline|more-pages|unfinished/.test(gaps) && !('limit' in parameters))
    throw new Error(`the answer is incomplete: ${gaps}`);
  return body;
}

export async function fetchObject<Body>(url: string, parameters: QueryParameters = {}): Promise<Body> {
  return JSON.parse(String(await fetchBody(url, parameters))) as Body;
}

/** For Jaeger's and Tempo's APIs, which both stores have. `ask` receives the URL below which they are. */
export const askBoth = (ask: (baseUrl: string) => Promise<number>): Required<Requests> => ({
  quorate: ({ url }) => ask(url),
  victoriaTraces: ({ url }) => ask(`${url}/select`),
});

/** The answer is the length of the list. */
export const listInJaeger = (route: string, parameters: QueryParameters = {}): Required<Requests> =>
  askBoth(async (baseUrl) => {
    const { data } = await fetchObject<{ data: unknown[] | null }>(`${baseUrl}/jaeger/api/${route}`, parameters);
    return data?.length ?? 0;
  });

export const searchInJaeger = ({ fromMs, toMs }: TimeRange, parameters: QueryParameters): Required<Requests> =>
  listInJaeger('traces', { start: fromMs * 1_000, end: toMs * 1_000, limit: searchLimit, ...parameters });

/** Each route has one of these lists, and omits it if it is empty. */
interface TempoResponse {
  readonly traces?: readonly unknown[];
  readonly series?: readonly unknown[];
  readonly scopes?: readonly { readonly tags: readonly string[] }[];
  readonly tagValues?: readonly unknown[];
}

export function askTempo(
  route: string,
  { fromMs, toMs }: TimeRange,
  parameters: QueryParameters,
  readAnswer: (body: TempoResponse) => number,
): Required<Requests> {
  const seconds = { start: Math.floor(fromMs / 1_000), end: Math.floor(toMs / 1_000) };
  return askBoth(async (baseUrl) =>
    readAnswer(await fetchObject<TempoResponse>(`${baseUrl}/tempo/api/${route}`, { ...seconds, ...parameters })),
  );
}

export const searchInTempo = (range: TimeRange, q: string): Required<Requests> =>
  askTempo('search', range, { q, limit: searchLimit }, ({ traces = [] }) => traces.length);

/** The answer is the number of series. */
export const chartInTempo = (range: TimeRange, q: string): Required<Requests> =>
  askTempo('metrics/query_range', range, { q, step: '120s' }, ({ series = [] }) => series.length);

const formatRange = ({ fromMs, toMs }: TimeRange) => ({ from: formatIsoTime(fromMs), to: formatIsoTime(toMs) });

const fetchFromQuorate = <Body>(
  url: string,
  route: string,
  range: TimeRange,
  parameters: QueryParameters,
): Promise<Body> =>
  fetchObject<Body>(`${url}/api/v1/${route}`, { ...parameters, ...formatRange(range), timeout: queryTimeout });

/** The answer is the length of the response's field `list`. */
export const listInQuorate =
  (route: string, list: string, range: TimeRange, parameters: QueryParameters = {}): Ask =>
  async ({ url }) =>
    (await fetchFromQuorate<Record<string, unknown[]>>(url, route, range, parameters))[list]?.length ?? 0;

function askLogsQl({ fromMs, toMs }: TimeRange, query: string, readAnswer: (rows: Row[]) => number): Ask {
  const parameters = { query, start: formatIsoTime(fromMs), end: formatLastNs(toMs) };
  return async ({ url }) => {
    const lines = splitLines(String(await fetchBody(`${url}/select/logsql/query`, parameters)));
    return readAnswer(lines.map((line) => JSON.parse(line) as Row));
  };
}

export const splitLines = (text: string): string[] => text.split(/\r?\n/).filter((line) => line !== '');

export const listTraces = (range: TimeRange, parameters: QueryParameters): Ask =>
  listInQuorate('traces', 'traces', range, { limit: searchLimit, ...parameters });

/** `filter` is the equivalent of `q` in LogsQL. */
export const search = (range: TimeRange, q: string, filter: string): Required<Requests> => ({
  quorate: listTraces(range, { q }),
  victoriaTraces: askLogsQl(range, `${filter} | uniq by (trace_id) limit ${searchLimit}`, (rows) => rows.length),
});

/** Which row of an aggregation has the answer, as its first measure. */
export type ReportRow = 'total' | 'topGroup';

export function readReport(response: AggregateResponse, row: ReportRow): number {
  const { isComplete, notSearched, warnings, total, groups } = response;
  // A node reports expiry by the time of ingest, which for loaded spans is later than their range. The check of the
  // answer shows whether spans are missing.
  const hasOnlyExpired = notSearched.length > 0 && notSearched.every(({ reason }) => reason === 'expired');
  if (!isComplete && !hasOnlyExpired) throw new Error(`the answer is incomplete: ${warnings.join('; ')}`);
  return Number((row === 'total' ? total : groups[0])?.values[0] ?? 0);
}

export const aggregate =
  (range: TimeRange, row: ReportRow, parameters: QueryParameters): Ask =>
  async ({ url }) =>
    readReport(await fetchFromQuorate<AggregateResponse>(url, 'aggregate', range, parameters), row);

/** `logsql` must name its first measure `n`. For the top group, it must sort the rows. */
export const report = (
  range: TimeRange,
  row: ReportRow,
  parameters: QueryParameters,
  logsql: string,
): Required<Requests> => ({
  quorate: aggregate(range, row, parameters),
  victoriaTraces: askLogsQl(range, logsql, (rows) =>
    // A sum of no values is NaN.
    sumBy(row === 'total' ? rows : rows.slice(0, 1), ({ n }) => Number(n) || 0),
  ),
});

/** No value that the jobs export has a comma or a quote. */
export function parseCsv(text: string): Row[] {
  const [header = [], ...rows] = splitLines(text).map((line) => line.split(','));
  return rows.map((cells) => Object.fromEntries(header.map((name, column) => [name, cells[column]])));
}

/**
 * Like `readReport`, this accepts expiry, after which a node ends the file with a marker and closes the connection.
 * `fetch` would discard the bytes that it has not delivered by then. Exports are never compressed.
 */
async function fetchExport(url: string): Promise<string> {
  const [response] = (await once(get(url), 'response')) as [IncomingMessage];
  const chunks: Buffer[] = [];
  await finished(response.on('data', (chunk: Buffer) => chunks.push(chunk))).catch(() => undefined);
  const file = Buffer.concat(chunks).toString();
  if (response.statusCode !== 200) throw new Error(`status ${response.statusCode}: ${file.trim()}`);
  if (response.complete) return file;
  const expiryLine = formatIncompleteLine(describeGaps([{ kind: 'expired' }], 'time range').join(' '));
  if (!file.endsWith(expiryLine)) throw new Error(`the export is incomplete: ${file.slice(-200)}`);
  return file.slice(0, -expiryLine.length);
}

/** The answer is the sum of `readAmount` over the rows, which may use only the columns that both stores name alike. */
export const exportSpans = (
  range: TimeRange,
  parameters: QueryParameters,
  logsql: string,
  readAmount: (row: Row) => number,
): Required<Requests> => ({
  async quorate({ url }) {
    const file = await fetchExport(formatUrl(`${url}/api/v1/export/spans`, { ...parameters, ...formatRange(range) }));
    return sumBy(parseCsv(file), readAmount);
  },
  victoriaTraces: askLogsQl(range, `${logsql} | sort by (_time)`, (rows) => sumBy(rows, readAmount)),
});
