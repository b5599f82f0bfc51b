/**
 * Normalizes chat messages from the formats of OpenTelemetry, OpenAI, Anthropic, Bedrock, LangChain, OpenInference and
 * the AI SDK. A message that starts with a tool result gets the role `tool`, because some senders label it `user`.
 */
import { formatValueAsJson } from '../format-value.ts';
import type { AttributeValue } from '../read-trace.ts';
import { findFirstValue, isList, isMap, scalarToString, parseEmbeddedJson, type ValueMap } from './json-value.ts';

export interface ChatMessage<Value = AttributeValue> {
  /** `system`, `user`, `assistant`, `tool`, or any other role that the sender uses. */
  readonly role: string;
  readonly parts: readonly MessagePart<Value>[];
}

export type MessagePart<Value = AttributeValue> =
  | { readonly kind: 'text' | 'thinking'; readonly text: string }
  /** A tool call that the model requests. */
  | { readonly kind: 'call'; readonly id: string | null; readonly name: string; readonly args: Value }
  /** The result of the tool call with this `id`. */
  | { readonly kind: 'result'; readonly id: string | null; readonly value: Value }
  /** An image, audio or a document. `source` is its URL or its base64 content, or null if it was sent another way. */
  | { readonly kind: 'file'; readonly type: string; readonly source: string | null }
  | { readonly kind: 'other'; readonly value: Value };

/** Returns a string that is equal for equal messages. */
export const toMessageKey = ({ role, parts }: ChatMessage): string =>
  formatValueAsJson([role, ...parts.map((part) => Object.values(part) as AttributeValue[])]);

const roleAliases: ReadonlyMap<string, string> = new Map([
  ...['human', 'user'].map((name) => [name, 'user'] as const),
  ...['ai', 'model', 'assistant'].map((name) => [name, 'assistant'] as const),
  ...['developer', 'system'].map((name) => [name, 'system'] as const),
  ...['function', 'tool'].map((name) => [name, 'tool'] as const),
]);

/** Parses the messages in an attribute value. Returns null if there are none. */
export function parseMessages(raw: AttributeValue, defaultRole: 'user' | 'assistant'): ChatMessage[] | null {
  const value = parseEmbeddedJson(raw);
  if (isMap(value)) {
    const inner = findFirstValue(value, ['messages', 'generations']);
    return inner === null ? parseMessages([value], defaultRole) : parseMessages(inner, defaultRole);
  }
  if (isList(value) && value.some(isList)) {
    const messages = value.flatMap((inner) => parseMessages(inner, defaultRole) ?? []);
    return messages.length === 0 ? null : messages;
  }
  if (isList(value) && value.some(isMessage))
    return value.filter(isMap).map((message) => parseMessage(message, defaultRole));
  const parts = parseParts(value);
  return parts.length === 0 ? null : [{ role: defaultRole, parts }];
}

/** Distinguishes a message from a message part. */
const isMessage = (value: AttributeValue): boolean =>
  isMap(value) &&
  (['role', 'message', 'kwargs', 'tool_calls'].some((key) => value.has(key)) ||
    roleAliases.has(scalarToString(value.get('type')) ?? ''));

function parseMessage(message: ValueMap, defaultRole: string): ChatMessage {
  const inner = [message.get('message'), message.get('kwargs')].find(isMap);
  if (inner !== undefined) return parseMessage(inner, defaultRole);
  const rawRole = scalarToString(findFirstValue(message, ['role', 'type'])) ?? defaultRole;
  const role = roleAliases.get(rawRole) ?? rawRole;
  const callId = scalarToString(message.get('tool_call_id') ?? (role === 'tool' ? message.get('id') : null));
  const content = findFirstValue(message, ['parts', 'contents', 'content']);
  const parsedContent = parseEmbeddedJson(content);
  const toolCalls = parseEmbeddedJson(message.get('tool_calls') ?? null);
  const parts: MessagePart[] = [
    ...(callId !== null
      ? [{ kind: 'result' as const, id: callId, value: parseToolResult(content) }]
      : isList(parsedContent) && parsedContent.every(isMap) && parsedContent.some(isKnownPart)
        ? parsedContent.flatMap(parseParts)
        : parseParts(content)),
    ...(isList(toolCalls) ? toolCalls.filter(isMap).map(parseToolCall) : []),
  ];
  return { role: parts[0]?.kind === 'result' ? 'tool' : role, parts };
}

const reasoningTypes = new Set(['reasoning', 'thinking']);
const fileTypePattern = /^(?:uri|blob|file|document|(?:input_)?(?:image|audio|video|file)(?:_url)?)$/;
/** In Bedrock and Gemini, a part has no `type` field: its single key names its type. */
const toolCallKeys = ['toolUse', 'functionCall', 'function_call', 'tool_call'];
const toolResultKeys = ['toolResult', 'functionResponse', 'function_response'];

/** Matches the `type` of text, tool call and tool result parts. */
const textOrToolTypePattern = /^(?:(?:input_|output_)?text$|(?:\w+_)?tool[-_](?:call|use|result)|function_)/;

/** Distinguishes a serialized message part from the application's own JSON, such as structured output. */
function isKnownPart(part: ValueMap): boolean {
  if (findFirstValue(part, [...toolCallKeys, ...toolResultKeys, 'toolName']) !== null) return true;
  const type = scalarToString(part.get('type'));
  if (type === null) return part.size === 1 && part.has('text');
  return textOrToolTypePattern.test(type) || reasoningTypes.has(type) || fileTypePattern.test(type);
}

function parseParts(part: AttributeValue): MessagePart[] {
  if (isList(part)) return part.flatMap(parseParts);
  if (!isMap(part)) {
    const text = scalarToString(part);
    return text === null || text === '' ? [] : [{ kind: 'text', text }];
  }
  const wrapped = part.get('message_content');
  if (isMap(wrapped)) return parseParts(wrapped);
  const type = scalarToString(part.get('type')) ?? '';
  if (reasoningTypes.has(type))
    return [{ kind: 'thinking', text: scalarToString(findFirstValue(part, ['content', 'text', 'thinking'])) ?? '' }];
  const callEntry = findFirstValue(part, toolCallKeys);
  if (isMap(callEntry) || /^tool[-_](?:call|use)$/.test(type) || (part.has('toolName') && part.has('input')))
    return [parseToolCall(part)];
  const resultEntry = findFirstValue(part, toolResultKeys);
  if (isMap(resultEntry) || /response|result/.test(type)) {
    const result = isMap(resultEntry) ? resultEntry : part;
    const id = scalarToString(findFirstValue(result, ['id', 'toolCallId', 'tool_use_id', 'toolUseId']));
    return [
      {
        kind: 'result',
        id,
        value: parseToolResult(findFirstValue(result, ['response', 'result', 'output', 'content'])),
      },
    ];
  }
  if (fileTypePattern.test(type)) {
    const mediaType =
      scalarToString(findFirstValue(part, ['mime_type', 'mediaType', 'media_type', 'modality'])) ?? type;
    return [{ kind: 'file', type: mediaType, source: findFileSource(part) }];
  }
  const text = findFirstValue(part, ['content', 'text']);
  return text === null ? [{ kind: 'other', value: part }] : parseParts(text);
}

/** Parses a tool call, from a message part or an element of `tool_calls`. */
function parseToolCall(part: ValueMap): MessagePart {
  const inner = findFirstValue(part, toolCallKeys);
  const call = isMap(inner) ? inner : part;
  const functionEntry = call.get('function');
  const invocation = isMap(functionEntry) ? functionEntry : call;
  return {
    kind: 'call',
    id: scalarToString(findFirstValue(call, ['id', 'toolCallId', 'toolUseId'])),
    name: scalarToString(findFirstValue(invocation, ['name', 'toolName'])) ?? '',
    args: parseEmbeddedJson(findFirstValue(invocation, ['arguments', 'input', 'args'])),
  };
}

/** A result that consists only of text parts is concatenated, because other senders record it as one string. */
export function parseToolResult(raw: AttributeValue): AttributeValue {
  // A failed tool has no result, which is serialized as JSON null.
  if (raw === 'null') return null;
  const value = parseEmbeddedJson(raw);
  // LangChain wraps the result in a message.
  const message = isMap(value) ? ([value.get('kwargs'), value.get('data')].find(isMap) ?? value) : null;
  if (message?.has('tool_call_id') === true && message.has('content'))
    return parseToolResult(message.get('content') ?? null);
  // The AI SDK wraps the result with its type.
  if (isMap(value) && isAiSdkOutput(value)) return parseToolResult(value.get('value') ?? null);
  if (!isList(value) || value.length === 0) return value;
  const strings = value.map((part) => (isMap(part) && part.get('type') === 'text' ? part.get('text') : undefined));
  return strings.every((text) => typeof text === 'string') ? parseEmbeddedJson(strings.join('\n')) : value;
}

const isAiSdkOutput = (output: ValueMap): boolean =>
  output.has('value') &&
  output.size === (output.has('providerOptions') ? 3 : 2) &&
  /^(?:(?:error-)?(?:text|json)|content)$/.test(scalarToString(output.get('type')) ?? '');

const fileSourceKeys = ['uri', 'url', 'data', 'image', 'image_url', 'source', 'content', 'file', 'file_id'];

function findFileSource(value: AttributeValue): string | null {
  if (isMap(value)) return findFileSource(findFirstValue(value, fileSourceKeys));
  return typeof value === 'string' ? value : null;
}

/**
 * Parses messages that are flattened into attributes, such as `gen_ai.prompt.0.tool_calls.1.name`. Returns null if
 * there are none.
 */
export function parseIndexedMessages(
  attributes: ValueMap,
  prefix: string,
  defaultRole: 'user' | 'assistant',
): ChatMessage[] | null {
  const root: KeyTreeNode = new Map();
  for (const [key, value] of attributes) {
    if (!key.startsWith(`${prefix}.`)) continue;
    const path = key.slice(prefix.length + 1).split('.');
    // Metadata such as `gen_ai.prompt.name` shares the prefix.
    if (!/^(?:\d+|messages|role|content)$/.test(path[0] ?? '')) continue;
    let node = root;
    for (const segment of path.slice(0, -1).slice(0, maxPathSegments)) {
      const existing = node.get(segment);
      const next: KeyTreeNode = existing instanceof Map ? existing : new Map();
      if (next !== existing) node.set(segment, next);
      node = next;
    }
    node.set(path.at(-1) ?? '', value);
  }
  return root.size === 0 ? null : parseMessages(convertIndexedMaps(root), defaultRole);
}
/** Bounds the nesting depth. No attribute key of a real message has more segments. */
const maxPathSegments = 20;

type KeyTreeNode = Map<string, AttributeValue>;

/** Recursively converts maps whose keys are all numbers into lists. */
function convertIndexedMaps(value: AttributeValue): AttributeValue {
  if (!isMap(value)) return value;
  const entries = [...value].map(([key, inner]) => [key, convertIndexedMaps(inner)] as const);
  if (!entries.every(([key]) => /^\d+$/.test(key))) return new Map(entries);
  return entries.toSorted(([a], [b]) => Number(a) - Number(b)).map(([, inner]) => inner);
}
