/** Requests for each read route that use all its parameters, so that the responses contain every field. */

const nowMs = Date.now();
const [sinceMs, untilMs] = [nowMs - 1_800_000, nowMs + 1_800_000];
const rangeParams = `from=${sinceMs}000000&to=${untilMs}000000&step=60000&consistency=stale`;
const tempoRangeParams = `start=${Math.floor(sinceMs / 1_000)}&end=${Math.floor(untilMs / 1_000)}`;
const tempoTagParams = `${tempoRangeParams}&limit=50&scope=none&q={}`;
const jaegerMetricsParams = `service=payment&endTs=${untilMs}&lookback=3600000&step=60000&ratePer=600000&groupByOperation=true&spanKind=server`;
const [sinceIso, untilIso] = [new Date(sinceMs).toISOString(), new Date(untilMs).toISOString()];
const jaegerRangeParams = `query.start_time_min=${sinceIso}&query.start_time_max=${untilIso}&query.search_depth=30`;
const jaegerSearchParams = `${jaegerRangeParams}&query.service_name=payment&query.operation_name=payment/Charge&query.duration_min=1ms&query.duration_max=9s`;

/** Values for path parameters. */
export const pathParameters = {
  service: 'payment',
  key: 'payment.amount',
  tag: 'name',
  '*': 'payment/operations',
  number: '1',
};

/** A span with a remote endpoint, which OpenTelemetry spans lack. */
export const zipkinSpan = {
  ...{ traceId: 'a1', id: 'b2', kind: 'CLIENT', name: 'get', timestamp: nowMs * 1_000, duration: 5_000 },
  ...{ localEndpoint: { serviceName: 'payment' }, remoteEndpoint: { serviceName: 'bank', port: 443 } },
};

/** Query strings by route. `IDS` is replaced with two trace IDs. Other routes are requested without parameters. */
export const queriesByRoute: Readonly<Record<string, readonly string[]>> = {
  '/api/v1/alerts/history': ['alert=Always&limit=1'],
  '/api/v1/traces': [
    `q=service:payment&${rangeParams}&over=1&upTo=99999999999&limit=1`,
    'order=longest&limit=1',
    'order=oldest&limit=1&columns=service&matching=1',
    'q=servce:payment',
  ],
  '/api/v1/traces/differences': [
    `q=service:payment&failed=true&${rangeParams}`,
    'q=&over=1&upTo=9&against=error',
    'slow=true&alike=true',
  ],
  '/api/v1/traces/histogram': [`q=root&${rangeParams}`, `q=service:payment&${rangeParams}`],
  '/api/v1/groups': [
    `by=operation&q=service:payment&limit=1&over=1&upTo=99999999999&${rangeParams}`,
    'by=exception.type&q=service:payment',
  ],
  '/api/v1/aggregate': [
    `q=root&by=operation&measure=count&measure=p99&sort=p99&order=asc&limit=1&heatmap=duration&over=1&upTo=99999999999&${rangeParams}`,
    'by=exception.type&q=service:payment&mergeable=false&selectedGroups=1',
    'range=yesterday&timeZone=Europe/Berlin&step=1d&toInclusive=false&rowPartition=0/1',
    'measure=traces&estimate=true&groupPartition=0/1&valuePartition=0/1&distinctState=both&maxStateBytes=1000&originMs=0',
  ],
  '/api/v1/export/spans': [
    'q=root&format=csv&column=start&from=now-1h&to=now&over=1&upTo=99999999999',
    'range=today&timeZone=UTC',
  ],
  '/api/v1/export/groups': [
    'q=root&by=operation&measure=count&sort=count&order=asc&step=1h&from=now-1h&to=now&over=1&upTo=99999999999&estimate=true',
    'range=today&timeZone=UTC&format=csv',
  ],
  '/api/v1/query-warnings': ['q=root&measure=count&key=operation'],
  '/api/v1/turns': [`q=agent:*&over=1&upTo=99999999999&${rangeParams}`, 'after=1'],
  '/api/v1/usage': [`by=agent&q=&${rangeParams}`],
  '/api/v1/prices': ['model=opal-4'],
  '/api/v1/usual': [`q=service:payment&${rangeParams}`, `at=${nowMs}`],
  '/api/v1/services': [rangeParams, `${rangeParams}&by=address`, `${rangeParams}&namesOnly=true`],
  '/api/v1/services/:service/red': [
    `${rangeParams}&by=operation`,
    `${rangeParams}&by=call`,
    `${rangeParams}&by=version`,
    `${rangeParams}&namesOnly=true`,
  ],
  '/api/v1/services/red': ['operation', 'call', 'version'].map(
    (by) => `${rangeParams}&service=payment&by=${by}&namesOnly=false`,
  ),
  '/api/v1/services/:service/operations': [rangeParams],
  '/api/v1/attributes': [rangeParams, `${rangeParams}&service=payment`],
  '/api/v1/attributes/values': [`${rangeParams}&key=service.name&service=payment&prefix=&limit=9`],
  '/api/v1/attributes/:key/values': [`${rangeParams}&service=payment&prefix=&limit=9`],
  '/api/v1/conditions': [`${rangeParams}&text=pay&limit=9`],
  '/api/v1/map': [rangeParams, `${rangeParams}&at=payment&hops=2&addresses=true`],
  '/api/v1/events': ['after=0&service=payment&errors=true&timeout=1s', 'after=1-1'],
  '/api/v1/tail': ['after=0&q=service:payment'],
  '/api/v1/cluster/digest': ['index=1'],
  '/tempo/api/search': [
    `q={status=error}|select(span.http.route)&${tempoRangeParams}&limit=30&spss=2`,
    'tags=service.name=payment',
  ],
  '/tempo/api/search/tags': [tempoTagParams],
  '/tempo/api/v2/search/tags': [tempoTagParams],
  '/tempo/api/search/tag/:tag/values': [tempoTagParams],
  '/tempo/api/v2/search/tag/:tag/values': [tempoTagParams],
  '/tempo/api/metrics/query_range': [`q={}|rate()&${tempoRangeParams}&step=60s&exemplars=1`, 'query={}|rate()'],
  '/tempo/api/metrics/query': [`q={}|rate()&${tempoRangeParams}`],
  '/jaeger/api/metrics/calls': [jaegerMetricsParams],
  '/jaeger/api/metrics/errors': [jaegerMetricsParams],
  '/jaeger/api/metrics/latencies': [`${jaegerMetricsParams}&quantile=0.95`],
  '/jaeger/api/operations': ['service=payment&spanKind=server'],
  '/jaeger/api/dependencies': [`endTs=${untilMs}&lookback=3600000`],
  '/jaeger/api/traces': [
    `service=payment&operation=payment/Charge&start=${sinceMs}000&end=${untilMs}000&minDuration=1ms&maxDuration=9s&limit=30&tag=rpc.system:grpc`,
    'service=payment&tags={"error":"true"}',
  ],
  '/jaeger/api/v3/operations': ['service=payment&span_kind=server'],
  '/jaeger/api/v3/trace-summaries': [jaegerSearchParams],
  '/jaeger/api/v3/traces': [jaegerSearchParams],
  '/zipkin/api/v2/spans': ['serviceName=payment'],
  '/zipkin/api/v2/remoteServices': ['serviceName=payment'],
  '/zipkin/api/v2/autocompleteValues': ['key=http.route'],
  '/zipkin/api/v2/dependencies': [`endTs=${untilMs}&lookback=3600000`],
  '/zipkin/api/v2/traceMany': ['traceIds=IDS'],
  '/zipkin/api/v2/traces': [
    `serviceName=payment&spanName=all&endTs=${untilMs}&lookback=3600000&limit=30&annotationQuery=error`,
  ],
};
