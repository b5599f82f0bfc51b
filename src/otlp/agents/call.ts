/**
 * Interprets a span as a call to a model, a tool or an agent, independently of the SDK that recorded it. Shared with
 * the web UI, so it must not use Node.js APIs.
 */
import { placeholderKey } from '../logs/placeholder.ts';
import type { AttributeValue, DecodedSpan } from '../read-trace.ts';
import { findFirstValue, isMap, scalarToString, parseEmbeddedJson, type ValueMap } from './json-value.ts';
import { type GenAiEvent, isMessageEvent, readChoiceEvents, readInputEvents } from './message-events.ts';
import { toMessageKey, parseIndexedMessages, type ChatMessage, parseMessages, parseToolResult } from './messages.ts';
import { type CallKind, type GenAiField, genAiKeys, callKindKeys } from './genai-keys.ts';

/** The span fields from which a call is read. */
export type GenAiSpan = Pick<DecodedSpan, 'name' | 'attributes'> & {
  readonly events: readonly GenAiEvent[];
};

/** The description of a call, without its message content. */
export interface CallMetadata {
  readonly kind: CallKind;
  readonly agent: string | null;
  readonly model: string | null;
  readonly conversation: string | null;
  readonly user: string | null;
  /** Not normalized, for example `aws.bedrock`. */
  readonly provider: string | null;
  readonly responseId: string | null;
  readonly serviceTier: string | null;
  /** As this span reports them. Other spans may report the same tokens, so model-calls.ts deduplicates them. */
  readonly tokens: BilledTokens;
  /** In US dollars. Null if the span reports no cost. */
  readonly cost: number | null;
  /** Null unless this is a tool call. */
  readonly toolName: string | null;
}

export interface GenAiCall extends CallMetadata {
  /** Null unless this is a tool call. */
  readonly tool: ToolUse | null;
  /** The prompt, starting with the system instructions, and the response. Empty if the SDK records no content. */
  readonly input: readonly ChatMessage[];
  readonly output: readonly ChatMessage[];
}

export interface TokenCounts {
  /** Input tokens, including those served from the provider's prompt cache. */
  readonly read: number;
  /** The part of `read` that was served from the cache. */
  readonly cached: number;
  /** Output tokens. */
  readonly written: number;
}

export interface BilledTokens extends TokenCounts {
  /** The part of `read` that the provider wrote to its cache. */
  readonly cacheWritten: number;
}

export interface ToolUse<Value = AttributeValue> {
  readonly name: string;
  /** The call ID that the model assigned. */
  readonly id: string | null;
  readonly args: Value;
  readonly result: Value;
}

/** Returns null if the span is not a GenAI span. */
export function readGenAiCall(span: GenAiSpan): GenAiCall | null {
  const attributes = mergeAttributes(span);
  const metadata = extractMetadata(span, attributes);
  if (metadata === null) return null;
  const { kind, toolName } = metadata;
  return {
    ...metadata,
    tool: toolName === null ? null : readToolUse(span, attributes, toolName),
    input: kind === 'model' ? readInputMessages(span, attributes) : kind === 'agent' ? readUserPrompt(attributes) : [],
    output: kind === 'model' ? readOutputMessages(span, attributes) : [],
  };
}

/** Like `readGenAiCall`, but skips the message content, which can be large. */
export const readCallMetadata = (span: GenAiSpan): CallMetadata | null => extractMetadata(span, mergeAttributes(span));

function extractMetadata({ name, events }: GenAiSpan, attributes: ValueMap): CallMetadata | null {
  const readField = (field: GenAiField): AttributeValue => findFirstValue(attributes, genAiKeys[field]);
  const tokens = readTokens(readField);
  // Frameworks also put messages on spans that are not calls. Messages therefore imply a model call only on a
  // placeholder, which stands in for a missing span and has no other attributes.
  const isMissingModelSpan = attributes.get(placeholderKey) === true && events.some(isMessageEvent);
  const kind =
    detectCallKind(attributes) ?? (readField('tool') === null ? (isMissingModelSpan ? 'model' : null) : 'tool');
  if (kind === null && tokens.read + tokens.written === 0) return null;
  const entityName = scalarToString(attributes.get('traceloop.entity.name'));
  return {
    kind: kind ?? 'step',
    agent: scalarToString(readField('agent')) ?? (kind === 'agent' ? entityName : null),
    model: scalarToString(readField('model')),
    conversation: scalarToString(readField('conversation')),
    user: scalarToString(readField('user')),
    provider: scalarToString(readField('provider')),
    responseId: scalarToString(readField('responseId')) ?? (kind === 'model' ? findResponseId(attributes) : null),
    serviceTier: scalarToString(readField('serviceTier')),
    tokens,
    cost: parseNonNegativeNumber(readField('cost')),
    toolName: kind === 'tool' ? (scalarToString(readField('tool')) ?? entityName ?? name) : null,
  };
}

/** Some senders put the GenAI attributes on this event instead of on the span. */
const detailsEventName = 'gen_ai.client.inference.operation.details';

function mergeAttributes({ attributes, events }: GenAiSpan): ValueMap {
  const details = events.filter(({ name }) => name === detailsEventName).flatMap((event) => event.attributes);
  return new Map([...details, ...attributes]);
}

function detectCallKind(attributes: ValueMap): CallKind | null {
  let hasUnknownKind = false;
  for (const [key, kinds] of callKindKeys) {
    const name = attributes.get(key);
    if (typeof name !== 'string') continue;
    if (Object.hasOwn(kinds, name)) return kinds[name] ?? null;
    hasUnknownKind ||= key !== 'span.type';
  }
  return hasUnknownKind ? 'step' : null;
}

/** OpenInference records the response ID only inside its copy of the response body. */
function findResponseId(attributes: ValueMap): string | null {
  const output = attributes.get('output.value');
  return typeof output === 'string'
    ? (/"id": ?"((?:chatcmpl-|resp_|msg_)[\w-]{8,100})"/.exec(output)?.[1] ?? null)
    : null;
}

function readTokens(readField: (name: GenAiField) => AttributeValue): BilledTokens {
  const readCount = (name: GenAiField): number | null => parseNonNegativeNumber(readField(name));
  const details = readField('inputDetails');
  const cached = readCount('cached') ?? readTokenDetail(details, 'cache_read');
  const cacheWritten = readCount('cacheWritten') ?? readTokenDetail(details, 'cache_creation');
  const [reportedInput, reportedOutput, cacheTokens] = [
    readCount('read') ?? 0,
    readCount('written') ?? 0,
    cached + cacheWritten,
  ];
  // Anthropic and Bedrock leave cached tokens out of the input count, and some SDKs pass that count on unchanged.
  const isCacheExcluded =
    cacheTokens > reportedInput || readCount('total') === reportedInput + cacheTokens + reportedOutput;
  const inputTokens =
    reportedInput === 0
      ? (readCount('uncached') ?? 0) + cacheTokens
      : isCacheExcluded
        ? reportedInput + cacheTokens
        : reportedInput;
  // Gemini bills thinking tokens as output, but leaves them out of the output count. Some SDKs include them only in the
  // total.
  const [reasoningTokens, unexplainedTokens] = [
    readCount('reasoning') ?? 0,
    Math.max(0, (readCount('total') ?? 0) - inputTokens - reportedOutput),
  ];
  const isGemini = /gemini/i.test(scalarToString(readField('model')) ?? '');
  const thinkingTokens =
    reasoningTokens > reportedOutput || reasoningTokens === unexplainedTokens
      ? reasoningTokens
      : isGemini
        ? unexplainedTokens
        : 0;
  return { read: inputTokens, cached, cacheWritten, written: reportedOutput + thinkingTokens };
}

/**
 * Reads one count from LangChain's token details, where the name may have a service tier prefix, as in
 * `priority_cache_read`.
 */
function readTokenDetail(details: AttributeValue, name: string): number {
  if (isMap(details)) return parseNonNegativeNumber(details.get(name)) ?? 0;
  return typeof details === 'string' ? Number(new RegExp(`${name}['"]: ?(\\d{1,15})`).exec(details)?.[1] ?? 0) : 0;
}

function parseNonNegativeNumber(value: AttributeValue | undefined): number | null {
  const number = typeof value === 'string' && value !== '' ? Number(value) : value;
  const count = typeof number === 'bigint' ? Number(number) : number;
  return typeof count === 'number' && Number.isFinite(count) && count >= 0 ? count : null;
}

/** Returns the first value under one of `keys` in the span's events with this name, or null. */
function findEventAttribute({ events }: GenAiSpan, name: string, keys: readonly string[]): AttributeValue {
  for (const event of events) {
    const value = event.name === name ? findFirstValue(new Map(event.attributes), keys) : null;
    if (value !== null) return value;
  }
  return null;
}

function readToolUse(span: GenAiSpan, attributes: ValueMap, name: string): ToolUse {
  const prompt = parseEmbeddedJson(attributes.get('gen_ai.prompt') ?? null);
  const completion = parseEmbeddedJson(attributes.get('gen_ai.completion') ?? null);
  const args =
    findFirstValue(attributes, [...genAiKeys.args, 'input.value', 'traceloop.entity.input']) ??
    (isMap(prompt) ? (prompt.get('input') ?? prompt) : prompt) ??
    findEventAttribute(span, 'gen_ai.tool.message', ['content']);
  const result =
    findFirstValue(attributes, [...genAiKeys.result, 'output.value', 'traceloop.entity.output']) ??
    (isMap(completion) && completion.has('output') ? (completion.get('output') ?? null) : completion) ??
    findEventAttribute(span, 'gen_ai.choice', ['message']) ??
    findEventAttribute(span, 'tool.output', ['output']);
  return {
    name,
    id: scalarToString(findFirstValue(attributes, genAiKeys.callId)),
    args: unwrapKwargs(parseEmbeddedJson(args)),
    result: parseToolResult(result),
  };
}

/** Traceloop records arguments as Python's `args` and `kwargs`. */
function unwrapKwargs(args: AttributeValue): AttributeValue {
  if (!isMap(args) || args.size !== 2) return args;
  const [positionalArgs, keywordArgs] = [args.get('args'), args.get('kwargs')];
  return Array.isArray(positionalArgs) && positionalArgs.length === 0 && isMap(keywordArgs) ? keywordArgs : args;
}

/** An agent that reports no messages may still report the user's prompt. */
const readUserPrompt = (attributes: ValueMap): ChatMessage[] =>
  parseMessages(attributes.get('user_prompt') ?? null, 'user') ?? [];

function readInputMessages({ events }: GenAiSpan, attributes: ValueMap): ChatMessage[] {
  const instructions = parseMessages(attributes.get('gen_ai.system_instructions') ?? null, 'user') ?? [];
  const input =
    parseMessages(findFirstValue(attributes, ['gen_ai.input.messages', 'ai.prompt.messages']), 'user') ??
    parseIndexedMessages(attributes, 'gen_ai.prompt', 'user') ??
    parseIndexedMessages(attributes, 'llm.input_messages', 'user') ??
    parseMessages(attributes.get('gen_ai.prompt') ?? null, 'user') ??
    readInputEvents(events);
  const systemMessages = instructions.map(({ parts }) => ({ role: 'system', parts }));
  // The instructions can arrive both as an attribute and as a message.
  const isRepeated = (message: ChatMessage): boolean =>
    message.role === 'system' && systemMessages.some((other) => toMessageKey(other) === toMessageKey(message));
  return [...systemMessages, ...input.filter((message) => !isRepeated(message))];
}

function readOutputMessages({ events }: GenAiSpan, attributes: ValueMap): ChatMessage[] {
  return (
    parseMessages(attributes.get('gen_ai.output.messages') ?? null, 'assistant') ??
    parseIndexedMessages(attributes, 'gen_ai.completion', 'assistant') ??
    parseIndexedMessages(attributes, 'llm.output_messages', 'assistant') ??
    parseMessages(attributes.get('gen_ai.completion') ?? null, 'assistant') ??
    readAiSdkResponse(attributes) ??
    readChoiceEvents(events)
  );
}

/** Up to version 6, the AI SDK uses a separate attribute for each part of the response. */
function readAiSdkResponse(attributes: ValueMap): ChatMessage[] | null {
  const reasoningContent = attributes.get('ai.response.reasoning') ?? '';
  const text = findFirstValue(attributes, ['ai.response.text', 'ai.response.object']);
  const toolCalls = attributes.get('ai.response.toolCalls') ?? null;
  if (text === null && toolCalls === null) return null;
  const content = [
    ...(reasoningContent === ''
      ? []
      : [new Map<string, AttributeValue>([['type', 'reasoning']]).set('text', reasoningContent)]),
    ...(text === null ? [] : [new Map([['text', text]])]),
  ];
  return parseMessages(
    new Map<string, AttributeValue>([['content', content]]).set('tool_calls', toolCalls),
    'assistant',
  );
}
