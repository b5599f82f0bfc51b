/** Builds log records in the formats of GenAI instrumentations that report messages as logs, not as span attributes. */
import { getFixtureStartMs } from '../fixture-time.ts';
import type { JsonLogRecord, PlainAttributes, PlainValue } from '../json-logs.ts';
import { type JsonSpan, toNs } from '../json-spans.ts';

export interface RecordedTrace {
  readonly spans: readonly Omit<JsonSpan, 'trace'>[];
  readonly records: readonly JsonLogRecord[];
}

const startMs = getFixtureStartMs(10);
/** Returns the Unix time in nanoseconds at `offsetMs` after the start of the test traces. */
export const at = (offsetMs: number): bigint => toNs(startMs + offsetMs);

export const createSpan = (
  id: string,
  offsetMs: number,
  values: NonNullable<JsonSpan['values']>,
  parent?: string,
): Omit<JsonSpan, 'trace'> => ({
  id,
  startNs: at(offsetMs),
  endNs: at(offsetMs + 100),
  values,
  ...(parent !== undefined && { parent }),
});

export const chatValues = { 'gen_ai.operation.name': 'chat', 'gen_ai.request.model': 'opal-4' };

/** Java's OpenAI instrumentation names the event in an attribute. */
export const createJavaRecord = (offsetMs: number, name: string, body: PlainValue): JsonLogRecord => ({
  span: 'chat',
  timeNs: at(offsetMs),
  values: { 'event.name': `gen_ai.${name}`, 'gen_ai.provider.name': 'openai' },
  body,
});

export const createPythonRecord = (offsetMs: number, name: string, body: PlainValue): JsonLogRecord => ({
  span: 'chat',
  timeNs: at(offsetMs),
  eventName: `gen_ai.${name}`,
  values: { 'gen_ai.system': 'openai' },
  body,
});

export const createDetailsRecord = (prompt: string, response: string): JsonLogRecord => ({
  span: 'chat',
  timeNs: at(99),
  eventName: 'gen_ai.client.inference.operation.details',
  values: {
    ...chatValues,
    'gen_ai.usage.input_tokens': 70,
    'gen_ai.usage.output_tokens': 7,
    'gen_ai.input.messages': [{ role: 'user', parts: [{ type: 'text', content: prompt }] }],
    'gen_ai.output.messages': [{ role: 'assistant', parts: [{ type: 'text', content: response }] }],
  },
});

export const createCodexRecord = (offsetMs: number, name: string, values: PlainAttributes): JsonLogRecord => ({
  span: 'turn',
  timeNs: at(offsetMs),
  eventName: 'event otel/src/events/session_telemetry.rs:863',
  severityText: 'INFO',
  values: { 'event.name': `codex.${name}`, 'conversation.id': 'codex-1', model: 'opal-4', ...values },
});

export const createClaudeRecord = (offsetMs: number, name: string, values: PlainAttributes): JsonLogRecord => ({
  span: 'turn',
  timeNs: at(offsetMs),
  scope: 'com.anthropic.claude_code.events',
  body: `claude_code.${name}`,
  values: { 'event.name': name, 'session.id': 'claude-1', ...values },
});
