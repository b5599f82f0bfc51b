/**
 * Measures searches over HTTP in a store with many spans: those that people type most, and those that are hard to answer.
 * A page that the node has cut is continued, because only a whole answer counts.
 */
import { loadavg } from 'node:os';
import type { LocalNode } from '../../cluster/local-node.ts';
import { HttpClient } from '../../test/support/http.ts';
import { logProgress } from '../harness/command-line.ts';
import { readCpuUs } from '../harness/measure.ts';
import { percentile } from '../harness/statistics.ts';
import { formatFigure, formatVerdict, formatTable } from '../harness/table.ts';
import { type GrafanaResult, measureGrafana, renderGrafana } from './grafana.ts';
import { type Answer, answer, ask, limit } from './search-client.ts';
import { measureReach, type ReachResult, renderReach } from './search-reach.ts';
import { fillSearchStore, searchCluster, type SearchStore } from './search-store.ts';

export interface SearchRow {
  readonly what: string;
  /** One of the queries. */
  readonly query: string;
  /** For the 95th percentile. */
  readonly barMs: number;
  /** Once a search. */
  readonly ms: readonly number[];
  /** CPU time of the node a search, on average. */
  readonly cpuMs: number;
  /** Traces found, in the search that found the fewest. */
  readonly traces: number;
  /** What it has to find at least. */
  readonly tracesMin: number;
  /** Pages of the search that needed the most. */
  readonly pages: number;
}

export interface SearchesResult extends SearchStore {
  readonly rows: readonly SearchRow[];
  /** While the searches ran. */
  readonly loadAverage: number;
  readonly reach: ReachResult;
  readonly grafana: GrafanaResult;
}

interface Search {
  readonly what: string;
  /** Without it: 140. */
  readonly barMs?: number;
  /** Without it: 0. */
  readonly tracesMin?: number;
  readonly query: (run: number) => string;
}

const runs = 20;
const barMs = 140;
const slowBarMs = 500;

export async function measureSearches(directory: string, spans: number): Promise<SearchesResult> {
  const store = await fillSearchStore(directory, spans);
  const cluster = await searchCluster(directory);
  const node = cluster.nodes[0] as LocalNode;
  try {
    await cluster.startAll();
    const grafana = await measureGrafana(node, store.storedMs);
    const searched = await searchNode(node);
    await cluster.stop();
    return {
      ...store,
      ...searched,
      grafana,
      reach: await measureReach({ data: node.data, spans: store.spans }),
    };
  } finally {
    await cluster.stop();
  }
}

async function searchNode({ http, process: server }: LocalNode): Promise<Pick<SearchesResult, 'rows' | 'loadAverage'>> {
  const client = new HttpClient(http);
  try {
    const searches = searchesFor(await rareValues(client, 'order.id'), await rareValues(client, 'request.id'));
    // The first search of a kind also pays for the compiling of the code.
    for (const { query } of searches) await answer(client, query(runs));
    const rows: SearchRow[] = [];
    for (const { what, query, ...expected } of searches) {
      const cpuBefore = readCpuUs(server?.pid ?? 0);
      const answers: Answer[] = [];
      for (let run = 0; run < runs; run += 1) answers.push(await answer(client, query(run)));
      rows.push({
        what,
        query: query(0),
        barMs,
        tracesMin: 0,
        ...expected,
        ms: answers.map(({ ms }) => ms),
        cpuMs: (readCpuUs(server?.pid ?? 0) - cpuBefore) / 1_000 / runs,
        traces: Math.min(...answers.map(({ traces }) => traces.length)),
        pages: Math.max(...answers.map(({ pages }) => pages)),
      });
      logProgress(`searched for ${query(0)}`);
    }
    return { rows, loadAverage: loadavg()[0] ?? Number.NaN };
  } finally {
    client.close();
  }
}

/** What a user can ask of the workload (test/support/shop-model.ts). */
function searchesFor(orderIds: readonly string[], requestIds: readonly string[]): Search[] {
  const operation = 'service:frontend operation:"GET /home/{id}"';
  const one = (values: readonly string[], run: number): string => values[run % values.length] ?? '';
  return [
    { what: 'service, newest 20', tracesMin: limit, query: () => 'service:payment' },
    { what: 'service + operation + at least 100 ms', query: () => `${operation} >=100ms` },
    { what: 'the same, at least 1 s (none)', query: () => `${operation} >=1s` },
    { what: 'the same, at least 100 s (none)', query: () => `${operation} >=100s` },
    { what: 'errors of a service', tracesMin: limit, query: () => 'service:payment error' },
    { what: 'http.status = 500', tracesMin: limit, query: () => 'http.status=500' },
    { what: 'service + operation + http.status = 404', query: () => `${operation} http.status=404` },
    { what: 'user.id (1 in 10,000 HTTP requests and rarer)', query: (run) => `user.id=u${1_000 * (run + 1)}` },
    {
      what: 'order.id (20 traces, all wanted)',
      barMs: slowBarMs,
      tracesMin: limit,
      query: (run) => `order.id="${one(orderIds, run)}"`,
    },
    { what: 'request.id (the same)', tracesMin: limit, query: (run) => `request.id="${one(requestIds, run)}"` },
    {
      what: 'a request.id without its name',
      barMs: 4_000,
      tracesMin: limit,
      query: (run) => `*="${one(requestIds, run)}"`,
    },
    { what: 'order.id that does not exist', query: (run) => `order.id=none${run}` },
    { what: 'unknown service', query: (run) => `service:none${run}` },
    {
      what: 'service and tag never on one span',
      barMs: slowBarMs,
      query: () => 'service:payment http.route=/home/{id}',
    },
  ];
}

/** Values of an attribute that no two spans of a round share. */
async function rareValues(client: HttpClient, key: string): Promise<string[]> {
  const values = new Set<string>();
  for (const traceId of (await answer(client, `${key}=*`)).traces) {
    const trace = JSON.stringify(await ask<object>(client, `/${traceId}`));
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
      row.traces < row.tracesMin ? `WRONG: must be ${row.tracesMin}` : formatVerdict(p95 < row.barMs),
      row.query,
    ];
  });
  const head = ['search', 'p50 ms', 'p95 ms', 'bar', 'CPU ms', 'traces', 'pages', '', ''];
  return [
    `Searches over HTTP in ${(spans / 1e6).toFixed(1)} M spans on one node, ${runs} runs each, load average ${loadAverage.toFixed(1)}:`,
    ...formatTable(head, lines, head.length - 1),
    ...renderReach(reach),
    ...renderGrafana(grafana),
  ];
}
