/**
 * Measures searches over HTTP on a large store: both the most common queries and the most expensive ones. Truncated
 * pages are followed, because only a complete result counts.
 */
import { loadavg } from 'node:os';
import type { HttpClient } from '../../test/support/http.ts';
import { withClient, fetchJson, requestTimeoutMs } from '../harness/clients.ts';
import { logProgress } from '../harness/command-line.ts';
import { getPid, startCpuMeter } from '../harness/measure.ts';
import { percentile } from '../harness/statistics.ts';
import { formatFigure, formatVerdict, formatTable } from '../harness/table.ts';
import { type GrafanaResult, measureGrafana, renderGrafana } from './grafana.ts';
import { type SearchOutcome, runSearch, searchLimit } from './search-client.ts';
import { measureReach, type ReachResult, renderReach } from './search-reach.ts';
import { fillSearchStore, prepareSearchCluster, type SearchStore } from './search-store.ts';

export interface SearchRow {
  /** The row's label. */
  readonly what: string;
  /** The query of the first run. */
  readonly query: string;
  /** Target for the p95 latency. */
  readonly barMs: number;
  /** Latency of each run. */
  readonly ms: readonly number[];
  /** The node's mean CPU time per search. */
  readonly cpuMs: number;
  /** The lowest number of traces that any run found. */
  readonly traces: number;
  /** Minimum number of traces that a correct result contains. */
  readonly tracesMin: number;
  /** The highest number of pages that any run needed. */
  readonly pages: number;
}

export interface SearchesResult extends SearchStore {
  readonly rows: readonly SearchRow[];
  /** System load average during the searches. */
  readonly loadAverage: number;
  readonly reach: ReachResult;
  readonly grafana: GrafanaResult;
}

/** `barMs` defaults to `defaultTargetMs`, and `tracesMin` to 0. */
interface SearchCase extends Pick<SearchRow, 'what'>, Partial<Pick<SearchRow, 'barMs' | 'tracesMin'>> {
  readonly query: (run: number) => string;
}

const runCount = 20;
const defaultTargetMs = 140;
const slowTargetMs = 500;

export async function measureSearches(directory: string, spans: number): Promise<SearchesResult> {
  const store = await fillSearchStore(directory, spans);
  const cluster = await prepareSearchCluster(directory);
  const node = cluster.node('n1');
  try {
    await cluster.startAll();
    const grafana = await withClient(node.http, (client) => measureGrafana(client, getPid(node), store.storedMs));
    const rows = await withClient(node.http, (client) => runSearches(client, getPid(node)));
    const [loadAverage = Number.NaN] = loadavg();
    await cluster.stop();
    return { ...store, rows, loadAverage, grafana, reach: await measureReach(node.data, store.spans) };
  } finally {
    await cluster.stop();
  }
}

async function runSearches(client: HttpClient, pid: number): Promise<SearchRow[]> {
  const searches = createSearchCases(
    await fetchRareValues(client, 'order.id'),
    await fetchRareValues(client, 'request.id'),
  );
  // Warm up, because the first search of each kind includes JIT compilation.
  for (const { query } of searches) await runSearch(client, query(runCount));
  const rows: SearchRow[] = [];
  for (const { what, query, ...expected } of searches) {
    const readUsedUs = startCpuMeter([pid]);
    const outcomes: SearchOutcome[] = [];
    for (let run = 0; run < runCount; run += 1) outcomes.push(await runSearch(client, query(run)));
    rows.push({
      what,
      query: query(0),
      barMs: defaultTargetMs,
      tracesMin: 0,
      ...expected,
      ms: outcomes.map(({ elapsedMs }) => elapsedMs),
      cpuMs: readUsedUs() / 1_000 / runCount,
      traces: Math.min(...outcomes.map(({ traceIds }) => traceIds.length)),
      pages: Math.max(...outcomes.map(({ pageCount }) => pageCount)),
    });
    logProgress(`searched for ${query(0)}`);
  }
  return rows;
}

/** Returns typical queries for the workload in test/support/shop-model.ts. */
function createSearchCases(orderIds: readonly string[], requestIds: readonly string[]): SearchCase[] {
  const operation = 'service:frontend operation:"GET /home/{id}"';
  const pick = (values: readonly string[], run: number): string => values[run % values.length] ?? '';
  return [
    { what: 'service, newest 20', tracesMin: searchLimit, query: () => 'service:payment' },
    { what: 'service + operation + at least 100 ms', query: () => `${operation} >=100ms` },
    { what: 'service + operation + at least 1 s (no matches)', query: () => `${operation} >=1s` },
    { what: 'service + operation + at least 100 s (no matches)', query: () => `${operation} >=100s` },
    { what: 'service + error', tracesMin: searchLimit, query: () => 'service:payment error' },
    { what: 'http.status = 500', tracesMin: searchLimit, query: () => 'http.status=500' },
    { what: 'service + operation + http.status = 404', query: () => `${operation} http.status=404` },
    { what: 'user.id (at most 1 in 10,000 HTTP requests)', query: (run) => `user.id=u${1_000 * (run + 1)}` },
    {
      what: 'order.id (all 20 matching traces)',
      barMs: slowTargetMs,
      tracesMin: searchLimit,
      query: (run) => `order.id="${pick(orderIds, run)}"`,
    },
    {
      what: 'request.id (all 20 matching traces)',
      tracesMin: searchLimit,
      query: (run) => `request.id="${pick(requestIds, run)}"`,
    },
    {
      what: 'request.id value in any attribute',
      barMs: 4_000,
      tracesMin: searchLimit,
      query: (run) => `*="${pick(requestIds, run)}"`,
    },
    { what: 'nonexistent order.id', query: (run) => `order.id=none${run}` },
    { what: 'unknown service', query: (run) => `service:none${run}` },
    {
      what: 'service + attribute, never on the same span',
      barMs: slowTargetMs,
      query: () => 'service:payment http.route=/home/{id}',
    },
  ];
}

/** Returns sample values of an attribute that is unique within one repetition of the workload. */
async function fetchRareValues(client: HttpClient, key: string): Promise<string[]> {
  const values = new Set<string>();
  for (const traceId of (await runSearch(client, `${key}=*`)).traceIds) {
    const trace = JSON.stringify(await fetchJson(client, `/api/v1/traces/${traceId}`, requestTimeoutMs));
    for (const [, value = ''] of trace.matchAll(new RegExp(`"key":"${key}","value":\\{"stringValue":"([^"]+)"`, 'g')))
      values.add(value);
  }
  return [...values];
}

export function renderSearches({ spans, rows, loadAverage, reach, grafana }: SearchesResult): string[] {
  const lines = rows.map((row) => {
    const p95 = percentile(row.ms, 0.95);
    return [
      row.what,
      formatFigure(percentile(row.ms, 0.5)),
      formatFigure(p95),
      `< ${row.barMs}`,
      formatFigure(row.cpuMs),
      `${row.traces}`,
      `${row.pages}`,
      row.traces < row.tracesMin ? `WRONG: expected at least ${row.tracesMin} traces` : formatVerdict(p95 < row.barMs),
      row.query,
    ];
  });
  const header = ['search', 'p50 ms', 'p95 ms', 'target', 'CPU ms', 'traces', 'pages', '', ''];
  return [
    `Searches over HTTP in ${(spans / 1e6).toFixed(1)} M spans on one node, ${runCount} runs each, load average ${loadAverage.toFixed(1)}:`,
    ...formatTable(header, lines, header.length - 1),
    ...renderReach(reach),
    ...renderGrafana(grafana),
  ];
}
