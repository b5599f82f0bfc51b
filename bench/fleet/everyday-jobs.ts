/**
 * What people ask a trace store in a week, through the APIs that they use, over the whole time range. The geometric mean
 * of these jobs is the headline figure, so changing one makes published figures incomparable.
 */
import { sumBy } from '../harness/statistics.ts';
import type { TimeRange } from '../peers/workload.ts';
import { atLeast, exactly } from './bounds.ts';
import { getItem } from './fleet-random.ts';
import { type FleetSpan, refundWord } from './fleet-traffic.ts';
import type { FleetTruth } from './fleet-truth.ts';
import type { Jobs } from './job.ts';
import type { Evaluation, ReadSpan } from './oracle.ts';
import {
  aggregate,
  askBoth,
  askTempo,
  chartInTempo,
  countFoundTraces,
  exportSpans,
  fetchBody,
  fetchObject,
  listInJaeger,
  listInQuorate,
  listTraces,
  report,
  resourceField,
  search,
  searchInJaeger,
  searchInTempo,
  searchLimit,
  serviceStream,
  spanField,
} from './requests.ts';
import { edgeService } from './topology.ts';

/** One for each run. */
export const listedTags = ['span.http.route', 'span.db.collection.name', 'resource.k8s.pod.name'];
export const exportedColumns = ['start', 'trace_id', 'duration', 'url.path'];

const minProtobufBytesPerSpan = 100;

export const getDurationUs = ({ startUs, endUs }: FleetSpan): number => endUs - startUs;

export const expectTraces = (range: TimeRange, select: ReadSpan<boolean>): Evaluation => ({
  range,
  select,
  createTally: countFoundTraces,
});

/** A small fleet may have no exception to search for. */
export const getSearchedWord = ({ exceptionWord }: FleetTruth): string => exceptionWord ?? 'absent';

export function defineEverydayJobs(truth: FleetTruth) {
  const allServices = exactly(Object.keys(truth.spansByService).length);
  const exceptionWord = getSearchedWord(truth);
  return {
    'Jaeger: open a trace': ({ sample }) => ({
      ...askBoth(async (baseUrl) => {
        const url = `${baseUrl}/jaeger/api/traces/${sample.traceId}`;
        return (await fetchObject<{ data: { spans: unknown[] }[] | null }>(url)).data?.[0]?.spans.length ?? 0;
      }),
      expected: exactly(sample.spans),
      isBrief: true,
    }),
    'Grafana: open a trace': ({ sample }) => ({
      ...askBoth(async (baseUrl) => {
        const headers = { accept: 'application/protobuf' };
        return (await fetchBody(`${baseUrl}/tempo/api/v2/traces/${sample.traceId}`, {}, { headers })).length;
      }),
      expected: atLeast(sample.spans * minProtobufBytesPerSpan),
      isBrief: true,
    }),
    'Jaeger: open an unknown trace': ({ sample }) => ({
      ...listInJaeger(`traces/${[...sample.traceId].toReversed().join('')}`),
      expected: exactly(0),
      isBrief: true,
    }),
    'Jaeger: list services': () => ({ ...listInJaeger('services'), expected: allServices }),
    'Jaeger: list operations': ({ busyService }) => ({
      ...listInJaeger(`services/${busyService}/operations`),
      expected: atLeast(1),
    }),
    'Jaeger: newest of a service': ({ range, busyService }) => ({
      ...searchInJaeger(range, { service: busyService }),
      expected: exactly(searchLimit),
    }),
    'Jaeger: errors of a service': ({ range, busyService }) => ({
      ...searchInJaeger(range, { service: busyService, tags: '{"error":"true"}' }),
      expected: expectTraces(range, ({ isError, pod }) => isError && pod.service === busyService),
    }),
    'Jaeger: slow spans of a service': ({ range, busyService }) => ({
      ...searchInJaeger(range, { service: busyService, minDuration: '1s' }),
      expected: expectTraces(range, (span) => getDurationUs(span) >= 1e6 && span.pod.service === busyService),
    }),
    'Jaeger: traces of a user': ({ range, sample }) => ({
      ...searchInJaeger(range, { service: edgeService, tags: JSON.stringify({ 'user.id': sample.user }) }),
      expected: exactly(sample.userTraces),
    }),
    'Jaeger: one request ID': ({ range, sample }) => ({
      ...searchInJaeger(range, { service: edgeService, tags: JSON.stringify({ 'request.id': sample.request }) }),
      expected: exactly(1),
    }),
    'Grafana: list tags': ({ range }) => ({
      ...askTempo('v2/search/tags', range, {}, ({ scopes = [] }) => sumBy(scopes, ({ tags }) => tags.length)),
      expected: atLeast(41),
    }),
    'Grafana: values of a tag': ({ range, run }) => ({
      ...askTempo(
        `v2/search/tag/${getItem(listedTags, run)}/values`,
        range,
        {},
        ({ tagValues = [] }) => tagValues.length,
      ),
      expected: atLeast(51),
    }),
    'TraceQL: newest': ({ range }) => ({ ...searchInTempo(range, '{}'), expected: exactly(searchLimit) }),
    'TraceQL: status 500': ({ range }) => ({
      ...searchInTempo(range, '{ span.http.response.status_code >= 500 }'),
      expected: expectTraces(range, ({ isError }) => isError),
    }),
    'TraceQL: traces of a user': ({ range, sample }) => ({
      ...searchInTempo(range, `{ span.user.id = "${sample.user}" }`),
      expected: exactly(sample.userTraces),
    }),
    'TraceQL: slow locking queries': ({ range }) => ({
      ...searchInTempo(range, '{ span.db.query.text =~ ".*FOR UPDATE.*" && duration > 1s }'),
      expected: expectTraces(
        range,
        (span) => getDurationUs(span) > 1e6 && String(span.attributes['db.query.text']).includes('FOR UPDATE'),
      ),
    }),
    'TraceQL: pattern without a match': ({ range, run }) => ({
      ...searchInTempo(range, `{ span.url.full =~ ".*/admin${run}/.*" }`),
      expected: exactly(0),
    }),
    'TraceQL: rate by service': ({ range }) => ({
      ...chartInTempo(range, '{} | rate() by (resource.service.name)'),
      expected: allServices,
    }),
    'TraceQL: error rate by pod': ({ range }) => ({
      ...chartInTempo(range, '{ status = error } | rate() by (resource.k8s.pod.name)'),
      expected: atLeast(1),
    }),
    // VictoriaTraces has no quantile_over_time.
    'TraceQL: p99 by route': ({ range }) => ({
      quorate: chartInTempo(range, '{ kind = server } | quantile_over_time(duration, .99) by (span.http.route)')
        .quorate,
      expected: atLeast(1),
    }),
    'TraceQL: duration histogram': ({ range, busyService }) => ({
      ...chartInTempo(range, `{ resource.service.name = "${busyService}" } | histogram_over_time(duration)`),
      expected: atLeast(1),
    }),
    'Search: any request ID': ({ range, sample }) => ({
      ...search(range, `request.id=${sample.request}`, `${spanField('request.id')}:="${sample.request}"`),
      expected: exactly(1),
    }),
    'Search: a word anywhere': ({ range }) => ({
      ...search(range, `text:${exceptionWord}`, `*:${exceptionWord}`),
      expected: exactly(truth.exceptionWord === undefined ? 0 : 1),
    }),
    'Search: a word in prompts': ({ range }) => ({
      ...search(range, `gen_ai.input.messages=/${refundWord}/`, `${spanField('gen_ai.input.messages')}:${refundWord}`),
      expected: exactly(Math.min(searchLimit, truth.refundPrompts)),
    }),
    'Report: spans by pod': ({ range }) => ({
      ...report(
        range,
        'total',
        { measure: 'count', by: 'k8s.pod.name' },
        `span_id:* | stats by (${resourceField('k8s.pod.name')}) count() n`,
      ),
      expected: exactly(truth.spans),
    }),
    'Report: errors by route': ({ range }) => ({
      ...report(
        range,
        'total',
        { q: 'error', measure: 'count', by: 'http.route' },
        `status_code:=2 | stats by (${spanField('http.route')}) count() n`,
      ),
      expected: exactly(truth.errors),
    }),
    'Report: time by SQL statement': ({ range }) => ({
      ...report(
        range,
        'total',
        { q: 'db.query.text=/FOR UPDATE/', measure: ['count', 'sum(duration)'], by: 'db.query.text' },
        `${spanField('db.query.text')}:~"FOR UPDATE" | stats by (${spanField('db.query.text')}) count() n, sum(duration) d`,
      ),
      expected: exactly(truth.locks),
    }),
    'Report: top user': ({ range }) => ({
      ...report(
        range,
        'topGroup',
        { q: `service:${edgeService} kind:server`, measure: 'count', by: 'user.id' },
        `${serviceStream(edgeService)} kind:=2 | stats by (${spanField('user.id')}) count() n | sort by (n desc) limit 1`,
      ),
      expected: exactly(truth.topUserRequests),
    }),
    'Report: sessions': ({ range }) => ({
      ...report(
        range,
        'total',
        { measure: 'distinct(session.id)' },
        `${spanField('session.id')}:* | stats count_uniq(${spanField('session.id')}) n`,
      ),
      expected: exactly(truth.sessions),
    }),
    'Report: paths with a word': ({ range }) => ({
      ...report(
        range,
        'total',
        { q: String.raw`url.path=/coupons\//`, measure: 'count' },
        `${spanField('url.path')}:~"coupons/" | stats count() n`,
      ),
      expected: exactly(truth.couponPaths),
    }),
    'Report: tokens by model': ({ range }) => ({
      ...report(
        range,
        'total',
        { measure: 'sum(gen_ai.usage.input_tokens)', by: 'gen_ai.request.model' },
        `${spanField('gen_ai.request.model')}:* | stats by (${spanField('gen_ai.request.model')}) sum(${spanField('gen_ai.usage.input_tokens')}) n`,
      ),
      expected: exactly(truth.tokens),
    }),
    'Export: a service, four columns': ({ range, typicalService }) => ({
      ...exportSpans(
        range,
        { q: `service:${typicalService}`, column: exportedColumns },
        `${serviceStream(typicalService)} | fields _time, trace_id, duration, ${spanField('url.path')}`,
        () => 1,
      ),
      expected: exactly(truth.spansByService[typicalService] ?? 0),
    }),
    'Page: services': ({ range }) => ({
      quorate: listInQuorate('services', 'series', range),
      expected: allServices,
    }),
    'Page: map': ({ range }) => ({
      quorate: listInQuorate('map', 'edges', range),
      expected: atLeast(1),
    }),
    'Page: exceptions': ({ range }) => ({
      quorate: aggregate(range, 'total', {
        q: 'exception.type=*',
        measure: 'count',
        by: ['service', 'exception.type'],
      }),
      expected: exactly(truth.exceptions),
    }),
    'Page: slowest traces': ({ range }) => ({
      quorate: listTraces(range, { q: 'root', order: 'longest', limit: 50 }),
      expected: exactly(50),
    }),
    'TraceQL: descendants that fail': ({ range, busyService }) => ({
      quorate: searchInTempo(
        range,
        `{ resource.service.name = "${edgeService}" } >> { resource.service.name = "${busyService}" && status = error }`,
      ).quorate,
      expected: expectTraces(range, ({ isError, pod }) => isError && pod.service === busyService),
    }),
  } satisfies Jobs;
}
