/**
 * Measures Grafana's queries on a large store: the first page of Traces Drilldown, and TraceQL searches compared with
 * their equivalents in Quorate's query language.
 */
import type { HttpClient } from '../../test/support/http.ts';
import { randomFilter, type FilterPair } from '../../test/support/random-filter.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { sendChecked, requestTimeoutMs } from '../harness/clients.ts';
import { logProgress } from '../harness/command-line.ts';
import { startCpuMeter } from '../harness/measure.ts';
import { percentile, sumBy } from '../harness/statistics.ts';
import { formatFigure, formatVerdict, formatTable } from '../harness/table.ts';
import { runSearch, searchLimit } from './search-client.ts';

const pageReloads = 20;
const pageTargetMs = 1_000;
const filterCount = 200;
const maxRatio = 1.5;
const seed = 4_711;
/** Tempo clients do not paginate, so a TraceQL search stops after this long. */
const searchTimeoutMs = 4_000;

interface Timing {
  readonly ms: number;
  /** CPU time of the node. */
  readonly cpuMs: number;
}

export interface GrafanaResult {
  /** Drilldown's first page: `firstPage` is the first load after the node started, and `pages` are the repeats. */
  readonly firstPage: Timing;
  readonly pages: readonly Timing[];
  /** The number of Drilldown's responses that were sampled or incomplete. */
  readonly partialResponses: number;
  /** The filters whose native search finished in time. */
  readonly filters: readonly (FilterPair & { readonly inTraceql: Timing; readonly inNative: Timing })[];
  /** The filters for which the two languages returned different traces. */
  readonly wrong: readonly string[];
  /** Number of filters that timed out in TraceQL only (`late`), and in both languages (`lateInBoth`). */
  readonly late: number;
  readonly lateInBoth: number;
}

/** Expects a node that has just started, so that the first page load is cold. */
export async function measureGrafana(client: HttpClient, pid: number, storedMs: number): Promise<GrafanaResult> {
  const endSeconds = Math.ceil(storedMs / 1_000);
  const loadPage = () => measure(pid, () => openDrilldown(client, endSeconds));
  const firstPage = await loadPage();
  const pages = [];
  for (let reload = 0; reload < pageReloads; reload += 1) pages.push(await loadPage());
  logProgress('opened Traces Drilldown');
  const filterResults = await measureFilters(client, pid);
  logProgress('searched with TraceQL');
  const partialResponses = sumBy([firstPage, ...pages], ({ result }) => result);
  return { firstPage, pages, partialResponses, ...filterResults };
}

async function measure<Result>(
  pid: number,
  work: () => Promise<Result>,
): Promise<Timing & { readonly result: Result }> {
  const [startedMs, readUsedUs] = [performance.now(), startCpuMeter([pid])];
  const result = await work();
  return { ms: performance.now() - startedMs, cpuMs: readUsedUs() / 1_000, result };
}

/**
 * Requests all metrics of the first page concurrently, for the hour before `endSeconds` (Unix time). Returns the number
 * of partial responses.
 */
async function openDrilldown(client: HttpClient, endSeconds: number): Promise<number> {
  const rootFilter = 'nestedSetParent<0 && true';
  const metrics = [
    { q: '{} | rate()', start: endSeconds - 60 },
    { q: `{${rootFilter}} | rate() with(sample=true)`, step: '56s' },
    { q: `{${rootFilter} && status=error} | rate() with(sample=true)`, step: '56s' },
    { q: `{${rootFilter}} | histogram_over_time(duration) with(sample=true)`, step: '150s' },
    { q: `{${rootFilter}} | rate() with(sample=true)`, step: '30s' },
    { q: `{${rootFilter} && resource.service.name != nil} | rate() by(resource.service.name)`, step: '56s' },
  ];
  const partialFlags = await Promise.all(
    metrics.map(async ({ q, start = endSeconds - 3_600, step = '' }) => {
      const params = new URLSearchParams({ q, step, start: `${start}`, end: `${endSeconds}` });
      const path = `/tempo/api/metrics/query_range?${params.toString()}`;
      const { headers } = await sendChecked(client, { path }, requestTimeoutMs);
      return headers['quorate-partial'] !== undefined;
    }),
  );
  return partialFlags.filter(Boolean).length;
}

async function measureFilters(
  client: HttpClient,
  pid: number,
): Promise<Omit<GrafanaResult, 'firstPage' | 'pages' | 'partialResponses'>> {
  const random = new SeededRandom(seed);
  const completedFilters: GrafanaResult['filters'][number][] = [];
  const mismatches: string[] = [];
  let [traceqlTimeouts, sharedTimeouts] = [0, 0];
  for (let index = 0; index < filterCount; index += 1) {
    const filter = randomFilter(random);
    const runNative = () => measure(pid, () => runSearch(client, filter.native, searchTimeoutMs));
    const runTraceql = () => measure(pid, () => searchTraceql(client, filter.traceql));
    // Alternate the order, because the second search finds the blocks in cache.
    const nativeFirst = index % 2 === 0 ? await runNative() : null;
    const inTraceql = await runTraceql();
    const inNative = nativeFirst ?? (await runNative());
    if (!inNative.result.isComplete) {
      sharedTimeouts += 1;
      continue;
    }
    if (inTraceql.result === null) traceqlTimeouts += 1;
    else if (String(inTraceql.result) !== String(inNative.result.traceIds.toSorted())) mismatches.push(filter.traceql);
    const toTiming = ({ ms, cpuMs }: Timing): Timing => ({ ms, cpuMs });
    completedFilters.push({ ...filter, inTraceql: toTiming(inTraceql), inNative: toTiming(inNative) });
  }
  return { filters: completedFilters, wrong: mismatches, late: traceqlTimeouts, lateInBoth: sharedTimeouts };
}

/** Returns the sorted IDs of the newest matching traces, or null if the search timed out. */
async function searchTraceql(client: HttpClient, query: string): Promise<readonly string[] | null> {
  const params = new URLSearchParams({ q: query, limit: `${searchLimit}` });
  const { status, headers, body } = await client.send({
    path: `/tempo/api/search?${params.toString()}`,
    timeoutMs: requestTimeoutMs,
  });
  if (headers['quorate-partial'] !== undefined || status === 503) return null;
  if (status !== 200) throw new Error(`${query} returned ${status}: ${body.toString('utf8')}`);
  const { traces } = JSON.parse(body.toString('utf8')) as { traces: readonly { readonly traceID: string }[] };
  return traces.map(({ traceID }) => traceID.padStart(32, '0')).toSorted();
}

export function renderGrafana(result: GrafanaResult): string[] {
  const { firstPage, pages, partialResponses, filters, wrong } = result;
  const computePercentile = (timings: readonly Timing[], field: keyof Timing, quantile: number): number => {
    const values = timings.map((timing) => timing[field]);
    return percentile(values, quantile);
  };
  const formatPageRow = (label: string, timings: readonly Timing[]): string[] => {
    const p95 = computePercentile(timings, 'ms', 0.95);
    return [
      label,
      formatFigure(computePercentile(timings, 'ms', 0.5)),
      formatFigure(p95),
      `< ${pageTargetMs}`,
      formatFigure(computePercentile(timings, 'cpuMs', 0.5)),
      formatVerdict(p95 < pageTargetMs && partialResponses === 0),
    ];
  };
  const traceqlTimings = filters.map(({ inTraceql }) => inTraceql);
  const nativeTimings = filters.map(({ inNative }) => inNative);
  const formatRatioRow = (label: string, field: keyof Timing): string[] => {
    const traceql = computePercentile(traceqlTimings, field, 0.95);
    const native = computePercentile(nativeTimings, field, 0.95);
    const ratio = traceql / native;
    return [label, ...[traceql, native, ratio].map(formatFigure), `<= ${maxRatio}`, formatVerdict(ratio <= maxRatio)];
  };
  return [
    '',
    "Traces Drilldown's first page over one hour, six concurrent metrics queries:",
    ...formatTable(
      ['', 'p50 ms', 'p95 ms', 'target', 'CPU ms', ''],
      [formatPageRow('first load after node startup', [firstPage]), formatPageRow(`${pages.length} reloads`, pages)],
    ),
    `${partialResponses} responses were sampled or incomplete.`,
    '',
    `${filters.length} random filters, in TraceQL and in Quorate's query language:`,
    ...formatTable(
      ['95th percentile', 'TraceQL', 'Quorate', 'ratio', 'target', ''],
      [formatRatioRow('CPU ms', 'cpuMs'), formatRatioRow('ms', 'ms')],
    ),
    wrong.length === 0
      ? 'Both languages returned the same traces.'
      : `WRONG: ${wrong.length} filters returned different traces, for example ${wrong[0]}`,
    `${result.late} filters timed out after ${searchTimeoutMs / 1_000} s in TraceQL only. ${result.lateInBoth} others timed out in Quorate's query language and are excluded.`,
  ];
}
