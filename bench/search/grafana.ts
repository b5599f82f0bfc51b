/**
 * Measures Grafana's queries on a large store: the first page of Traces Drilldown, and TraceQL searches compared with
 * their equivalents in Quorate's query language.
 */
import type { LocalNode } from '../../cluster/local-node.ts';
import { HttpClient } from '../../test/support/http.ts';
import { randomFilter, type FilterPair } from '../../test/support/random-filter.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { logProgress } from '../harness/command-line.ts';
import { readCpuUs } from '../harness/measure.ts';
import { percentile } from '../harness/statistics.ts';
import { formatFigure, formatVerdict, formatTable } from '../harness/table.ts';
import { runSearch, searchLimit, requestTimeoutMs } from './search-client.ts';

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
export async function measureGrafana({ http, process: server }: LocalNode, storedMs: number): Promise<GrafanaResult> {
  const client = new HttpClient(http);
  const measure = async <Result>(work: () => Promise<Result>): Promise<Timing & { readonly result: Result }> => {
    const [startedMs, startCpuUs] = [performance.now(), readCpuUs(server?.pid ?? 0)];
    const result = await work();
    return { ms: performance.now() - startedMs, cpuMs: (readCpuUs(server?.pid ?? 0) - startCpuUs) / 1_000, result };
  };
  try {
    const endSeconds = Math.ceil(storedMs / 1_000);
    const pageLoads: (Timing & { readonly result: number })[] = [];
    for (let page = 0; page <= pageReloads; page += 1)
      pageLoads.push(await measure(() => openDrilldown(client, endSeconds)));
    logProgress('opened Traces Drilldown');
    const filterResults = await measureFilters(client, measure);
    logProgress('searched with TraceQL');
    const [firstPage = { ms: Number.NaN, cpuMs: Number.NaN }, ...reloads] = pageLoads;
    const partialResponses = pageLoads.reduce((sum, { result }) => sum + result, 0);
    return { firstPage, pages: reloads, partialResponses, ...filterResults };
  } finally {
    client.close();
  }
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
      const { status, headers, body } = await client.send({ path, timeoutMs: requestTimeoutMs });
      if (status !== 200) throw new Error(`${q} returned ${status}: ${body.toString('utf8')}`);
      return headers['quorate-partial'] !== undefined;
    }),
  );
  return partialFlags.filter(Boolean).length;
}

type Measure = <Result>(work: () => Promise<Result>) => Promise<Timing & { readonly result: Result }>;

async function measureFilters(
  client: HttpClient,
  measure: Measure,
): Promise<Omit<GrafanaResult, 'firstPage' | 'pages' | 'partialResponses'>> {
  const random = new SeededRandom(seed);
  const completedFilters: GrafanaResult['filters'][number][] = [];
  const mismatches: string[] = [];
  let [traceqlTimeouts, sharedTimeouts] = [0, 0];
  for (let index = 0; index < filterCount; index += 1) {
    const filter = randomFilter(random);
    const runNative = () => measure(() => runSearch(client, filter.native, searchTimeoutMs));
    const runTraceql = () => measure(() => searchTraceql(client, filter.traceql));
    // Alternate the order, because the second search finds the blocks in cache.
    const nativeFirst = index % 2 === 0 ? await runNative() : null;
    const inTraceql = await runTraceql();
    const inNative = nativeFirst ?? (await runNative());
    if (!inNative.result.isComplete) {
      sharedTimeouts += 1;
      continue;
    }
    const isDone = inTraceql.result !== null;
    if (!isDone) traceqlTimeouts += 1;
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

export function renderGrafana({
  firstPage,
  pages: reloads,
  partialResponses,
  filters: completedFilters,
  wrong: mismatches,
  late: traceqlTimeouts,
  lateInBoth: sharedTimeouts,
}: GrafanaResult): string[] {
  const formatPageRow = (label: string, pageLoads: readonly Timing[]): string[] => {
    const p95 = percentile(
      pageLoads.map(({ ms }) => ms),
      0.95,
    );
    const formatMedian = (pick: (sample: Timing) => number): string =>
      formatFigure(percentile(pageLoads.map(pick), 0.5));
    return [
      label,
      formatMedian(({ ms }) => ms),
      formatFigure(p95),
      `< ${pageTargetMs}`,
      formatMedian(({ cpuMs }) => cpuMs),
      formatVerdict(p95 < pageTargetMs && partialResponses === 0),
    ];
  };
  const computeP95 = (pick: (sample: GrafanaResult['filters'][number]) => number): number =>
    percentile(completedFilters.map(pick), 0.95);
  const formatRatioRow = (label: string, traceql: number, native: number): string[] => [
    label,
    formatFigure(traceql),
    formatFigure(native),
    formatFigure(traceql / native),
    `<= ${maxRatio}`,
    formatVerdict(traceql / native <= maxRatio),
  ];
  return [
    '',
    "Traces Drilldown's first page over one hour, six concurrent metrics queries:",
    ...formatTable(
      ['', 'p50 ms', 'p95 ms', 'target', 'CPU ms', ''],
      [
        formatPageRow('first load after node startup', [firstPage]),
        formatPageRow(`${reloads.length} reloads`, reloads),
      ],
    ),
    `${partialResponses} responses were sampled or incomplete.`,
    '',
    `${completedFilters.length} random filters, in TraceQL and in Quorate's query language:`,
    ...formatTable(
      ['95th percentile', 'TraceQL', 'Quorate', 'ratio', 'target', ''],
      [
        formatRatioRow(
          'CPU ms',
          computeP95((sample) => sample.inTraceql.cpuMs),
          computeP95((sample) => sample.inNative.cpuMs),
        ),
        formatRatioRow(
          'ms',
          computeP95((sample) => sample.inTraceql.ms),
          computeP95((sample) => sample.inNative.ms),
        ),
      ],
    ),
    mismatches.length === 0
      ? 'Both languages returned the same traces.'
      : `WRONG: ${mismatches.length} filters returned different traces, for example ${mismatches[0]}`,
    `${traceqlTimeouts} filters timed out after ${searchTimeoutMs / 1_000} s in TraceQL only. ${sharedTimeouts} others timed out in Quorate's query language and are excluded.`,
  ];
}
