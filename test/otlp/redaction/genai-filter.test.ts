/** `--redact-prompts` fails closed: every way to recognize a GenAI span, and every OTLP field that can hold text. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { genAiKeys, callKindKeys } from '../../../src/otlp/agents/genai-keys.ts';
import {
  computeRedactionHash,
  mayRemoveAttribute,
  mayRemoveText,
  mayReplaceSpanName,
  type RedactionRules,
} from '../../../src/otlp/redaction/redaction-rules.ts';
import { Redactor } from '../../../src/otlp/redaction/redactor.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { isDeep } from '../../support/depth.ts';
import {
  bytesField,
  doubleField,
  type EncodedProtobuf,
  messageField,
  varintField,
} from '../../support/protobuf-writer.ts';
import { encodeSpanFields, spanIdA, traceIdA, walkTestExport } from '../bytes.ts';
import { encodeReference, exportArbitrary, canReferenceDecode } from '../reference.ts';

const marker = 'zebrafinch';
const hashKey = Buffer.from('a key that all nodes share');
const prompts: RedactionRules = { remove: [], hash: [], hashKey, cards: false, prompts: true };

const text = (value: string): EncodedProtobuf => bytesField(1, value);
const integer = (value: number): EncodedProtobuf => varintField(3, value);
const array = (...values: EncodedProtobuf[]): EncodedProtobuf =>
  messageField(
    5,
    values.map((value) => bytesField(1, value)),
  );
const keyValue = (field: number, key: string, value: EncodedProtobuf | string): EncodedProtobuf =>
  messageField(field, [bytesField(1, key), bytesField(2, typeof value === 'string' ? text(value) : value)]);
const map = (key: string, value: EncodedProtobuf | string): EncodedProtobuf =>
  messageField(6, [keyValue(1, key, value)]);
const attribute = (key: string, value: EncodedProtobuf | string): EncodedProtobuf => keyValue(9, key, value);
const spanName = (name: string): EncodedProtobuf => bytesField(5, name);
const event = (name: string, ...fields: EncodedProtobuf[]): EncodedProtobuf =>
  messageField(11, [bytesField(2, name), ...fields]);
const link = (...fields: EncodedProtobuf[]): EncodedProtobuf =>
  messageField(13, [bytesField(1, traceIdA), bytesField(2, spanIdA), ...fields]);
const chat = attribute('gen_ai.operation.name', 'chat');

interface ExportParts {
  readonly span?: readonly EncodedProtobuf[];
  readonly scope?: readonly EncodedProtobuf[];
  readonly resource?: readonly EncodedProtobuf[];
}

/** Redacts one span, and returns the stored bytes of the span, its scope and its resource. */
function redact(
  { span = [], scope = [], resource = [] }: ExportParts,
  rules = prompts,
): Record<keyof ExportParts, Buffer> {
  const original = messageField(1, [
    messageField(1, resource),
    messageField(2, [messageField(1, scope), bytesField(2, encodeSpanFields(...span))]),
  ]);
  const { request, walked } = runSync(
    new Redactor(rules).redact({ request: original, walked: walkTestExport(original) }),
  );
  expect(walked.spanCount).toBe(1);
  return {
    span: Buffer.from(request.subarray(walked.spans.start[0], walked.spans.end[0])),
    scope: Buffer.from(walked.scopes[0]?.scopeBytes ?? []),
    resource: Buffer.from(walked.scopes[0]?.resourceBytes ?? []),
  };
}

const hasMarker = (parts: ExportParts, rules = prompts): boolean =>
  Object.values(redact(parts, rules)).some((bytes) => bytes.includes(marker));

const unknownText = attribute('acme.question', marker);

describe('removes the text of an unknown attribute from a span', () => {
  test.each([
    ...['gen_ai.x', 'llm.x', 'ai.x', 'mcp.x', 'openinference.x', 'traceloop.x', 'langsmith.x', 'langfuse.x'],
    ...['gcp.vertex.agent.x', 'input.value', 'user_prompt', 'retrieval.documents.0.document.content'],
    ...(['tool', 'args', 'result', 'read', 'cached', 'written'] as const).flatMap((fact) => genAiKeys[fact]),
  ])('if it has the attribute %s, before or after the text', (key) => {
    for (const value of [text('x'), text('x'.repeat(200)), integer(100_000), array(text('x'))]) {
      expect(hasMarker({ span: [attribute(key, value), unknownText] })).toBe(false);
      expect(hasMarker({ span: [unknownText, attribute(key, value)] })).toBe(false);
    }
  });

  test.each(callKindKeys.flatMap(([key, kinds]) => Object.keys(kinds).map((kind) => [key, kind] as const)))(
    'if %s is %s',
    (key, kind) => expect(hasMarker({ span: [unknownText, attribute(key, kind)] })).toBe(false),
  );

  test.each([
    ...['ai', 'gen_ai', 'pydantic-ai', 'langsmith', 'strands.telemetry.tracer', 'com.anthropic.claude_code.tracing'],
    ...['opentelemetry.instrumentation.openai.v1', 'opentelemetry.instrumentation.mcp', 'traceloop.tracer'],
    ...['opentelemetry.instrumentation.chromadb', '@traceloop/instrumentation-bedrock', 'gcp.vertex.agent'],
    ...['openinference.instrumentation.crewai', 'Experimental.Microsoft.Extensions.AI', 'Microsoft.SemanticKernel'],
  ])('if its scope is %s, also as a Zipkin tag', (name) => {
    expect(hasMarker({ span: [unknownText], scope: [bytesField(1, name)] })).toBe(false);
    expect(hasMarker({ span: [unknownText, attribute('otel.scope.name', name)] })).toBe(false);
    expect(hasMarker({ span: [unknownText, attribute('otel.library.name', name)] })).toBe(false);
  });

  test.each<[string, EncodedProtobuf]>([
    ['its name', spanName('claude_code.tool.execution')],
    ['the name of an event', event('gen_ai.user.message')],
    ['a Zipkin annotation', event('{"gen_ai.choice": {"index": 0}}')],
    ['an attribute of an event', event('log', keyValue(3, 'gen_ai.system', 'x'))],
    ['an attribute of a link', link(keyValue(4, 'gen_ai.system', 'x'))],
    ['an entry of a map', attribute('request', array(map('gen_ai.prompt', 'x')))],
    ['the path of a map entry', attribute('gen_ai', map('prompt', 'x'))],
    ['a key that follows its value', messageField(9, [bytesField(2, text('x')), bytesField(1, 'llm.x')])],
    ['a key that is repeated', messageField(9, [bytesField(1, 'llm.x'), bytesField(1, 'x'), bytesField(2, text('x'))])],
  ])('if it is recognized by %s', (_, field) => expect(hasMarker({ span: [unknownText, field] })).toBe(false));

  test('if its scope has a GenAI attribute', () => {
    expect(hasMarker({ span: [unknownText], scope: [keyValue(3, 'gen_ai.system', 'x')] })).toBe(false);
  });
});

describe('a GenAI span', () => {
  test.each<[string, EncodedProtobuf]>([
    ['a string', unknownText],
    ['a long string', attribute('x', marker.repeat(1_000))],
    ['bytes', attribute('x', bytesField(7, marker))],
    ['an array', attribute('x', array(text(marker)))],
    ['a map value', attribute('x', map('y', marker))],
    ['a map key', attribute('x', map(marker, integer(1)))],
    ['a sentence as the name of a number', attribute(`is a ${marker} a bird`, integer(1))],
    ['a sentence as the name of a numeric string', attribute(`gen_ai.usage.a ${marker}`, '1')],
    ['a usage attribute', attribute('gen_ai.usage.input_tokens', marker)],
    ['a sentence under an identifier', attribute('error.type', `no such ${marker}`)],
    ['a long label', attribute('gen_ai.agent.name', marker.repeat(30))],
    ['a label with several lines', attribute('gen_ai.agent.name', `a\n${marker}`)],
    ['a map under a label', attribute('user.id', map('y', marker))],
    ['bytes under a label', attribute('user.id', bytesField(7, marker))],
    ['a nested array under a label', attribute('user.id', array(array(text(marker))))],
    ['a value that a number overrides', attribute('x', Buffer.concat([text(marker), integer(1)]))],
    ['a value that overrides a number', attribute('x', Buffer.concat([integer(1), text(marker)]))],
    ['a repeated value', messageField(9, [bytesField(1, 'x'), bytesField(2, text(marker)), bytesField(2, integer(1))])],
    ['a repeated key', messageField(9, [bytesField(1, marker), bytesField(1, 'x'), bytesField(2, integer(1))])],
    ['an unknown field', bytesField(99, marker)],
    [
      'an unknown field of an attribute',
      messageField(9, [bytesField(1, 'x'), bytesField(2, integer(1)), bytesField(9, marker)]),
    ],
    ['an unknown field of an event', event('exception', bytesField(99, marker))],
    ['the name of an event', event(marker)],
    ['a Zipkin annotation', event(`gen_ai.choice|{"message":"${marker}"}|0`)],
    ['an attribute of an event', event('gen_ai.choice', keyValue(3, 'x', marker))],
    ['an exception message', event('exception', keyValue(3, 'exception.message', marker))],
    ['a stack trace', event('exception', keyValue(3, 'exception.stacktrace', marker))],
    ['the status message', messageField(15, [bytesField(2, marker), varintField(3, 2)])],
    ['the trace state', bytesField(3, `ot=th:c;q:${marker},acme=${marker}`)],
    ['an attribute of a link', link(keyValue(4, 'x', marker))],
    ['the trace state of a link', link(bytesField(3, `acme=${marker}`))],
    ['a malformed parent ID', bytesField(4, `not an ID but a ${marker}`)],
    ['a sentence as its name', spanName(`what does a ${marker} eat`)],
    ['a name without spaces', spanName(`请问${marker}吃什么东西`)],
    ['a CrewAI task name', spanName(`Describe ${marker}.task`)],
  ])('has text removed from %s', (_, field) => {
    expect(hasMarker({ span: [field] }, { ...prompts, prompts: false })).toBe(true);
    expect(hasMarker({ span: [field, chat] })).toBe(false);
  });

  test.each<[string, EncodedProtobuf]>([
    ['token IDs', attribute('acme.token_ids', array(integer(9_906), integer(1_917)))],
    ['an embedding', attribute('acme.vector', array(doubleField(4, 0.25)))],
    ['numbers under a label', attribute('user.id', array(integer(1)))],
    ['the result of a tool', attribute('gen_ai.tool.call.result', integer(4_711))],
    ['a flattened argument', attribute('gen_ai.tool.call.arguments.pin', integer(4_711))],
    ['digits under an unknown name', attribute('acme.phone', '5550100')],
  ])('has numeric content removed: %s', (_, field) => {
    expect(redact({ span: [chat, field] }).span).toEqual(encodeSpanFields(chat));
  });

  test('keeps its metadata byte for byte', () => {
    const labels = (['agent', 'model', 'conversation', 'user', 'tool', 'callId'] as const).flatMap(
      (fact) => genAiKeys[fact],
    );
    const counts = (['read', 'cached', 'written', 'cost'] as const).flatMap((fact) => genAiKeys[fact]);
    const span = [
      bytesField(3, 'ot=th:c'),
      bytesField(4, spanIdA),
      varintField(6, 3),
      ...labels.map((key) => attribute(key, 'Zoë Smith')),
      ...counts.flatMap((key) => [attribute(key, integer(120_000)), attribute(key, '120'), attribute(key, '1.5e-05')]),
      attribute('rpc.system.name', 'grpc'),
      attribute('messaging.system', 'kafka'),
      attribute('messaging.system.name', 'kafka'),
      attribute('rpc.status_code', 'OK'),
      attribute('acme.retries', integer(2)),
      attribute('acme.score', doubleField(4, 0.5)),
      attribute('acme.cached', varintField(2, 1)),
      attribute('gen_ai.response.finish_reasons', array(text('stop'))),
      attribute('evaluations.0.evaluation.label', 'not relevant'),
      attribute('server.address', 'models.example'),
      event('exception', keyValue(3, 'exception.type', 'RateLimitError')),
      event('gen_ai.evaluation.result', keyValue(3, 'gen_ai.evaluation.name', 'politeness')),
      link(),
      messageField(15, [varintField(3, 2)]),
    ];
    expect(redact({ span: [unknownText, ...span] }).span).toEqual(encodeSpanFields(...span));
  });

  test.each([
    'chat opal-4',
    'running 2 tools',
    'RunnableSequence',
    'invoke_agent Senior Data Research Analyst',
    'Rückruf',
  ])('keeps the name %s', (name) => {
    expect(redact({ span: [spanName(name), chat] }).span).toEqual(encodeSpanFields(spanName(name), chat));
    expect(mayReplaceSpanName(prompts, name)).toBe(false);
  });

  test('keeps the name and version of its scope, but not text attributes', () => {
    const scope = [bytesField(1, 'pydantic-ai'), bytesField(2, '2.82.0')];
    expect(redact({ scope: [...scope, keyValue(3, 'x', marker)] }).scope).toEqual(messageField(1, scope));
  });

  test('keeps its resource, except for GenAI content', () => {
    const resource = [keyValue(1, 'team', 'support desk'), keyValue(1, 'gen_ai.agent.name', 'support')];
    const content = keyValue(1, 'gen_ai.system_instructions', marker);
    expect(redact({ span: [chat], resource: [...resource, content] }).resource).toEqual(messageField(1, resource));
  });

  test('keeps attributes that the operator allows, and still applies the other rules', () => {
    const rules = { ...prompts, keep: ['acme.*'], hash: ['customer'], remove: ['user.id'], cards: true };
    const span = [
      chat,
      attribute('acme.card', '4111111111111111'),
      attribute('customer', marker),
      attribute('user.id', 'ada'),
    ];
    expect(redact({ span }, rules).span).toEqual(
      encodeSpanFields(
        chat,
        attribute('acme.card', '*'.repeat(16)),
        attribute('customer', computeRedactionHash(hashKey, Buffer.from(marker))),
      ),
    );
  });
});

describe('a span that is not GenAI', () => {
  const span = [
    spanName('a name of more than three words'),
    bytesField(3, 'acme=1'),
    unknownText,
    ...[attribute('span.type', 'web'), attribute('agent.name', 'java'), attribute('ai.cloud.role', 'shop')],
    attribute('otel.scope.name', 'io.opentelemetry.jdbc'),
    event('a log line', keyValue(3, 'content', 'x')),
    messageField(15, [bytesField(2, 'declined')]),
    bytesField(99, 'x'),
  ];

  test.each(['', 'ai.acme.shop', 'opentelemetry.instrumentation.aiohttp_client', 'acme.fulfillment', 'report.writer'])(
    'is unchanged in the scope "%s"',
    (name) => {
      const scope = [bytesField(1, name), keyValue(3, 'x', 'y')];
      const stored = redact({ span, scope, resource: [keyValue(1, 'openinference.project.name', 'desk')] });
      expect([stored.span, stored.scope]).toEqual([encodeSpanFields(...span), messageField(1, scope)]);
    },
  );

  test('loses only the ambiguous attribute, and is otherwise unchanged', () => {
    expect(redact({ span: [attribute('final_result', 'x'), ...span] }).span).toEqual(encodeSpanFields(...span));
  });
});

// A quadratic algorithm would time out on this input.
test('classifies an attribute that repeats its key and value many times', () => {
  const fields = [bytesField(1, 'span.type'), bytesField(2, text('web'))];
  const repeated = messageField(9, Array.from({ length: 30_000 }, () => fields).flat());
  expect(hasMarker({ span: [repeated, unknownText] })).toBe(true);
});

test('keeps random GenAI spans valid, and is idempotent', async () => {
  await fc.assert(
    fc.property(exportArbitrary, (traces) => {
      const request = encodeReference('TracesData', traces);
      const { spanCount, spans } = walkTestExport(request);
      for (let row = 0; row < spanCount; row += 1) {
        const { span } = redact({ span: [Buffer.from(request.subarray(spans.start[row], spans.end[row])), chat] });
        expect(canReferenceDecode('Span', span)).toBe(true);
        expect(redact({ span: [span] }).span).toEqual(encodeSpanFields(span));
      }
    }),
    { numRuns: isDeep ? 2_000 : 50 },
  );
});

describe('predicates for data that redaction may have removed', () => {
  const rules = { ...prompts, remove: ['password'], hash: ['customer'], keep: ['acme.*'] };

  test.each([
    ['user.id', '4711', false],
    ['user.id', 'x'.repeat(300), true],
    ['session.id', 'c-17', false],
    ['service.name', 'shop', false],
    ['customer', 'ada', false],
    ['acme.tenant', 'ada', false],
    ['order.id', '4711', true],
    ['gen_ai.prompt', 'hello', true],
    ['password', 'x', true],
  ])('the predicate agrees with the redactor for %s', (key, value, isRemoved) => {
    expect(mayRemoveAttribute(rules, key, value)).toBe(isRemoved);
    expect(redact({ span: [chat, attribute(key, value)] }, rules).span.equals(encodeSpanFields(chat))).toBe(isRemoved);
  });

  test('reports that hashing alone removes nothing', () => {
    const hashing = { ...rules, prompts: false, remove: [] };
    expect([mayRemoveAttribute(hashing, 'order.id'), mayRemoveAttribute(hashing, null)]).toEqual([false, false]);
    expect([mayRemoveText(hashing), mayReplaceSpanName(hashing)]).toEqual([false, false]);
    expect([mayRemoveAttribute(prompts, null), mayRemoveText(prompts), mayReplaceSpanName(prompts)]).toEqual([
      true,
      true,
      true,
    ]);
  });
});

test("keeps LangSmith's cache counts, but no other text under their key", () => {
  const [key] = genAiKeys.inputDetails;
  const counts = "{'cache_read': 99000, 'cache_creation': 0}";
  expect(redact({ span: [attribute(key, counts)] }).span.includes(counts)).toBe(true);
  for (const value of [marker, `{'${marker}': 1}`, `{'cache_read': '${marker}'}`])
    expect(hasMarker({ span: [attribute(key, value)] })).toBe(false);
});
