/**
 * Measures what Grafana asks of a store with many spans: the first page of Traces Drilldown, and searches with TraceQL beside
 * the same ones in the query language of Quorate.
 */
import type { LocalNode } from '../../cluster/local-node.ts';
import { HttpClient } from '../../test/support/http.ts';
import { randomFilter, type TwoForms } from '../../test/support/random-filter.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { logProgress } from '../harness/command-line.ts';
import { readCpuUs } from '../harness/measure.ts';
import { percentile } from '../harness/statistics.ts';
import { formatFigure, formatVerdict, formatTable } from '../harness/table.ts';
import { answer, limit, timeoutMs } from './search-client.ts';

const pages = 20;
const pageBarMs = 1_000;
const filters = 200;
const ratioBar = 1.5;
const seed = 4_711;
/** Tempo's clients know no pages, so a search in TraceQL ends after this time. */
const searchMs = 4_000;

interface Measured {
  readonly ms: number;
  /** CPU time of the node. */
  readonly cpuMs: number;
}

export interface GrafanaResult {
  /** The first page of Drilldown, the first time after the start of the node, and then again and again. */
  readonly firstPage: Measured;
  readonly pages: readonly Measured[];
  /** Filters whose search was done in time in the query language of Quorate. */
  readonly filters: readonly (TwoForms & { readonly inTraceql: Measured; readonly inNative: Measured })[];
  /** Filters with the wrong traces. */
  readonly wrong: readonly string[];
  /** Filters that took too long in TraceQL only, and in both languages. */
  readonly late: number;
  readonly lateInBoth: number;
}

/** The node has just been started. */
export async function measureGrafana({ http, process: server }: LocalNode, storedMs: number): Promise<GrafanaResult> {
  const client = new HttpClient(http);
  const measure = async <Result>(work: () => Promise<Result>): Promise<Measured & { readonly result: Result }> => {
    const [sinceMs, sinceUs] = [performance.now(), readCpuUs(server?.pid ?? 0)];
    const result = await work();
    return { ms: performance.now() - sinceMs, cpuMs: (readCpuUs(server?.pid ?? 0) - sinceUs) / 1_000, result };
  };
  try {
    const end = Math.ceil(storedMs / 1_000);
    const shown: Measured[] = [];
    for (let page = 0; page <= pages; page += 1) shown.push(await measure(() => openDrilldown(client, end)));
    logProgress('opened Traces Drilldown');
    const found = await measureFilters(client, measure);
    logProgress('searched with TraceQL');
    const [firstPage = { ms: Number.NaN, cpuMs: Number.NaN }, ...others] = shown;
    return { firstPage, pages: others, ...found };
  } finally {
    client.close();
  }
}

/** The metrics of the first page, all at once, over the hour that ends then. */
async function openDrilldown(client: HttpClient, end: number): Promise<void> {
  const roots = 'nestedSetParent<0 && true';
  const metrics = [
    { q: '{} | rate()', start: end - 60 },
    { q: `{${roots}} | rate() with(sample=true)`, step: '56s' },
    { q: `{${roots} && status=error} | rate() with(sample=true)`, step: '56s' },
    { q: `{${roots}} | histogram_over_time(duration) with(sample=true)`, step: '150s' },
    { q: `{${roots}} | rate() with(sample=true)`, step: '30s' },
    { q: `{${roots} && resource.service.name != nil} | rate() by(resource.service.name)`, step: '56s' },
  ];
  await Promise.all(
    metrics.map(async ({ q, start = end - 3_600, step = '' }) => {
      const asked = new URLSearchParams({ q, step, start: `${start}`, end: `${end}` });
      const path = `/tempo/api/metrics/query_range?${asked.toString()}`;
      const { status, headers, body } = await client.send({ path, timeoutMs });
      if (status !== 200 || headers['quorate-partial'] !== undefined)
        throw new Error(
          `${q} was answered with ${status}, ${String(headers['quorate-partial'])}: ${body.toString('utf8')}`,
        );
    }),
  );
}

type Measure = <Result>(work: () => Promise<Result>) => Promise<Measured & { readonly result: Result }>;

async function measureFilters(
  client: HttpClient,
  measure: Measure,
): Promise<Omit<GrafanaResult, 'firstPage' | 'pages'>> {
  const random = new SeededRandom(seed);
  const done: GrafanaResult['filters'][number][] = [];
  const wrong: string[] = [];
  let [late, lateInBoth] = [0, 0];
  for (let number = 0; number < filters; number += 1) {
    const forms = randomFilter(random);
    const askNative = () => measure(() => answer(client, forms.native, searchMs));
    const askTraceql = () => measure(() => searchTraceql(client, forms.traceql));
    // Who comes second finds blocks in memory.
    const before = number % 2 === 0 ? await askNative() : null;
    const inTraceql = await askTraceql();
    const inNative = before ?? (await askNative());
    if (!inNative.result.isWhole) {
      lateInBoth += 1;
      continue;
    }
    const isDone = inTraceql.result !== null;
    if (!isDone) late += 1;
    else if (String(inTraceql.result) !== String(inNative.result.traces.toSorted())) wrong.push(forms.traceql);
    const figures = ({ ms, cpuMs }: Measured): Measured => ({ ms, cpuMs });
    done.push({ ...forms, inTraceql: figures(inTraceql), inNative: figures(inNative) });
  }
  return { filters: done, wrong, late, lateInBoth };
}

/** The ids of the newest traces, in order; null: the time was up before all were searched. */
async function searchTraceql(client: HttpClient, query: string): Promise<readonly string[] | null> {
  const asked = new URLSearchParams({ q: query, limit: `${limit}` });
  const { status, headers, body } = await client.send({ path: `/tempo/api/search?${asked.toString()}`, timeoutMs });
  if (headers['quorate-partial'] !== undefined || status === 503) return null;
  if (status !== 200) throw new Error(`${query} was answered with ${status}: ${body.toString('utf8')}`);
  const { traces } = JSON.parse(body.toString('utf8')) as { traces: readonly { readonly traceID: string }[] };
  return traces.map(({ traceID }) => traceID.padStart(32, '0')).toSorted();
}

export function renderGrafana({
  firstPage,
  pages: again,
  filters: done,
  wrong,
  late,
  lateInBoth,
}: GrafanaResult): string[] {
  const page = (what: string, shown: readonly Measured[]): string[] => {
    const p95 = percentile(
      shown.map(({ ms }) => ms),
      0.95,
    );
    const of = (pick: (one: Measured) => number): string => formatFigure(percentile(shown.map(pick), 0.5));
    return [
      what,
      of(({ ms }) => ms),
      formatFigure(p95),
      `< ${pageBarMs}`,
      of(({ cpuMs }) => cpuMs),
      formatVerdict(p95 < pageBarMs),
    ];
  };
  const p95 = (pick: (one: GrafanaResult['filters'][number]) => number): number => percentile(done.map(pick), 0.95);
  const ratio = (what: string, ours: number, native: number): string[] => [
    what,
    formatFigure(ours),
    formatFigure(native),
    formatFigure(ours / native),
    `<= ${ratioBar}`,
    formatVerdict(ours / native <= ratioBar),
  ];
  return [
    '',
    "Traces Drilldown's first page over one hour, six metrics at once:",
    ...formatTable(
      ['', 'p50 ms', 'p95 ms', 'bar', 'CPU ms', ''],
      [page('after the start of the node', [firstPage]), page(`again, ${again.length} times`, again)],
    ),
    '',
    `${done.length} random filters, in TraceQL and in the query language of Quorate:`,
    ...formatTable(
      ['95th percentile', 'TraceQL', 'Quorate', 'ratio', 'bar', ''],
      [
        ratio(
          'CPU ms',
          p95((one) => one.inTraceql.cpuMs),
          p95((one) => one.inNative.cpuMs),
        ),
        ratio(
          'ms',
          p95((one) => one.inTraceql.ms),
          p95((one) => one.inNative.ms),
        ),
      ],
    ),
    wrong.length === 0
      ? 'Both found the same traces.'
      : `WRONG: ${wrong.length} found other traces, for example ${wrong[0]}`,
    `${late} took more than ${searchMs / 1_000} s in TraceQL only. ${lateInBoth} others took so long in both, and do not count.`,
  ];
}
