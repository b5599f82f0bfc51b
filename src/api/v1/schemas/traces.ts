/** The responses of searches and event streams. */
import { z } from 'zod';
import type { ArchiveScanEstimate, TraceOverview, RankedTrace } from '../../../common/api-types.ts';
import { boolean, hexId, integer, marker, nanoseconds, number, object, schemaFor, string, strings } from './object.ts';
import { gapFields } from './gap-fields.ts';

const columns = [z.record(string, strings).optional(), 'The values of each attribute in `columns`.'] as const;

const requestPath = [
  string.optional(),
  'The route or URL path, if `name` is only an HTTP method or `ingress`.',
] as const;

export const traceSummary = schemaFor<TraceOverview>()(
  object({
    traceId: [hexId, 'The trace ID.'],
    startNs: [nanoseconds, 'The start of the earliest span, in nanoseconds since the Unix epoch.'],
    durationNs: [nanoseconds, 'The time from the earliest start to the latest end, in nanoseconds.'],
    root: [
      object({
        service: [string, 'The service of the root span.'],
        name: [string, 'The name of the root span.'],
        durationNs: [nanoseconds, 'The duration of the root span.'],
        path: requestPath,
      }).nullable(),
      'The earliest span without a parent, or null if there is none.',
    ],
    longestSpan: [
      object({
        service: [string, 'The service of the span.'],
        name: [string, 'The name of the span.'],
        path: requestPath,
      }).optional(),
      'The longest span, if `root` is null and the trace has spans.',
    ],
    spans: [integer, 'The number of spans.'],
    errors: [integer, 'The number of failed spans.'],
    services: [
      z.array(z.tuple([string, nanoseconds, nanoseconds])),
      'For each service: its name, its earliest start, and the time from then to its latest end, in nanoseconds.',
    ],
  }),
);

const matchingSpan = object({
  spanId: [hexId, 'The span ID.'],
  service: [string, 'The service of the span.'],
  name: [string, 'The name of the span.'],
  startNs: [nanoseconds, 'The start of the span, in nanoseconds since the Unix epoch.'],
  durationNs: [nanoseconds, 'The duration of the span, in nanoseconds.'],
  failed: [boolean, 'Whether the span has the status error.'],
  columns,
});

const turnSummary = object({
  agent: [string.nullable(), 'The name of the agent, if a span records it.'],
  conversation: [string.nullable(), 'The ID of the conversation, if a span records it.'],
  asked: [string.nullable(), 'The beginning of the prompt of this turn. Null if the SDK records no text.'],
  first: [string.nullable(), 'The beginning of the first prompt sent to the model, possibly from an earlier turn.'],
  failed: [
    object({
      name: [string.nullable(), 'The name of the tool or model.'],
      error: [string, 'The error message.'],
    }).nullable(),
    'The first tool that failed, or the model if it did not respond. Null if nothing failed.',
  ],
  tokens: [number, 'The number of input and output tokens.'],
  cost: [number.nullable(), 'The cost in US dollars, or null if no price is known.'],
  unpricedCalls: [integer.optional(), 'The number of calls that `cost` omits because they have no price.'],
});

export const searchHit = schemaFor<RankedTrace>()(
  traceSummary.extend(
    object({
      rankNs: [nanoseconds, 'The start of the newest matching span, which determines the default order.'],
      archived: [boolean.optional(), 'True if some spans came from the archive.'],
      columns,
      matching: [z.array(matchingSpan).optional(), 'Some of the matching spans, if `matching` was given.'],
      matches: [integer.optional(), 'The total number of matching spans, if `matching` was given.'],
      turn: [turnSummary.optional(), 'What an AI agent did, if `turns` was given and it called a model or a tool.'],
    }).shape,
  ),
);

export const searchEnd = object({
  searchedTo: [
    nanoseconds.nullable(),
    'Spans that started after this time have been searched. Null if the whole range has been searched, and with an `order` other than `newest`.',
  ],
  next: [
    string.nullable(),
    'The `after` cursor of the next page, or null on the last one. An empty page can have one.',
  ],
  includesArchive: [boolean.optional(), 'True if this page has searched the archive too.'],
  isArchiveNext: [
    boolean.optional(),
    'True if the log has no further matches, and `next` continues in the archive, which takes longer.',
  ],
  truncated: [boolean, 'Whether the search ran out of time.'],
  ...gapFields,
  warnings: [
    strings.optional(),
    'Why the query may miss traces, such as redaction. Only on the first page, and absent if there are none.',
  ],
});

export const searchPage = object({ traces: [z.array(searchHit), 'The matching traces.'] }).extend(searchEnd.shape);
export const searchLine = z.union([searchHit, searchEnd]);

export const archiveEstimate = schemaFor<ArchiveScanEstimate>()(
  object({
    hasArchive: [boolean, 'Whether the cluster has an archive.'],
    files: [integer, 'The number of files that the search may read.'],
    bytes: [integer, 'An upper bound on the bytes that the search reads.'],
    sizeHidden: [
      boolean.optional(),
      'True if the cluster has tenants. `files` and `bytes` are then 0, because they would cover all tenants.',
    ],
  }),
);

const difference = object({
  condition: [string.nullable(), 'A span condition in the search language. Null if only `calls` differ.'],
  inside: [integer, 'The number of selected traces that have it.'],
  outside: [integer, 'The number of baseline traces that have it.'],
  also: [strings, 'Other conditions that the same traces meet.'],
  only: [string.nullable(), 'A query for the traces with such a span.'],
  without: [string.nullable(), 'A query for the traces without such a span.'],
  calls: [
    object({
      service: [string, 'The service that makes the calls.'],
      operation: [string, 'The name of the calls.'],
      to: [string.optional(), 'The called address, unless the name implies it.'],
      inside: [number, 'The typical number of calls in a selected trace.'],
      outside: [number, 'The typical number of calls in a baseline trace.'],
    }).optional(),
    'Calls that the selected traces repeat more often.',
  ],
});

export const traceComparison = object({
  query: [string, 'A query for the selected traces.'],
  inside: [integer, 'The number of selected traces that were compared.'],
  outside: [integer, 'The number of baseline traces that were compared.'],
  differences: [z.array(difference), 'The conditions that distinguish the two sets.'],
  sampled: [boolean, 'Whether only a sample of the traces was compared.'],
  baselineCapped: [
    boolean.optional(),
    'Present if all selected traces were compared and the baseline reached its size limit, so a retry would not enlarge the sample.',
  ],
});

const tenantTotals = object({
  tenant: [string, 'The name of the tenant.'],
  spans: [integer, 'The number of its spans.'],
  errors: [integer, 'The number of its failed spans.'],
  services: [strings, 'The services of its spans.'],
  traceIds: [z.array(hexId), 'The traces of its spans.'],
});

export const blockEvent = object({
  specversion: [z.literal('1.0'), 'The version of the CloudEvents specification.'],
  id: [string, 'The position in the log. Pass it as `after` to resume.'],
  source: [string, 'Identifies the cluster.'],
  type: [z.literal('io.quorate.spans.committed'), 'The event type.'],
  time: [string, 'When the block was stored, in RFC 3339.'],
  datacontenttype: [z.literal('application/json'), 'The media type of `data`.'],
  data: [
    object({
      index: [integer, 'The log index of the block.'],
      spans: [integer, 'The number of spans.'],
      errors: [integer, 'The number of failed spans.'],
      services: [strings, 'The services of the spans.'],
      traceIds: [z.array(hexId), 'The traces of the spans.'],
      tenants: [z.array(tenantTotals).optional(), 'The same for each tenant. Absent if all spans belong to `default`.'],
    }),
    'The spans of the block that pass the filter.',
  ],
});

export const tailMessage = object({
  traces: [z.array(traceSummary), 'Matching traces that have received new spans.'],
  skipped: [integer, 'The number of further matching traces that were left out.'],
  skippedIds: [z.array(hexId).optional(), 'The IDs of those traces, unless they are too many or not known to match.'],
  estimated: [marker, 'Present if `skipped` is an estimate, because only a sample was tested against the query.'],
  truncated: [marker, 'Present if not all new spans could be searched in time.'],
});
