/** The responses of aggregations and listings. Counts are not declared as integers, because the service map may scale them. */
import { z } from 'zod';
import type { DurationHistogram } from '../../../common/duration-histogram.ts';
import type { ChangesResponse, CountAccuracy, GroupsResponse, MapEdge, MapNode } from '../../../common/api-types.ts';
import {
  boolean,
  integer,
  marker,
  nanoseconds,
  number,
  numbers,
  object,
  schemaFor,
  string,
  strings,
} from './object.ts';
import { gapFields } from './gap-fields.ts';

export const durationDistribution = schemaFor<DurationHistogram>()(
  object({
    longestNs: [number, 'The longest duration in nanoseconds, rounded up to a microsecond. 0 if there is none.'],
    buckets: [numbers, 'The indexes of the non-empty buckets of a fine logarithmic histogram, ascending.'],
    counts: [numbers, 'The number of durations in each of these buckets.'],
  }),
);

export const exactAccuracy = z.enum(['all']).describe('The counts are exact.');

/** `xor` yields `oneOf`. Generated TypeScript clients would merge an `anyOf` into one object, and lose the string. */
export const accuracy = schemaFor<CountAccuracy>()(
  z.xor([
    exactAccuracy,
    object({
      atLeast: [number, 'A lower bound on the total.'],
      atMost: [number, 'An upper bound on the total.'],
    }),
  ]),
);

const counted = [accuracy, 'Whether the counts are exact or bounded.'] as const;
const more = [marker, 'Present if the result is incomplete.'] as const;
const summarisedFrom = [
  number.nullable(),
  'The result is complete from this time on, in milliseconds since the Unix epoch. Null if all of it is complete.',
] as const;
const stepFields = {
  fromMs: [number, 'The start of the first step, in milliseconds since the Unix epoch.'],
  stepMs: [number, 'The length of a step, in milliseconds.'],
} as const;
const callsPerStep = {
  calls: [numbers, 'The number of calls in each step.'],
  errors: [numbers, 'The number of failed calls in each step.'],
} as const;
const quantiles = {
  longestNs: [number, 'The longest duration in nanoseconds. It may be rounded up to a microsecond.'],
  p50Ns: [number.nullable(), 'The median duration in nanoseconds, or null if there are no calls.'],
  p95Ns: [number.nullable(), 'The 95th percentile of the duration in nanoseconds, or null if there are no calls.'],
} as const;
const fineDurations = [durationDistribution, 'The distribution of the durations.'] as const;
const bucketDescription =
  'Element k counts the durations over 2^(k-1) and up to 2^k nanoseconds. Trailing zeros are omitted.';
const blockSample = object({
  blocks: [number, 'The number of blocks that were read.'],
  of: [number, 'The number of blocks in the time range.'],
});
const sample = [blockSample, 'The sample that the result is based on.'] as const;
const optionalSample = [blockSample.optional(), 'Present if blocks had to be sampled for the result.'] as const;

export const callRates = object({
  ...stepFields,
  series: [
    z.array(
      object({
        name: [string, 'The service, operation or version.'],
        kind: [string.optional(), 'The span kind, for a series of an operation or an address.'],
        to: [string.optional(), 'The called address, with `by=call` or `by=address`.'],
        ...callsPerStep,
        durations: [z.array(numbers), `A histogram for each step. ${bucketDescription}`],
        fineDurations: [z.array(durationDistribution.nullable()), 'A finer histogram for each step that has calls.'],
        ...quantiles,
      }),
    ),
    'The time series.',
  ],
  counted,
  summarisedFrom,
  more,
});

export const spanHistogram = object({
  ...stepFields,
  counts: [numbers, 'The number of matching spans in each step.'],
  errors: [numbers, 'The number of failed matching spans in each step.'],
  durations: [z.array(numbers), `A histogram for each step. ${bucketDescription}`],
  errorDurations: [z.array(numbers), 'Like `durations`, for the failed spans.'],
  counted,
  searchedTo: [
    nanoseconds.nullable(),
    'The counts are complete from this time on, in nanoseconds since the Unix epoch. Null if all are complete.',
  ],
  ...gapFields,
  isPart: [marker, 'Marks an intermediate result in NDJSON.'],
});

const groupFields = {
  query: [string.nullable(), 'A query for exactly these spans, or null if it would be too long.'],
  ...callsPerStep,
  ...quantiles,
  fineDurations,
} as const;

export const spanGroups = schemaFor<GroupsResponse>()(
  object({
    ...stepFields,
    groups: [z.array(object({ value: [string, 'The value of `by`.'], ...groupFields })), 'The groups, largest first.'],
    others: [object(groupFields).nullable(), 'The spans with all remaining values, or null if there are none.'],
    without: [object(groupFields).nullable(), 'The spans without the attribute, or null if there are none.'],
    counted,
    summarisedFrom,
    more: [marker, 'Present if a group may have more spans than reported.'],
  }),
);

export const baseline = object({
  fromMs: [number, 'The start of the time range, in milliseconds since the Unix epoch.'],
  toMs: [number, 'The end of the time range, in milliseconds since the Unix epoch.'],
  operations: [
    z.array(
      object({
        service: [string, 'The service.'],
        name: [string, 'The name of the operation.'],
        kind: [string, 'The span kind.'],
        to: [string, 'The called address or the source of the messages. Empty if no attribute records it.'],
        calls: [number, 'The number of calls.'],
        ...quantiles,
        fineDurations,
      }),
    ),
    'The operations that the query can match.',
  ],
  all: [durationDistribution, 'The durations of all calls that can match, including those of unlisted operations.'],
  counted,
  summarisedFrom,
  more,
});

export const operationList = object({
  operations: [
    z.array(object({ name: [string, 'The name of the operation.'], kind: [string.optional(), 'The span kind.'] })),
    'The operations, busiest first.',
  ],
  summarisedFrom,
  more,
});

export const attributeList = object({
  attributes: [
    z.array(
      object({
        name: [string, 'The name of the attribute.'],
        types: [strings, 'The types of its values: `text`, `integer`, `double`, `bool` or `other`.'],
      }),
    ),
    'The attributes.',
  ],
  summarisedFrom: [summarisedFrom[0].optional(), summarisedFrom[1]],
  sample: optionalSample,
  more,
});

export const attributeValueList = object({
  values: [
    z.array(
      object({
        value: [string, 'The value.'],
        count: [number, 'The number of sampled spans that have it.'],
        firstMs: [number, 'When the first of them was stored, in milliseconds since the Unix epoch.'],
        lastMs: [number, 'When the last of them was stored, in milliseconds since the Unix epoch.'],
      }),
    ),
    'The values, most frequent first.',
  ],
  sample,
  more,
});

export const conditionList = object({
  conditions: [
    z.array(
      object({
        condition: [string, 'A condition in the search language, such as `tenant.id=acme`.'],
        isExact: [boolean, 'Whether its value equals the term, rather than containing it.'],
      }),
    ),
    'The suggestions, best first.',
  ],
  sample: optionalSample,
  more,
});

const mapNode = schemaFor<MapNode>()(
  object({
    name: [string, 'The name of the service, or the address.'],
    kind: [
      z.enum(['service', 'database', 'messaging', 'outside']),
      '`outside` is an address whose calls no span answered, and that is not known to belong to one service.',
    ],
    system: [string.optional(), 'The database or messaging system, such as `postgresql`.'],
    otherCalls: [number.optional(), 'The number of calls that the service served for callers that send no spans.'],
  }),
);

const callMetrics = {
  calls: [number, 'The number of calls.'],
  errors: [number, 'The number of failed calls.'],
  durations: [numbers, `A histogram. ${bucketDescription}`],
  fineDurations,
} as const;

const mapEdge = schemaFor<MapEdge>()(
  object({
    from: [string, 'The calling node.'],
    to: [string, 'The called node.'],
    query: [
      string.optional(),
      'A query for exactly these calls. With ` error` appended, it selects the failed ones. Absent if it would be too long.',
    ],
    ...callMetrics,
  }),
);

export const serviceMap = object({
  nodes: [z.array(mapNode), 'Services, databases, message brokers and external addresses.'],
  edges: [z.array(mapEdge), 'The calls between the nodes.'],
  callRows: [z.record(z.string(), z.unknown()).optional(), 'Present only with `rows=true`. The format is internal.'],
  sample: [
    object({
      spans: [number, 'The number of spans in the time range.'],
      of: [number, 'The same number, because the map counts every span.'],
    }),
    'The spans from which the map was built.',
  ],
  firstMs: [number.nullable(), 'When the first of these spans was stored, in milliseconds since the Unix epoch.'],
  summarisedFrom: [summarisedFrom[0].optional(), summarisedFrom[1]],
  more,
});

const attribute = object({ key: [string, 'The name of the attribute.'], value: [string, 'Its value.'] }).nullable();

const changeTimeRange = object({
  from: [nanoseconds, 'The start, in nanoseconds since the Unix epoch.'],
  to: [nanoseconds, 'The end, in nanoseconds since the Unix epoch.'],
});

const change = object({
  kind: [z.enum(['failed', 'slow', 'calls']), 'Whether the calls fail more often, take longer, or are more frequent.'],
  tenant: [string.optional(), 'The tenant that stores the spans. Absent for `default`.'],
  service: [string, 'The affected service.'],
  operation: [string.nullable(), 'The affected operation, or null for all requests to the service.'],
  to: [string.nullable(), 'The called address, or null for calls that the service receives.'],
  attribute: [attribute, 'Only calls with this attribute changed. Null if all did.'],
  sinceMs: [z.tuple([number, number]), 'The change began between these times, in milliseconds since the Unix epoch.'],
  untilMs: [
    number.nullable(),
    'When the change ended, or null if no recovery is proven. `time.to` is then when it was last seen.',
  ],
  untilRangeMs: [
    z.tuple([number, number]).optional(),
    'The change ended between these times. Absent if `untilMs` is null.',
  ],
  q: [string, 'A query for the failed, slow or repeated calls.'],
  time: [changeTimeRange, 'The time range of `spans` and `of`.'],
  spans: [number, 'The number of spans that match `q`.'],
  qOf: [string, 'A query for all such calls or, for the kind `calls`, for the requests that made them.'],
  of: [number, 'The number of spans that match `qOf`.'],
  counted: [
    z.xor([...accuracy.options, object({ share: [number, 'The fraction of the spans that was sampled.'] })]),
    'Whether the counts are exact or bounded. Only an event that an old release stored can have `share`.',
  ],
  usual: [number, 'The baseline fraction of failed or slow calls, or the baseline number of calls per request.'],
  baseline: [
    object({
      q: [string, 'A query for the failed, slow or repeated calls.'],
      qOf: [string, 'A query for all such calls or, for the kind `calls`, for the requests that made them.'],
      time: [changeTimeRange, 'The time range of the baseline, which precedes the change.'],
      spans: [number, 'The number of spans that match `q`.'],
      of: [number, 'The number of spans that match `qOf`.'],
    }).optional(),
    'The counts behind `usual`. They cover the whole operation if the attribute value had too few earlier calls.',
  ],
  latency: [
    object({
      percentile: [z.literal([50, 95]), '50, or 95 if only the slowest calls are affected.'],
      ms: [number, 'The percentile during the change, in milliseconds.'],
      usualMs: [number, 'The percentile in the baseline, in milliseconds.'],
    }).optional(),
    'The latency percentile that rose. Present only for the kind `slow`.',
  ],
  tookMs: [number, 'The geometric mean of the duration during the change, in milliseconds.'],
  usualMs: [number, 'The geometric mean of the baseline duration, in milliseconds.'],
  alternatives: [
    z
      .array(
        object({
          attribute: [attribute, 'An attribute that most of the calls have. Null if `caller` is set.'],
          caller: [string.nullable(), 'The service that made most of the calls. Null if `attribute` is set.'],
          spans: [number, 'The number of such sampled calls that failed or were slow.'],
          of: [number, 'The number of such sampled calls.'],
          tookMs: [number, 'Their typical duration, in milliseconds.'],
        }),
      )
      .optional(),
    'Other properties that identify the same calls.',
  ],
  affects: [
    z
      .array(
        object({
          service: [string, 'The service that receives the request.'],
          operation: [string, 'The name of the request.'],
        }),
      )
      .optional(),
    'The external requests that lead to these calls, most frequent first.',
  ],
});

export const changeList = schemaFor<ChangesResponse>()(
  object({
    changes: [z.array(change), 'The changes, ongoing ones first.'],
    looked: [
      object({
        fromMs: [integer, 'The start, in milliseconds since the Unix epoch.'],
        toMs: [integer, 'The end, in milliseconds since the Unix epoch.'],
      }).nullable(),
      'The time range that has been analyzed, or null if there is none yet.',
    ],
    isReading: [boolean, 'Whether the analysis is still catching up. If so, retry in a few seconds.'],
    share: [number, 'The fraction of the spans that was analyzed.'],
    unconfirmed: [
      integer.optional(),
      'The number of suspected changes that are omitted because their calls could not be counted exactly.',
    ],
  }),
);
