/** The routes that read traces, statistics and events. Keys are operation IDs. */
import { z } from 'zod';
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { usageKeys } from '../../query/agents/agent-usage.ts';
import { asIndex } from '../../raft/types.ts';
import type { PageCursor } from '../../service/lookup.ts';
import {
  getRepeatedParameter,
  getRawParameter,
  getIntegerParameter,
  type RawParameters,
  getRequiredParameter,
  getStringParameter,
} from '../parameters/parameters.ts';
import { parseQueryParameter } from '../parameters/query-parameter.ts';
import { parseRequestTime } from '../parameters/time-range.ts';
import {
  enumField,
  consistency,
  durationRange,
  field,
  booleanField,
  gapHeaders,
  nodeHeader,
  optionalLogIndexField,
  optionalString,
  pathSegmentField,
  positiveIntegerField,
  q,
  queryTimeout,
  readHeaders,
  searchRange,
  strictBooleanField,
  stringField,
  timeFormats,
  aggregationRange,
  timeRange,
  timeSeries,
  traceId,
  trueOnlyField,
  ignoredField,
  validate,
  warningHeader,
} from './fields.ts';
import type { Route } from './route.ts';
import { aggregateRoute, checkQueryRoute } from './aggregate-route.ts';
import { joinRoute } from './join-route.ts';
import { archiveField, logOnlyField } from './archive-parameter.ts';

const defaultSearchLimit = 20;
const maxColumns = 8;
const maxMatchingSpans = 1_000;
const maxHops = 10;

const readDefaults = { method: 'GET', role: 'read', gateway: 'merge' } as const;
/** Streams are not traced, because the span of a request that follows the log would itself be an event. */
const streamDefaults = { ...readDefaults, audit: { isTraced: false } } as const;

const service = pathSegmentField('The name of the service.');
const serviceFilter = stringField('Include only the spans of this service.');
const listLimit = positiveIntegerField(100, 1_000, 'The maximum number of results.');
/** Handlers read this parameter from the raw request, because the `Last-Event-ID` header takes precedence. */
const eventCursor = stringField(
  'Resume after the event with this ID, or start at the oldest retained entry with `0`. By default, only new spans are reported. The `Last-Event-ID` header takes precedence.',
);

const attributeValuesQuery = {
  service: serviceFilter,
  prefix: stringField('Include only values that start with this string.'),
  limit: listLimit,
  ...timeRange,
};
const namesOnly = booleanField(
  'Return the series without durations, and with counts that serve only to order them. With a single step, that is much faster. Gateways use it to list services and operations.',
);

const serviceRatesQuery = {
  by: enumField(
    ['operation', 'call', 'service', 'version'],
    'Return a series for each operation, for each operation and called address (`call`), for the whole service, or for each version.',
  ),
  ...timeSeries,
  namesOnly,
  timeout: queryTimeout,
};

const traceLookupQuery = {
  after: field(optionalString, 'The page cursor from the `Link` header of the previous page.', parseTraceCursor),
  asOf: optionalLogIndexField(
    'Return the trace as it was at this log index, taken from an earlier `Quorate-Applied-Index` header.',
    (value) =>
      `asOf must be a log index from the Quorate-Applied-Index header of an earlier response, got ${JSON.stringify(value).slice(0, 64)}`,
  ),
  consistency,
};

const traceLookupHeaders = {
  ...readHeaders,
  Link: 'The URL of the next page, with `rel="next"`. Absent on the last page.',
};

export const readRoutes = {
  getTrace: {
    ...readDefaults,
    path: '/api/v1/traces/:traceId',
    summary: 'Get a trace by its ID',
    params: { traceId },
    query: traceLookupQuery,
    response: {
      description: 'The spans of the trace as OTLP JSON or protobuf. A large trace is split into pages.',
      json: 'traceData',
      binary: 'application/x-protobuf',
      headers: traceLookupHeaders,
    },
  },
  getTraceLogs: {
    ...readDefaults,
    path: '/api/v1/traces/:traceId/logs',
    summary: 'Get the log records of a trace',
    params: { traceId },
    query: traceLookupQuery,
    response: {
      description:
        'The records as OTLP JSON or protobuf. The list is empty if the trace has none, or does not exist. Many records are split into pages.',
      json: 'logsData',
      binary: 'application/x-protobuf',
      headers: traceLookupHeaders,
    },
  },
  searchTraces: {
    ...readDefaults,
    path: '/api/v1/traces',
    summary: 'Search for traces',
    checksQuery: true,
    query: {
      q,
      limit: field(
        z.int().min(1).max(limits.searchResultsMax).default(defaultSearchLimit),
        'The maximum number of traces on a page.',
        parseSearchLimit,
      ),
      after: field(optionalString, 'The `next` cursor of the previous page.', (value) => {
        if (value === undefined || typeof value === 'string') return value ?? null;
        throw badRequest('after must be a single cursor: use the `next` value from the previous page');
      }),
      ...durationRange,
      order: enumField(
        ['newest', 'oldest', 'longest'],
        'The sort order. `oldest` and `longest` rank each trace by its earliest or longest matching span.',
      ),
      columns: field(
        optionalString,
        `A comma-separated list of up to ${maxColumns} attributes whose values are added to each trace.`,
        parseColumns,
      ),
      matching: field(
        z.int().min(1).max(maxMatchingSpans).optional(),
        'Add up to this many matching spans to each trace.',
        parseMatchingSpanLimit,
      ),
      turns: booleanField('Add a summary of what an AI agent did to each trace.'),
      archive: archiveField(
        'A search without a start returns the matches of the log first. Its cursor then leads into the archive.',
      ),
      ...searchRange,
      timeout: queryTimeout,
    },
    response: {
      description:
        'A page of matching traces. As NDJSON, each trace is sent as soon as it is found, and the last line has the remaining fields. With `timeout`, the lines report progress instead, and the last one has the whole page.',
      json: 'searchPage',
      lines: 'searchLine',
      headers: { ...readHeaders, ...warningHeader },
    },
  },
  estimateArchiveSearch: {
    ...readDefaults,
    path: '/api/v1/traces/archived',
    summary: 'Estimate how much of the archive a search would read',
    query: { q, ...searchRange, consistency: ignoredField },
    response: {
      description: 'The archive files in the time range of the search.',
      json: 'archiveEstimate',
      headers: gapHeaders,
    },
  },
  compareTraces: {
    ...readDefaults,
    path: '/api/v1/traces/differences',
    summary: 'Find what distinguishes slow, failed or matching traces from others',
    query: {
      q,
      ...durationRange,
      slow: trueOnlyField('Compare the slowest 5% of each operation with other calls of the same operation.'),
      failed: trueOnlyField('Compare failed calls with other calls of the same operation.'),
      alike: trueOnlyField('Restrict the baseline to traces with the same operations as the selected ones.'),
      against: field(
        optionalString,
        'A query for the baseline traces. By default, the baseline consists of the traces that were not selected.',
        (value) => (value === undefined ? null : parseQueryParameter(value)),
      ),
      ...timeRange,
      archive: logOnlyField,
    },
    response: { description: 'The distinguishing conditions.', json: 'traceComparison', headers: readHeaders },
  },
  getSpanHistogram: {
    ...readDefaults,
    path: '/api/v1/traces/histogram',
    isReport: true,
    summary: 'Count matching spans by time and duration',
    query: { q, ...timeSeries, timeout: queryTimeout },
    response: {
      description: 'The histogram. As NDJSON, intermediate results may precede the final one.',
      json: 'spanHistogram',
      lines: 'spanHistogram',
      headers: readHeaders,
    },
  },
  groupSpans: {
    ...readDefaults,
    path: '/api/v1/groups',
    isReport: true,
    checksQuery: true,
    summary: 'Group matching spans by a field or an attribute',
    query: {
      by: {
        schema: z
          .string()
          .min(1)
          .describe('An attribute, or one of `service`, `version`, `operation`, `to`, `kind` and `status`.'),
        parse: (source, name) =>
          getRequiredParameter(source, name, 'a field such as service, or an attribute such as tenant.id'),
      },
      q,
      limit: positiveIntegerField(100, limits.statisticsSeriesMax, 'The maximum number of groups.'),
      ...durationRange,
      ...timeSeries,
      timeout: queryTimeout,
      archive: aggregateRoute.query.archive,
    },
    response: {
      description: 'A time series for each group.',
      json: 'spanGroups',
      headers: { ...readHeaders, ...warningHeader },
    },
  },
  aggregateSpans: aggregateRoute,
  checkQuery: checkQueryRoute,
  joinTraces: joinRoute,
  listTurns: {
    ...readDefaults,
    path: '/api/v1/turns',
    summary: 'Read matching traces as the turns of an AI conversation',
    query: {
      q,
      after: { schema: optionalString.describe('The `next` cursor of the previous page.'), parse: parseTurnOffset },
      ...durationRange,
      ...searchRange,
      archive: archiveField(),
    },
    response: { description: 'A page of turns, oldest first.', json: 'turnPage', headers: readHeaders },
  },
  getUsage: {
    ...readDefaults,
    path: '/api/v1/usage',
    isReport: true,
    summary: 'Get the token usage and cost of AI agents',
    query: {
      by: {
        schema: z.enum(usageKeys).default('model').describe('What to group the calls by.'),
        parse: parseUsageKey,
      },
      deferTotals: booleanField(
        'Leave out the totals that agents report, and list their traces in `deferredTraces`. Gateways use it to avoid counting tokens twice.',
      ),
      sources: booleanField(
        'List the examined traces in `sources`. Gateways use it to find traces that are split over cells.',
      ),
      excludeTraces: stringField('Comma-separated IDs of traces to leave out. Gateways count these themselves.'),
      q,
      ...timeSeries,
      timeout: queryTimeout,
      archive: logOnlyField,
    },
    response: { description: 'The usage of each group and model.', json: 'usageReport', headers: readHeaders },
  },
  getPrices: {
    ...readDefaults,
    path: '/api/v1/prices',
    summary: 'Get the token prices of AI models',
    query: {
      model: {
        schema: z.array(z.string()).min(1).describe('The name of a model. Repeat the parameter for several models.'),
        parse: (source, name) => {
          const models = getRepeatedParameter(source, name);
          if (models.length > 0) return models;
          throw badRequest('parameter model is required: specify one or more model names');
        },
      },
      provider: field(
        optionalString,
        'Look up the models as for calls to this provider, which may be empty, and include their `rates`. Gateways use it.',
        (value) => validate(optionalString, value, 'provider must be specified at most once'),
      ),
      consistency: ignoredField,
    },
    response: { description: 'The prices from the `--prices` file.', json: 'priceList', headers: gapHeaders },
  },
  getLatencyBaseline: {
    ...readDefaults,
    path: '/api/v1/usual',
    summary: 'Get the typical latency of the operations that a query covers',
    query: {
      q,
      at: {
        schema: optionalString.describe(`Use the hour around this time instead of \`from\` and \`to\`. ${timeFormats}`),
        parse: (source, name, nowMs) => {
          const value = getRawParameter(source, name);
          return value === null ? null : parseRequestTime(name, value, nowMs);
        },
      },
      ...timeRange,
    },
    response: { description: 'The latency distribution of each operation.', json: 'baseline', headers: readHeaders },
  },
  listServices: {
    ...readDefaults,
    path: '/api/v1/services',
    isReport: true,
    summary: 'List services with their request rate, errors and latency',
    query: {
      by: enumField(['service', 'address'], '`address` returns a series for each service and address that it calls.'),
      ...timeSeries,
      namesOnly,
      timeout: queryTimeout,
    },
    response: {
      description: 'A time series for each service. Calls are server spans, consumer spans and root spans.',
      json: 'callRates',
      headers: readHeaders,
    },
  },
  getServiceRates: {
    ...readDefaults,
    path: '/api/v1/services/:service/red',
    isReport: true,
    summary: 'Get the rate, errors and duration (RED metrics) of a service',
    params: { service },
    query: serviceRatesQuery,
    response: { description: 'The time series of the service.', json: 'callRates', headers: readHeaders },
  },
  getServiceRatesByQueryParameter: {
    ...readDefaults,
    path: '/api/v1/services/red',
    isReport: true,
    summary: 'Get the RED metrics of a service whose name cannot be a path segment',
    query: {
      service: field(
        z.string(),
        'The name of the service. An empty value selects spans without a service name.',
        (value) =>
          validate(
            z.string(),
            value,
            'service must be specified exactly once; leave it empty to select spans without a service name',
          ),
      ),
      ...serviceRatesQuery,
    },
    response: { description: 'The time series of the service.', json: 'callRates', headers: readHeaders },
  },
  listOperations: {
    ...readDefaults,
    path: '/api/v1/services/:service/operations',
    summary: 'List the operations of a service',
    params: { service },
    query: timeRange,
    response: {
      description: 'The operations, busiest first. Resent spans count toward that order.',
      json: 'operationList',
      headers: readHeaders,
    },
  },
  listAttributes: {
    ...readDefaults,
    path: '/api/v1/attributes',
    summary: 'List attribute names',
    query: { service: serviceFilter, ...timeRange },
    response: { description: 'The attributes and their types.', json: 'attributeList', headers: readHeaders },
  },
  listAttributeValues: {
    ...readDefaults,
    path: '/api/v1/attributes/:key/values',
    summary: 'List the values of an attribute',
    params: { key: pathSegmentField('The name of the attribute.') },
    query: attributeValuesQuery,
    response: { description: 'The values, most frequent first.', json: 'attributeValueList', headers: readHeaders },
  },
  listAttributeValuesByQueryParameter: {
    ...readDefaults,
    path: '/api/v1/attributes/values',
    summary: 'List the values of an attribute whose name cannot be a path segment',
    query: {
      key: field(z.string(), 'The name of the attribute, which may be empty.', (value) =>
        validate(z.string(), value, 'key must be specified exactly once'),
      ),
      ...attributeValuesQuery,
    },
    response: { description: 'The values, most frequent first.', json: 'attributeValueList', headers: readHeaders },
  },
  suggestConditions: {
    ...readDefaults,
    path: '/api/v1/conditions',
    summary: 'Suggest query conditions for a search term',
    query: {
      text: stringField('The term to find among service names, operation names and attribute values.'),
      limit: listLimit,
      ...timeRange,
    },
    response: { description: 'The suggested conditions.', json: 'conditionList', headers: readHeaders },
  },
  getServiceMap: {
    ...readDefaults,
    path: '/api/v1/map',
    isReport: true,
    summary: 'Get the service dependency map',
    query: {
      at: stringField('Return only the neighborhood of the node with this name.'),
      hops: positiveIntegerField(1, maxHops, 'The radius of the neighborhood of `at`, in calls.'),
      addresses: strictBooleanField(true, 'Must be true.'),
      rows: booleanField('Also return `callRows`, in an internal format. Gateways use it to merge their cells.'),
      ...aggregationRange,
      timeout: queryTimeout,
    },
    response: { description: 'The nodes and edges of the map.', json: 'serviceMap', headers: readHeaders },
  },
  listChanges: {
    ...readDefaults,
    path: '/api/v1/changes',
    summary: 'List changes in error rate, latency and call count during the last three hours',
    query: { consistency },
    response: { description: 'The detected changes.', json: 'changeList', headers: { ...nodeHeader, ...gapHeaders } },
  },
  followEvents: {
    ...streamDefaults,
    path: '/api/v1/events',
    summary: 'Follow committed blocks of spans as CloudEvents',
    query: {
      service: field(
        z.array(z.string()).optional(),
        'Include only the spans of this service. Repeat the parameter for several services.',
        (value) => (value === undefined ? null : [value as string | string[]].flat()),
      ),
      errors: strictBooleanField(false, 'Include only failed spans.'),
      after: eventCursor,
      timeout: field(
        z
          .string()
          .regex(/^\d{1,6}(ms|s)$/)
          .optional(),
        `How long a batch request waits for its first event, such as \`10s\`. At most ${limits.eventWaitMsMax / 1_000}s. By default, it does not wait.`,
        parseTimeoutMs,
      ),
      consistency: ignoredField,
    },
    response: {
      description:
        'A batch of events. With `Accept: text/event-stream` or a WebSocket upgrade, an endless stream of events.',
      eventBatch: 'blockEventBatch',
      events: 'streamEvent',
      headers: { ...nodeHeader, ...gapHeaders, Link: 'The URL of the next batch, with `rel="next"`.' },
    },
  },
  tailTraces: {
    ...streamDefaults,
    path: '/api/v1/tail',
    summary: 'Follow matching traces as their spans arrive',
    query: { q, after: eventCursor, consistency: ignoredField },
    response: {
      description: 'An endless stream, as server-sent events or over a WebSocket.',
      events: 'tailMessage',
      headers: { ...nodeHeader, ...gapHeaders },
    },
  },
} as const satisfies Record<string, Route>;

/** Parses `[ORIGIN-]LOG_INDEX[.FILES_HASH]`, as written by `formatPageCursor`. Returns null for the first page. */
function parseTraceCursor(value: unknown): PageCursor | null {
  if (value === undefined) return null;
  const [, origin = null, indexDigits, filesHash] =
    (typeof value === 'string' && /^(?:([\w-]{16,})-)?([1-9]\d{0,15})(?:\.(\d{1,10}))?$/.exec(value)) || [];
  const index = Number(indexDigits);
  if (Number.isSafeInteger(index) && (filesHash === undefined || origin !== null))
    return { origin, index: asIndex(index), ...(filesHash !== undefined && { filesHash: Number(filesHash) }) };
  throw badRequest(
    `invalid cursor ${JSON.stringify(value).slice(0, 64)} in \`after\`: use the Link header of the previous page`,
  );
}

/** Returns null unless `value` is an integer from 1 to `max`. */
function parseCount(value: unknown, max: number): number | null {
  const count = typeof value === 'string' && /^\d{1,6}$/.test(value) ? Number(value) : 0;
  return count >= 1 && count <= max ? count : null;
}

function parseSearchLimit(value: unknown): number {
  const limit = value === undefined ? defaultSearchLimit : parseCount(value, limits.searchResultsMax);
  if (limit !== null) return limit;
  throw badRequest(`limit must be a number from 1 to ${limits.searchResultsMax}`);
}

/** Returns 0 if no spans are requested. */
function parseMatchingSpanLimit(value: unknown): number {
  const count = value === undefined || value === '' ? 0 : parseCount(value, maxMatchingSpans);
  if (count !== null) return count;
  throw badRequest(`matching must be a number of spans from 1 to ${maxMatchingSpans}`);
}

function parseColumns(value: unknown): readonly string[] {
  if (value === undefined || value === '') return [];
  const names = typeof value === 'string' ? value.split(',').filter((name) => name !== '') : [];
  if (names.length > 0 && names.length <= maxColumns) return names;
  throw badRequest(`columns must list at most ${maxColumns} attributes, as in columns=tenant.id,http.route`);
}

/** Returns the number of traces on earlier pages. */
function parseTurnOffset(source: RawParameters, name: string): number {
  const offset = getIntegerParameter(source, name) ?? 0;
  if (offset >= 0 && offset < limits.searchResultsMax) return offset;
  throw badRequest(
    `after must be the \`next\` value from the previous page, and less than ${limits.searchResultsMax}: to read later traces, set a later \`from\``,
  );
}

function parseUsageKey(source: RawParameters, name: string): (typeof usageKeys)[number] {
  const value = getStringParameter(source, name) ?? 'model';
  const key = usageKeys.find((candidate) => candidate === value);
  if (key !== undefined) return key;
  throw badRequest(`by must be one of ${usageKeys.join(', ')}`);
}

function parseTimeoutMs(value: unknown): number {
  if (value === undefined) return 0;
  const [, digits, unit] = (typeof value === 'string' && /^(\d{1,6})(ms|s)$/.exec(value)) || [];
  const timeoutMs = Number(digits) * (unit === 's' ? 1_000 : 1);
  if (timeoutMs <= limits.eventWaitMsMax) return timeoutMs;
  throw badRequest(`timeout must be a duration of at most ${limits.eventWaitMsMax / 1_000}s, for example 10s`);
}
