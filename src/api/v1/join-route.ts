/** The route through which a gateway runs the steps of a join in a cell (src/query/join/join-source.ts). */
import { z } from 'zod';
import { limits } from '../../common/limits.ts';
import { MiB } from '../../common/units.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { consistency, queryTimeout, readHeaders, validate } from './fields.ts';
import type { Route } from './route.ts';

const nanoseconds = z.string().regex(/^\d{1,20}$/);
const range = z.object({ fromNs: nanoseconds, toNs: nanoseconds });

const joinStep = z.object({
  select: z
    .enum(['spans', 'records', 'expired', 'content'])
    .describe(
      'The traces that have a matching span, those that have a matching log record, those that are partly expired, or the matching spans themselves.',
    ),
  q: z.string().describe('A query with a single group.'),
  time: range.describe('The start times of the spans.'),
  recordTime: range.optional().describe('The times of the log records.'),
  among: z.string().optional().describe('Restricts the step to these traces: their concatenated IDs, in Base64.'),
  near: range.optional().describe('The time range in which most spans of `among` start.'),
  times: z.enum(['starts', 'extent']).optional().describe('The two times to report for each trace.'),
  partition: z
    .object({ index: z.int().min(0), count: z.int().min(1) })
    .optional()
    .describe('Restricts the step to one hash partition of the trace IDs.'),
  limit: z.int().min(0).max(limits.cellJoinTracesMax).describe('The maximum number of traces to return.'),
  asOf: z.int().min(0).optional().describe('The last log entry to read.'),
  budgetMs: z.number().min(0).describe('The time after which the step returns a partial result.'),
});

export type JoinStep = z.output<typeof joinStep>;

export const joinRoute = {
  method: 'POST',
  path: '/api/v1/traces/join',
  summary: 'Run one step of a join for a gateway',
  role: 'read',
  gateway: 'forward',
  query: { consistency, timeout: queryTimeout },
  body: { schema: joinStep, parse: (body: unknown) => validate(joinStep, body, 'the body must be a step of a join') },
  maxBodyBytes: Math.ceil((4 / 3) * traceIdBytes * limits.cellJoinTracesMax) + MiB,
  response: {
    description: 'The result, in an internal format that only gateways read.',
    binary: 'application/msgpack',
    headers: readHeaders,
  },
} as const satisfies Route;
