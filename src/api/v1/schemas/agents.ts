/** The responses about AI agents: conversations, token usage and prices. */
import { z } from 'zod';
import type { PricesResponse, UsageResponse } from '../../../common/api-types.ts';
import type { TurnsResponse } from '../../../otlp/agents/turn.ts';
import {
  boolean,
  hexId,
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
import { traceSummary } from './traces.ts';
import { gapFields } from './gap-fields.ts';

const tokens = {
  read: [number, 'The number of input tokens, including cached ones.'],
  cached: [number, 'The number of input tokens that the provider had cached.'],
  written: [number, 'The number of output tokens.'],
} as const;
const callId = [string.nullable(), 'The ID that the model gave the tool call.'] as const;
const toolName = [string, 'The name of the tool.'] as const;
const args = [string.nullable(), 'The arguments. Maps and lists are encoded as JSON.'] as const;
const toolResult = [string.nullable(), 'The result of the tool. Maps and lists are encoded as JSON.'] as const;

export const messagePart = z.union([
  object({
    kind: [z.enum(['text', 'thinking']), 'Ordinary text, or the reasoning of the model.'],
    text: [string, 'The text.'],
  }),
  object({ kind: [z.literal('call'), 'The model calls a tool.'], id: callId, name: toolName, args }),
  object({ kind: [z.literal('result'), 'A tool returns its result.'], id: callId, value: toolResult }),
  object({
    kind: [z.literal('file'), 'An image, a sound or a document.'],
    type: [string, 'The type of the file.'],
    source: [string.nullable(), 'Its URL or its bytes in base64. Null if it was sent in another way.'],
  }),
  object({ kind: [z.literal('other'), 'A part of an unknown type.'], value: [string.nullable(), 'Its content.'] }),
]);

export const turnStep = object({
  spanId: [hexId, 'The span of the model or tool call.'],
  startNs: [nanoseconds, 'The start of the span, in nanoseconds since the Unix epoch.'],
  durationNs: [nanoseconds, 'The duration of the span, in nanoseconds.'],
  error: [string.nullable(), 'Why the span failed, or null if it succeeded.'],
  agents: [strings, 'The enclosing agents, outermost first.'],
  model: [string.nullable(), 'The name of the model.'],
  said: [
    z.array(
      object({
        role: [string, 'The author, usually `system`, `user`, `assistant` or `tool`.'],
        parts: [z.array(messagePart), 'The content of the message.'],
      }),
    ),
    'The messages that are new since the previous call, and the response.',
  ],
  earlier: [integer, 'The number of omitted messages from earlier turns.'],
  rewritten: [
    object({
      kept: [integer, 'The number of leading messages that were kept.'],
      of: [integer, 'The number of messages in the previous call.'],
    }).nullable(),
    'Set if the history of the previous call was not resent unchanged.',
  ],
  tool: [
    object({ name: toolName, id: callId, args, result: toolResult }).nullable(),
    'The tool call, or null if a model was called.',
  ],
  tokens: [object(tokens), 'The tokens of this step.'],
  failedBelow: [
    object({
      spanId: [hexId, 'The span ID.'],
      service: [string, 'The service of the span.'],
      name: [string, 'The name of the span.'],
      error: [string, 'The error message.'],
    }).nullable(),
    'The descendant span in which a failure of the tool originated.',
  ],
  evaluations: [
    z.array(
      object({
        name: [string, 'The criterion, such as `politeness`.'],
        score: [string.nullable(), 'The score as a decimal string, or null if there is only a label.'],
        label: [string.nullable(), 'The verdict.'],
        explanation: [string.nullable(), 'The reason for the verdict.'],
      }),
    ),
    'Evaluations of the response.',
  ],
});

const turn = traceSummary.extend(
  object({
    steps: [z.array(turnStep), 'The model and tool calls of the trace.'],
    tokens: [object(tokens), 'The tokens of the whole trace. Totals that agents repeat count once.'],
    conversation: [string.nullable(), 'The ID of the conversation, if a span records it.'],
    isPartial: [boolean, 'Whether messages may be missing.'],
  }).shape,
);

export const turnPage = schemaFor<TurnsResponse>()(
  object({
    turns: [z.array(turn), 'One turn for each trace, oldest first.'],
    next: [string.nullable(), 'The `after` cursor of the next page, or null on the last one.'],
    truncated: [boolean, 'Whether traces may be missing, because the search timed out or reached its result limit.'],
    gaps: gapFields.gaps,
    expired: [marker, 'Present if part of the time range has expired. The archive is not searched.'],
  }),
);

export const usageSeries = object({
  calls: [numbers, 'The number of calls in each step.'],
  errors: [numbers, 'The number of failed calls in each step.'],
  tokens: [numbers, 'The number of input and output tokens in each step.'],
  cost: [numbers, 'The cost in US dollars in each step, excluding calls without a price.'],
});

const callTotals = { calls: [number, 'The number of calls.'], ...tokens } as const;

const groupUsage = object({
  value: [string.nullable(), 'The value of `by`, or null if the calls do not record it.'],
  model: [string.nullable(), 'The name of the model.'],
  ...callTotals,
  errors: [number, 'The number of failed calls.'],
  tookNs: [number, 'The total duration of the calls, in nanoseconds.'],
  cost: [number.nullable(), 'The cost in US dollars of the calls that have a price, or null if none has one.'],
  unpriced: [object(callTotals), 'The calls without a price.'],
  overTime: [usageSeries.nullable(), 'The usage in each step, or null if there are too many groups.'],
});

export const usageReport = schemaFor<UsageResponse>()(
  object({
    usage: [z.array(groupUsage), 'One entry for each group and model, those with the most tokens first.'],
    fromMs: [number, 'The start of the first step, in milliseconds since the Unix epoch.'],
    stepMs: [number, 'The length of a step, in milliseconds.'],
    overTime: [usageSeries, 'The usage of all groups together.'],
    searchedTo: [
      nanoseconds.nullable(),
      'The totals are complete from this time on, in nanoseconds since the Unix epoch. Null if all are complete.',
    ],
    deferredTraces: [z.array(hexId).optional(), 'With `deferTotals`, the traces whose agent totals were left out.'],
    sources: [
      object({
        traceIds: [z.array(hexId), 'The traces that were examined.'],
        responses: [
          z.array(
            object({
              id: [string, 'The response ID of a counted call.'],
              spanName: [string, 'The name of its span.'],
              traceId: [hexId, 'Its trace.'],
            }),
          ),
          'The calls that have a response ID.',
        ],
      })
        .nullable()
        .optional(),
      'With `sources`, what the report depends on. Null if there is too much to list.',
    ],
    approximate: [
      marker,
      'Present if a gateway could not join all traces that are split over cells, so calls may be missing or counted twice.',
    ],
    more: [marker, 'Present if some groups were left out.'],
  }),
);

export const priceList = schemaFor<PricesResponse>()(
  object({
    prices: [
      z.array(
        object({
          model: [string, 'The name of the model, as requested.'],
          read: [number, 'The price of an input token, in US dollars.'],
          cached: [number, 'The price of a cached input token, in US dollars.'],
          written: [number, 'The price of an output token, in US dollars.'],
          rates: [
            z.record(string, number).optional(),
            'With `provider`, all rates of the model, by their names in the price file.',
          ],
        }),
      ),
      'The prices. Models without a price are omitted.',
    ],
  }),
);
