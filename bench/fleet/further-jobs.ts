/**
 * Jobs on the columns and conditions that the everyday jobs do not use, with ranges that start and end within a second.
 * They show whether a store is fast in general, or only for the headline figure.
 */
import { crc32 } from 'node:zlib';
import { hourMs, minuteMs } from '../../src/common/units.ts';
import type { TimeRange } from '../peers/workload.ts';
import { expectTraces, getDurationUs } from './everyday-jobs.ts';
import { getItem } from './fleet-random.ts';
import { type FleetOptions, type FleetSpan, FleetTraffic, getRootSpan } from './fleet-traffic.ts';
import type { Jobs } from './job.ts';
import { boundTopPercentile, countDistinct, countSpans, type ReadSpan, sumSpans, sumTopGroup } from './oracle.ts';
import {
  eventField,
  exportSpans,
  listTraces,
  report,
  resourceField,
  search,
  searchInTempo,
  spanField,
} from './requests.ts';

/** Ranks the groups in LogsQL, as Quorate does by default. */
const topTen = '| sort by (n desc) limit 10';

const readAttribute =
  (key: string): ReadSpan<unknown> =>
  ({ attributes }) =>
    attributes[key];

const readNumber =
  (key: string) =>
  ({ attributes }: FleetSpan): number =>
    Number(attributes[key]);

const readBodySize = readNumber('http.response.body.size');
const readRowCount = readNumber('db.response.returned_rows');
const isPostgresQuery = ({ attributes }: FleetSpan): boolean => attributes['db.system.name'] === 'postgresql';

/** The ranges of a run. Each run moves their ends by about a second. */
function createRanges({ toMs: endMs, rangeMs }: FleetOptions, run: number) {
  const startMs = endMs - rangeMs;
  const createRange = (fromMs: number, toMs: number): TimeRange => ({ fromMs, toMs: toMs + 1_001 * run });
  const middleMs = startMs + rangeMs / 2;
  return {
    /** Cuts no trace, because the stores treat the other spans of a join differently at the ends of a range. */
    all: createRange(startMs - 3_217, endMs + 2_903),
    most: createRange(startMs + 7 * minuteMs + 13_217, endMs - 4 * minuteMs - 41_903),
    hour: createRange(middleMs + 11 * minuteMs + 29_561, middleMs + hourMs + 13 * minuteMs + 2_087),
    old: createRange(startMs + 3 * minuteMs + 7_431, startMs + 12 * minuteMs + 37_919),
    narrow: createRange(middleMs - 17 * minuteMs - 333, middleMs - 16 * minuteMs - 13_042),
  };
}

export function defineFurtherJobs(options: FleetOptions): Jobs {
  const getRanges = (run: number) => createRanges(options, run);
  // A search reads the newest spans first, so it finds the oldest traces last.
  const oldestRoots = new FleetTraffic(options).generateTraces().take(10).map(getRootSpan).toArray();
  return {
    'Search: a session in any attribute': ({ run, sample: { session } }) => {
      const range = getRanges(run).all;
      return {
        ...search(range, `*=${session}`, `*:="${session}"`),
        expected: expectTraces(range, (_, trace) => trace.session === session),
      };
    },
    'Report: a tenant in any attribute': ({ run }) => {
      const range = getRanges(run).most;
      const tenant = `t41${run}`;
      return {
        ...report(range, 'total', { q: `*=${tenant}`, measure: 'count' }, `*:="${tenant}" | stats count() n`),
        expected: { range, select: ({ attributes }) => attributes['tenant.id'] === tenant, createTally: countSpans },
      };
    },
    'Search: two letters without a match': ({ run }) => {
      const range = getRanges(run).hour;
      const text = getItem(['zq', 'qx', 'xj'], run);
      return { ...search(range, `text:${text}`, `*:~"${text}"`), expected: expectTraces(range, () => false) };
    },
    'Report: three characters anywhere': ({ run }) => {
      const range = getRanges(run).hour;
      const text = `=2${7 + run}`;
      return {
        ...report(range, 'total', { q: `text:"${text}"`, measure: 'count' }, `*:~"${text}" | stats count() n`),
        expected: {
          range,
          select: ({ attributes }) => String(attributes['url.query']).includes(text),
          createTally: countSpans,
        },
      };
    },
    'Report: one type of exception by host': ({ run }) => {
      const range = getRanges(run).most;
      return {
        ...report(
          range,
          'topGroup',
          { q: 'exception.type=TimeoutError', measure: 'count', by: 'host.name' },
          `${eventField('exception.type')}:=TimeoutError | stats by (${resourceField('host.name')}) count() n ${topTen}`,
        ),
        expected: {
          range,
          select: ({ exception }) => exception?.type === 'TimeoutError',
          createTally: sumTopGroup(({ pod }) => pod.resource['host.name']),
        },
      };
    },
    'Search: a pattern in exception messages': ({ run }) => {
      const range = getRanges(run).hour;
      const pattern = new RegExp(`invoices.[0-9]+7${run}`);
      return {
        ...search(
          range,
          `exception.message=/${pattern.source}/`,
          `${eventField('exception.message')}:~"${pattern.source}"`,
        ),
        expected: expectTraces(range, ({ exception }) => exception !== null && pattern.test(exception.message)),
      };
    },
    'Export: a minute, default columns': ({ run }) => {
      const range = getRanges(run).narrow;
      const fields = `_time, ${resourceField('service.name')}, name, duration, status_code, span_id, trace_id`;
      return {
        ...exportSpans(range, {}, `span_id:* | fields ${fields}`, (row) =>
          crc32(`${row['trace_id']}${row['span_id']}`),
        ),
        expected: {
          range,
          select: () => true,
          createTally: sumSpans(({ traceId, spanId }) => crc32(traceId + spanId)),
        },
      };
    },
    'Export: a tenant, with ends and parents': ({ run }) => {
      const range = getRanges(run).most;
      const tenant = `t${3 + run}`;
      return {
        ...exportSpans(
          range,
          { q: `tenant.id=${tenant}`, column: ['start', 'end', 'span_id', 'parent_span_id', 'thread.name'] },
          `${spanField('tenant.id')}:=${tenant} | fields start_time_unix_nano, _time, span_id, parent_span_id, ${spanField('thread.name')}`,
          (row) => crc32(`${row['span_id']}${row['parent_span_id'] ?? ''}`),
        ),
        expected: {
          range,
          select: ({ attributes }) => attributes['tenant.id'] === tenant,
          createTally: sumSpans(({ spanId, parentSpanId }) => crc32(spanId + (parentSpanId ?? ''))),
        },
      };
    },
    'Search: a span ID': ({ run }) => {
      const range = getRanges(run).all;
      const { spanId } = getItem(oldestRoots, run);
      return {
        ...search(range, `span_id:${spanId}`, `span_id:="${spanId}"`),
        expected: expectTraces(range, (span) => span.spanId === spanId),
      };
    },
    'Report: children of a span': ({ run }) => {
      const range = getRanges(run).all;
      const { spanId } = getItem(oldestRoots, oldestRoots.length - 1 - run);
      return {
        ...report(
          range,
          'total',
          { q: `parent_span_id:${spanId}`, measure: 'count' },
          `parent_span_id:="${spanId}" | stats count() n`,
        ),
        expected: { range, select: ({ parentSpanId }) => parentSpanId === spanId, createTally: countSpans },
      };
    },
    'Report: large responses by thread': ({ run }) => {
      const range = getRanges(run).most;
      const size = spanField('http.response.body.size');
      return {
        ...report(
          range,
          'topGroup',
          { q: 'http.response.body.size>150000', measure: 'sum(http.response.body.size)', by: 'thread.name' },
          `${size}:>150000 | stats by (${spanField('thread.name')}) sum(${size}) n ${topTen}`,
        ),
        expected: {
          range,
          select: (span) => readBodySize(span) > 150_000,
          createTally: sumTopGroup(readAttribute('thread.name'), readBodySize),
        },
      };
    },
    'Search: old slow queries with many rows': ({ run }) => {
      const range = getRanges(run).old;
      return {
        ...search(
          range,
          'db.response.returned_rows>=198 >38ms',
          `${spanField('db.response.returned_rows')}:>=198 duration:>38000000`,
        ),
        expected: expectTraces(range, (span) => readRowCount(span) >= 198 && getDurationUs(span) > 38_000),
      };
    },
    'Report: three negations': ({ run }) => {
      const range = getRanges(run).hour;
      const address = spanField('server.address');
      return {
        ...report(
          range,
          'topGroup',
          {
            q: '-kind:server -server.port=5432 server.address!=cache.internal',
            measure: 'count',
            by: 'server.address',
          },
          `-kind:=2 -${spanField('server.port')}:=5432 ${address}:* -${address}:="cache.internal" | stats by (${address}) count() n ${topTen}`,
        ),
        expected: {
          range,
          select: ({ attributes }) => attributes['server.port'] === 8080,
          createTally: sumTopGroup(readAttribute('server.address')),
        },
      };
    },
    'Report: three keys': ({ run }) => {
      const range = getRanges(run).most;
      const keys = [resourceField('k8s.node.name'), spanField('thread.name'), spanField('http.request.method')];
      return {
        ...report(
          range,
          'topGroup',
          { q: 'kind:server', measure: 'count', by: ['k8s.node.name', 'thread.name', 'http.request.method'] },
          `kind:=2 | stats by (${keys.join(', ')}) count() n ${topTen}`,
        ),
        expected: {
          range,
          select: ({ kind }) => kind === 'server',
          createTally: sumTopGroup(
            ({ pod, attributes }) =>
              `${pod.resource['k8s.node.name']} ${attributes['thread.name']} ${attributes['http.request.method']}`,
          ),
        },
      };
    },
    'Report: p95 of sizes by zone': ({ run }) => {
      const range = getRanges(run).hour;
      return {
        ...report(
          range,
          'topGroup',
          { q: 'kind:server', measure: 'p95(http.response.body.size)', by: 'cloud.availability_zone' },
          `kind:=2 | stats by (${resourceField('cloud.availability_zone')}) quantile(0.95, ${spanField('http.response.body.size')}) n ${topTen}`,
        ),
        expected: {
          range,
          select: ({ kind }) => kind === 'server',
          createTally: boundTopPercentile(0.95, ({ pod }) => pod.resource['cloud.availability_zone'], readBodySize),
        },
      };
    },
    'Report: p90 of old queries by database': ({ run }) => {
      const range = getRanges(run).old;
      return {
        ...report(
          range,
          'topGroup',
          { q: 'db.system.name=postgresql', measure: ['p90', 'p50'], by: 'db.namespace' },
          `${spanField('db.system.name')}:=postgresql | stats by (${spanField('db.namespace')}) quantile(0.9, duration) n, quantile(0.5, duration) m ${topTen}`,
        ),
        expected: {
          range,
          select: isPostgresQuery,
          createTally: boundTopPercentile(0.9, readAttribute('db.namespace'), (span) => getDurationUs(span) * 1_000),
        },
      };
    },
    'Report: rows by database, in steps': ({ run }) => {
      const range = getRanges(run).most;
      const rows = spanField('db.response.returned_rows');
      return {
        ...report(
          range,
          'total',
          { measure: 'sum(db.response.returned_rows)', by: 'db.namespace', step: '7m' },
          `${rows}:* | stats by (_time:7m, ${spanField('db.namespace')}) sum(${rows}) n`,
        ),
        expected: { range, select: isPostgresQuery, createTally: sumSpans(readRowCount) },
      };
    },
    'Report: addresses of Android users': ({ run }) => {
      const range = getRanges(run).most;
      return {
        ...report(
          range,
          'total',
          { q: 'user_agent.original=/Android/', measure: 'distinct(client.address)' },
          `${spanField('user_agent.original')}:~"Android" | stats count_uniq(${spanField('client.address')}) n`,
        ),
        expected: {
          range,
          select: ({ parentSpanId, attributes }) =>
            parentSpanId === null && String(attributes['user_agent.original']).includes('Android'),
          createTally: countDistinct(readAttribute('client.address')),
        },
      };
    },
    'Search: an address prefix or an offset': ({ run }) => {
      const range = getRanges(run).most;
      const prefix = `100.17.${200 + run}.`;
      const offset = Math.floor(options.spanCount / 100) + run;
      return {
        ...search(
          range,
          `client.address=${prefix}* or messaging.kafka.offset=${offset}`,
          `(${spanField('client.address')}:="${prefix}"* or ${spanField('messaging.kafka.offset')}:=${offset})`,
        ),
        expected: expectTraces(
          range,
          ({ attributes }) =>
            String(attributes['client.address']).startsWith(prefix) || attributes['messaging.kafka.offset'] === offset,
        ),
      };
    },
    'Join: messages of failed traces': ({ run }) => {
      const range = getRanges(run).all;
      const topic = 'messaging.destination.name';
      return {
        ...report(
          range,
          'topGroup',
          { q: '{messaging.system=kafka} {error}', measure: 'count', by: topic },
          `${spanField('messaging.system')}:=kafka trace_id:in(status_code:=2 | fields trace_id) | stats by (${spanField(topic)}) count() n ${topTen}`,
        ),
        expected: {
          range,
          select: ({ kind }, { spans }) => kind === 'producer' && spans.some(({ isError }) => isError),
          createTally: sumTopGroup(readAttribute(topic)),
        },
      };
    },
    'Join: requests without a message': ({ run }) => {
      const range = getRanges(run).all;
      const tenant = `t${1 + run}`;
      return {
        ...report(
          range,
          'total',
          { q: `{root tenant.id=${tenant}} !{messaging.system=kafka}`, measure: 'count' },
          `parent_span_id:"" ${spanField('tenant.id')}:=${tenant} -trace_id:in(${spanField('messaging.system')}:=kafka | fields trace_id) | stats count() n`,
        ),
        expected: {
          range,
          select: ({ parentSpanId, attributes }, { spans }) =>
            parentSpanId === null &&
            attributes['tenant.id'] === tenant &&
            spans.every(({ kind }) => kind !== 'producer'),
          createTally: countSpans,
        },
      };
    },
    'Join: tokens by the tenant of the root': ({ run }) => {
      const range = getRanges(run).all;
      const tokens = spanField('gen_ai.usage.output_tokens');
      const roots = `parent_span_id:"" kind:=2 | fields trace_id, ${spanField('tenant.id')}`;
      return {
        ...report(
          range,
          'topGroup',
          { q: 'gen_ai.operation.name=chat', measure: 'sum(gen_ai.usage.output_tokens)', by: 'root.tenant.id' },
          `${spanField('gen_ai.operation.name')}:=chat | fields trace_id, ${tokens} | join by (trace_id) (${roots}) | stats by (${spanField('tenant.id')}) sum(${tokens}) n ${topTen}`,
        ),
        expected: {
          range,
          select: ({ attributes }) => attributes['gen_ai.operation.name'] === 'chat',
          createTally: sumTopGroup(
            (_, trace) => getRootSpan(trace).attributes['tenant.id'],
            readNumber('gen_ai.usage.output_tokens'),
          ),
        },
      };
    },
    'TraceQL: large responses of a tenant': ({ run }) => {
      const range = getRanges(run).all;
      const tenant = `t${500 + run}`;
      return {
        ...searchInTempo(range, `{ span.http.response.body.size > 199000 && span.tenant.id = "${tenant}" }`),
        expected: expectTraces(
          range,
          (span) => span.attributes['tenant.id'] === tenant && readBodySize(span) > 199_000,
        ),
      };
    },
    'Search: long traces without errors': ({ run }) => {
      const range = getRanges(run).hour;
      return {
        quorate: listTraces(range, { q: '{root} trace>4s !{error}' }),
        expected: expectTraces(
          range,
          (span, { spans }) =>
            span.parentSpanId === null && getDurationUs(span) > 4e6 && spans.every(({ isError }) => !isError),
        ),
      };
    },
  };
}
