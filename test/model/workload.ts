/** The spans and log records that the model-based test exports, and the conditions by which it deletes them. */
import type { SeededRandom } from '../support/seeded-random.ts';
import { parseTraceKey } from '../support/trace-keys.ts';
import type { Configuration } from './configurations.ts';

/** A span or a log record. The same guarantees apply to both. */
export interface Span {
  /**
   * A log record has the ID and service of its span, even if that span is never sent. A span has at most one record.
   */
  readonly isRecord?: true;
  /** The tenant and the trace ID (see `toTraceKey`). */
  readonly trace: string;
  /** Another tenant can have a span with the same trace and span IDs. */
  readonly spanId: string;
  readonly service: string;
  readonly attributes: Readonly<Record<string, string>>;
  /** A random word that occurs in this span only. It identifies the span's data in files. */
  readonly marker: string;
}

export const getTenant = ({ trace }: Pick<Span, 'trace'>): string => parseTraceKey(trace).tenant;

/** Distinguishes a record from its span, and from the items with the same span ID in other tenants. */
export const toItemId = (item: Pick<Span, 'trace' | 'spanId'> & { readonly isRecord?: boolean }): string =>
  `${item.isRecord === true ? 'record of ' : ''}${item.spanId} in ${getTenant(item)}`;

/** Every record has this attribute, and no span does. No redaction rule removes it. */
export const logRecordOnlyAttribute = 'error.type';

const services = ['payment', 'cart', 'search'];
const users = ['user-ada', 'user-bob', 'user-eve'];
/** `gen_ai.task.input` is written by OpenLLMetry. The last key is made up: no SDK uses it. */
const promptKeys = ['gen_ai.input.messages', 'gen_ai.task.input', 'agent.scratchpad'];

const drawHex = (random: SeededRandom, bytes: number): string => random.bytes(bytes).toString('hex');
/** Uses only letters, so that no redaction rule mistakes the word for a number. */
const drawWord = (random: SeededRandom): string =>
  Array.from({ length: 16 }, () => String.fromCodePoint(random.pick([65, 97]) + random.below(26))).join('');

/** A trace ID starts with a sequence number, by which reports refer to the trace. */
export const drawTraceId = (random: SeededRandom, number: number): string =>
  String(number).padStart(3, '0') + drawHex(random, 15).slice(1);
export const formatTrace = (trace: string): string => `t${Number(trace.slice(0, 3))}${trace.slice(32)}`;

export function drawSpan(random: SeededRandom, trace: string): Span {
  // Some markers are hex, because a pack stores those as bytes instead of text.
  const marker = random.below(3) === 0 ? `ab${drawHex(random, 15)}` : drawWord(random);
  const span = { trace, spanId: drawHex(random, 8), service: random.pick(services), marker };
  if (random.below(6) === 0) {
    const call = { 'gen_ai.operation.name': 'chat', 'gen_ai.request.model': 'model-1' };
    return { ...span, attributes: { ...call, [random.pick(promptKeys)]: marker } };
  }
  const attributes = {
    invoice: marker,
    ...(random.below(3) > 0 && { 'user.id': random.pick(users) }),
    ...(random.below(4) === 0 && { password: drawWord(random) }),
    // A leaked token, either at the start of a value or beyond the part that a search examines.
    ...(random.below(6) === 0 && { body: `${'. '.repeat(random.pick([0, 10_000]))}tok_${drawHex(random, 12)}` }),
  };
  return { ...span, attributes };
}

export function drawRecord(random: SeededRandom, { trace, spanId, service }: Span): Span {
  const { marker, attributes } = drawSpan(random, trace);
  return {
    isRecord: true,
    trace,
    spanId,
    service,
    marker,
    attributes: { ...attributes, [logRecordOnlyAttribute]: 'yes' },
  };
}

/** Whether the original value of this attribute must never be stored. */
export function isRedacted(
  key: string,
  { isRecord }: Span,
  { redactsAttributes, redactsPrompts }: Configuration,
): boolean {
  // Every log record is filtered like a GenAI span.
  const isPrompt = promptKeys.includes(key) || (isRecord === true && ['invoice', 'password', 'body'].includes(key));
  return (redactsAttributes && ['user.id', 'password'].includes(key)) || (redactsPrompts && isPrompt);
}

/** Returns the values of the span that must never be stored. */
export const listSecrets = (span: Span, configuration: Configuration): string[] =>
  Object.entries(span.attributes).flatMap(([key, value]) => (isRedacted(key, span, configuration) ? [value] : []));

const toOtlpAttributes = (attributes: Span['attributes']): object[] =>
  Object.entries(attributes).map(([key, stringValue]) => ({ key, value: { stringValue } }));

/** Returns an OTLP JSON export request for logs. */
export const toLogsRequest = (records: readonly Span[], nowMs: number): object => ({
  resourceLogs: records.map(({ trace, spanId, service, attributes, marker }) => {
    const eventName = 'gen_ai.operation.name' in attributes ? 'gen_ai.user.message' : 'audit';
    const { traceId } = parseTraceKey(trace);
    const content = { eventName, body: { stringValue: marker }, attributes: toOtlpAttributes(attributes) };
    return {
      resource: { attributes: toOtlpAttributes({ 'service.name': service }) },
      scopeLogs: [{ logRecords: [{ traceId, spanId, timeUnixNano: `${nowMs - 5}000000`, ...content }] }],
    };
  }),
});

/** Returns an OTLP JSON export request for traces. */
export function toExportRequest(spans: readonly Span[], nowMs: number): object {
  const times = { startTimeUnixNano: `${nowMs - 10}000000`, endTimeUnixNano: `${nowMs}000000` };
  return {
    resourceSpans: spans.map(({ trace, spanId, service, attributes }) => ({
      resource: { attributes: toOtlpAttributes({ 'service.name': service }) },
      scopeSpans: [
        {
          spans: [
            {
              traceId: parseTraceKey(trace).traceId,
              spanId,
              name: 'work',
              kind: 2,
              ...times,
              attributes: toOtlpAttributes(attributes),
            },
          ],
        },
      ],
    })),
  };
}

export interface Condition {
  readonly where: string;
  /** Receives the span as it was sent, before redaction. */
  readonly matches: (span: Span) => boolean;
  /** Redaction may have made the condition impossible to evaluate, so the deletion may report that it is incomplete. */
  readonly mayBeIncomplete: boolean;
}

/** Each row builds a condition that is likely to match the given span. */
export const conditions: Readonly<Record<string, (sample: Span, configuration: Configuration) => Condition>> = {
  user: ({ attributes: { 'user.id': user = 'user-ada' } }) => ({
    where: `user.id=${user}`,
    matches: ({ attributes }) => attributes['user.id'] === user,
    mayBeIncomplete: false,
  }),
  'user-and-service': ({ service, attributes: { 'user.id': user = 'user-bob' } }) => ({
    where: `{service:${service} user.id=${user}}`,
    matches: (span) => span.service === service && span.attributes['user.id'] === user,
    mayBeIncomplete: false,
  }),
  'user-pattern': (_, { redactsAttributes }) => ({
    where: 'user.id=/user-e.*/',
    matches: ({ attributes }) => attributes['user.id'] === 'user-eve',
    mayBeIncomplete: redactsAttributes,
  }),
  invoice: ({ marker }, { redactsPrompts }) => ({
    where: `invoice=${marker}`,
    matches: ({ attributes }) => attributes['invoice'] === marker,
    mayBeIncomplete: redactsPrompts,
  }),
  'leaked-token': (_, { redactsPrompts }) => ({
    where: 'body=/tok_[0-9a-f]{24}/',
    matches: ({ attributes }) => 'body' in attributes,
    mayBeIncomplete: redactsPrompts,
  }),
};
