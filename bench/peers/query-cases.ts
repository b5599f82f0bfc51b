/**
 * The queries of the peers benchmark, for Quorate and VictoriaTraces. Every request has a variant number, which changes
 * its time range or its operand but not its result, so that no store can reuse an earlier response.
 */
import type { GroupsResponse, GroupStatistics } from '../../src/common/api-types.ts';
import { minuteMs } from '../../src/common/units.ts';
import { iterateSpans } from '../../src/otlp/read-trace.ts';
import type { HttpClient } from '../../test/support/http.ts';
import { fetchJson, sendChecked } from '../harness/clients.ts';
import { sum } from '../harness/statistics.ts';
import { runSearch, searchLimit } from '../search/search-client.ts';
import { boundP95ByMethod, countByMethod, type ExpectedResult, type QueryResult } from './results.ts';
import type { SpanFacts, TimeRange, Workload } from './workload.ts';

export type Dialect = 'quorate' | 'victoriaTraces';

export interface QueryRequest {
  readonly client: HttpClient;
  readonly variant: number;
}

type RunQuery = (request: QueryRequest) => Promise<QueryResult>;

export interface QueryCase extends Readonly<Partial<Record<Dialect, RunQuery>>> {
  readonly label: string;
  readonly getExpected: (variant: number) => ExpectedResult;
}

/** A span filter in each language. */
interface Filter {
  readonly traceql: string;
  readonly logsql: string;
  readonly matches: (span: SpanFacts) => boolean;
  /** Why the result of VictoriaTraces differs. */
  readonly logsqlCaveat?: string;
}

interface MetricsResponse {
  readonly series: readonly {
    readonly labels: readonly { readonly key: string; readonly value: { readonly stringValue?: string } }[];
    readonly value?: number;
  }[];
}

interface JaegerResponse {
  readonly data: readonly { readonly spans: readonly unknown[] }[];
}

type LogsqlRow = Readonly<Record<string, string>>;

const service = 'frontend';
/** A prime, so that consecutive lookups go to distant traces, and eventually visit all of them. */
const lookupStride = 7_919;

const formatPath = (path: string, parameters: Readonly<Record<string, string | number>>): string =>
  `${path}?${new URLSearchParams(Object.entries(parameters).map(([name, value]): [string, string] => [name, String(value)])).toString()}`;

const toLogsqlField = (key: string): string => `"span_attr:${key}"`;

/** `range` is that of the stored spans, which is older than the workload's if the stores are reused. */
export function createQueryCases(workload: Workload, range: TimeRange): QueryCase[] {
  const { url, status } = workload.keys;
  const cases = new QueryCaseFactory(workload, range);
  const all: Filter = { traceql: '{}', logsql: '*', matches: () => true };
  const pattern: Filter = {
    traceql: `{span.${url}=~".*cart.*"}`,
    logsql: `${toLogsqlField(url)}:~"cart"`,
    matches: (span) => typeof span.url === 'string' && span.url.includes('cart'),
  };
  const comparison: Filter = {
    traceql: `{span.${status}>=300}`,
    logsql: `${toLogsqlField(status)}:>=300`,
    matches: (span) => (typeof span.status === 'bigint' || typeof span.status === 'number') && span.status >= 300,
    logsqlCaveat: 'known to differ, because LogsQL also compares numeric strings',
  };
  return [
    cases.lookUp('lookup by ID'),
    cases.findNewest('newest traces of a service'),
    cases.findNothing(
      'absent value',
      (variant) => `${url}=nope${variant}`,
      (variant) => `${toLogsqlField(url)}:="nope${variant}"`,
    ),
    cases.findNothing(
      'pattern without a match',
      (variant) => `${url}=/zzq${variant}/`,
      (variant) => `${toLogsqlField(url)}:~"zzq${variant}"`,
    ),
    cases.findNothing(
      'comparison without a match',
      (variant) => `${status}>${1_000 + variant}`,
      (variant) => `${toLogsqlField(status)}:>${1_000 + variant}`,
    ),
    cases.findNothing('text without a match', (variant) => `text:zzq${variant}`),
    cases.count('count by attribute', all),
    cases.count('pattern, then count by attribute', pattern),
    cases.count('comparison, then count by attribute', comparison),
    cases.estimateQuantile('quantile by attribute', all),
    cases.estimateQuantile('pattern, then quantile by attribute', pattern),
    cases.group('groups: percentiles by attribute'),
  ];
}

class QueryCaseFactory {
  readonly #workload: Workload;
  readonly #range: TimeRange;

  constructor(workload: Workload, range: TimeRange) {
    this.#workload = workload;
    this.#range = range;
  }

  lookUp(label: string): QueryCase {
    const { sampleTraces } = this.#workload;
    const getTrace = (variant: number) => sampleTraces[(variant * lookupStride) % sampleTraces.length];
    return {
      label,
      getExpected: (variant) => ({ found: getTrace(variant)?.spanCount ?? 0 }),
      quorate: async ({ client, variant }) => {
        const path = `/api/v1/traces/${getTrace(variant)?.traceId}`;
        const { body } = await sendChecked(client, { path, headers: { accept: 'application/x-protobuf' } });
        // A getter keeps the decoding out of the measured time.
        return {
          get found() {
            return [...iterateSpans(body)].length;
          },
        };
      },
      victoriaTraces: async ({ client, variant }) => {
        const { body } = await sendChecked(client, { path: `/select/jaeger/api/traces/${getTrace(variant)?.traceId}` });
        return {
          get found() {
            return (JSON.parse(String(body)) as JaegerResponse).data[0]?.spans.length ?? 0;
          },
        };
      },
    };
  }

  findNewest(label: string): QueryCase {
    return {
      label,
      getExpected: () => ({ found: searchLimit }),
      quorate: async ({ client, variant }) => {
        const from = String(this.#getFromMs(variant));
        return { found: (await runSearch(client, `service:${service}`, Infinity, { from })).traceIds.length };
      },
      victoriaTraces: async ({ client, variant }) => {
        const [start, end] = [this.#getFromMs(variant) * 1_000, this.#range.toMs * 1_000];
        const path = formatPath('/select/jaeger/api/traces', { service, limit: searchLimit, start, end });
        return { found: (await fetchJson<JaegerResponse>(client, path)).data.length };
      },
    };
  }

  findNothing(label: string, getQuery: (variant: number) => string, getLogsql?: typeof getQuery): QueryCase {
    return {
      label,
      getExpected: () => ({ found: 0 }),
      quorate: async ({ client, variant }) => ({ found: (await runSearch(client, getQuery(variant))).traceIds.length }),
      ...(getLogsql && {
        victoriaTraces: async (request) => ({
          found: (await this.#queryLogsql(request, `${getLogsql(request.variant)} | limit ${searchLimit}`)).length,
        }),
      }),
    };
  }

  count(label: string, { traceql, logsql, matches, logsqlCaveat }: Filter): QueryCase {
    const { spans, passCount } = this.#workload;
    const expected = { counts: countByMethod(spans.filter(matches), passCount) };
    return {
      label,
      getExpected: () => expected,
      quorate: async (request) => {
        const { values, caveat } = await this.#queryTraceql(request, `${traceql} | count_over_time()`, 1);
        return { counts: values, caveat };
      },
      victoriaTraces: async (request) => ({
        ...(await this.#aggregateLogsql(request, logsql, 'count() n')),
        caveat: logsqlCaveat,
      }),
    };
  }

  estimateQuantile(label: string, { traceql, logsql, matches }: Filter): QueryCase {
    const expected = { p95Ns: boundP95ByMethod(this.#workload.spans.filter(matches)) };
    return {
      label,
      getExpected: () => expected,
      quorate: async (request) => {
        const query = `${traceql} | quantile_over_time(duration, 0.95)`;
        const { values, caveat } = await this.#queryTraceql(request, query, 1e9);
        return { p95Ns: values, caveat };
      },
      victoriaTraces: (request) => this.#aggregateLogsql(request, logsql, 'quantile(0.95, duration) p95'),
    };
  }

  group(label: string): QueryCase {
    const { keys, spans, passCount } = this.#workload;
    const expected = { counts: countByMethod(spans, passCount), p95Ns: boundP95ByMethod(spans) };
    return {
      label,
      getExpected: () => expected,
      quorate: async ({ client, variant }) => {
        const parameters = { by: keys.method, from: this.#getFromMs(variant), to: this.#range.toMs };
        const response = await fetchJson<GroupsResponse>(client, formatPath('/api/v1/groups', parameters));
        const { without, counted, summarisedFrom } = response;
        const groups = [...response.groups, ...(without === null ? [] : [{ ...without, value: '' }])];
        const read = (pick: (group: GroupStatistics) => number) =>
          new Map(groups.map((group) => [group.value, pick(group)]));
        const isExact = counted === 'all' && summarisedFrom === null;
        return {
          counts: read(({ calls }) => sum(calls)),
          p95Ns: read(({ p95Ns }) => p95Ns ?? Number.NaN),
          caveat: isExact ? undefined : `inexact: ${JSON.stringify({ counted, summarisedFrom })}`,
        };
      },
      victoriaTraces: (request) =>
        this.#aggregateLogsql(request, '*', 'count() n, quantile(0.5, duration) p50, quantile(0.95, duration) p95'),
    };
  }

  #getFromMs(variant: number): number {
    return this.#range.fromMs - variant * minuteMs;
  }

  #getRangeInSeconds(variant: number): { readonly start: number; readonly end: number } {
    return { start: this.#getFromMs(variant) / 1_000, end: this.#range.toMs / 1_000 };
  }

  /** Returns the value for each method, multiplied by `scale`. */
  async #queryTraceql({ client, variant }: QueryRequest, metric: string, scale: number) {
    const attribute = `span.${this.#workload.keys.method}`;
    const parameters = { q: `${metric} by (${attribute})`, ...this.#getRangeInSeconds(variant) };
    const { body, headers } = await sendChecked(client, { path: formatPath('/tempo/api/metrics/query', parameters) });
    const values = (JSON.parse(String(body)) as MetricsResponse).series.map(({ labels, value = 0 }) => {
      const method = labels.find(({ key }) => key === attribute)?.value.stringValue ?? 'nil';
      return [method === 'nil' ? '' : method, value * scale] as const;
    });
    const partial = headers['quorate-gaps'];
    return { values: new Map(values), caveat: partial === undefined ? undefined : `partial: ${String(partial)}` };
  }

  async #queryLogsql({ client, variant }: QueryRequest, query: string): Promise<LogsqlRow[]> {
    const path = formatPath('/select/logsql/query', { query, ...this.#getRangeInSeconds(variant) });
    const lines = String((await sendChecked(client, { path })).body).split('\n');
    return lines.filter((line) => line !== '').map((line) => JSON.parse(line) as LogsqlRow);
  }

  /** Reads the functions named `n` and `p95` for each method. */
  async #aggregateLogsql(request: QueryRequest, filter: string, functions: string): Promise<QueryResult> {
    const { method } = this.#workload.keys;
    const rows = await this.#queryLogsql(request, `${filter} | stats by (${toLogsqlField(method)}) ${functions}`);
    const read = (name: string) => new Map(rows.map((row) => [row[`span_attr:${method}`] ?? '', Number(row[name])]));
    return { counts: read('n'), p95Ns: read('p95') };
  }
}
