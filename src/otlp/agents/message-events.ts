/**
 * Reads the messages of a model call when each is a separate event, such as `gen_ai.user.message` or `gen_ai.choice`. A
 * span event has the fields of its message as attributes. A log record has them in its body.
 */
import { bodyKey } from '../logs/stored-record.ts';
import type { Attributes, AttributeValue } from '../read-trace.ts';
import { isMap, parseEmbeddedJson, scalarToString, type ValueMap } from './json-value.ts';
import { type ChatMessage, toMessageKey, parseMessages } from './messages.ts';

/** A span event, or a log record that has been joined to its span. */
export interface GenAiEvent {
  readonly name: string;
  readonly attributes: Attributes;
  readonly timeUnixNano?: bigint;
}

interface EventMessage {
  readonly message: ChatMessage;
  readonly isLogRecord: boolean;
  readonly timeNs: bigint | undefined;
  /** The position among the model's alternative responses. Zero if the event has no `index`. */
  readonly index: number;
}

/** Python's OpenAI instrumentation derives the name from the role, so it also sends `developer` and `function`. */
const inputEventPattern = /^gen_ai\.(system|user|assistant|tool|developer|function)\.message$/;
const choiceEventName = 'gen_ai.choice';

export const isMessageEvent = ({ name }: GenAiEvent): boolean =>
  name === choiceEventName || inputEventPattern.test(name);

export function readInputEvents(events: readonly GenAiEvent[]): ChatMessage[] {
  const messages = events.flatMap((event) => {
    const role = inputEventPattern.exec(event.name)?.[1];
    if (role === undefined) return [];
    const fields = readEventFields(event, 'content');
    return toEventMessages(event, fields, parseMessages(new Map([['role', role], ...fields]), 'user'));
  });
  const distinctMessages = removeDuplicates(messages);
  return messages.some(({ isLogRecord }) => isLogRecord)
    ? placeResultsAfterCalls(breakTimestampTies(distinctMessages))
    : distinctMessages.map(({ message }) => message);
}

export function readChoiceEvents(events: readonly GenAiEvent[]): ChatMessage[] {
  const messages = events.flatMap((event) => {
    if (event.name !== choiceEventName) return [];
    const fields = readEventFields(event, 'message');
    const message = fields.get('message') ?? null;
    // The conventions omit the role if it is `assistant`.
    const messageWithRole = isMap(message) ? new Map([['role', 'assistant'], ...message]) : message;
    return toEventMessages(event, fields, parseMessages(messageWithRole, 'assistant'));
  });
  return removeDuplicates(messages)
    .toSorted((a, b) => a.index - b.index)
    .map(({ message }) => message);
}

/** Returns the attributes and the entries of the body. A body that is not a map becomes the field `contentKey`. */
function readEventFields({ attributes }: GenAiEvent, contentKey: string): ValueMap {
  const fields = new Map<string, AttributeValue>(attributes);
  const body = parseEmbeddedJson(fields.get(bodyKey) ?? null);
  if (isMap(body)) return new Map([...fields, ...body]);
  return body === null || fields.has(contentKey) ? fields : fields.set(contentKey, body);
}

/** Omits empty messages, which instrumentations send if they are not configured to capture content. */
function toEventMessages(event: GenAiEvent, fields: ValueMap, messages: readonly ChatMessage[] | null): EventMessage[] {
  const choiceIndex = Number(scalarToString(fields.get('index'))) || 0;
  return (messages ?? [])
    .filter(({ parts }) => parts.length > 0)
    .map((message) => ({ message, isLogRecord: fields.has(bodyKey), timeNs: event.timeUnixNano, index: choiceIndex }));
}

/**
 * Drops the span events that repeat a log record. Each record replaces at most one event, so a message that the user
 * repeats is not hidden.
 */
function removeDuplicates(messages: readonly EventMessage[]): readonly EventMessage[] {
  const records = messages.filter(({ isLogRecord }) => isLogRecord);
  if (records.length === 0 || records.length === messages.length) return messages;
  const unmatchedRecords = Map.groupBy(records, ({ message }) => toMessageKey(message));
  return messages.filter(
    ({ message, isLogRecord }) => isLogRecord || unmatchedRecords.get(toMessageKey(message))?.pop() === undefined,
  );
}

/**
 * The order of records with equal timestamps is not guaranteed. Among those that share the first message's timestamp,
 * moves the system messages to the front, followed by the first user message. The rest stay in place, because they are
 * usually already in the order in which they were emitted.
 */
function breakTimestampTies(messages: readonly EventMessage[]): ChatMessage[] {
  const earliestMessages = messages.filter(({ timeNs }) => timeNs === messages[0]?.timeNs);
  const leadingMessages = [
    ...earliestMessages.filter(({ message }) => message.role === 'system'),
    ...earliestMessages.filter(({ message }) => message.role === 'user').slice(0, 1),
  ];
  return Array.from(new Set([...leadingMessages, ...messages]), ({ message }) => message);
}

/** Moves each tool result directly after the message that requested it. */
function placeResultsAfterCalls(messages: readonly ChatMessage[]): ChatMessage[] {
  const positionsByCallId = new Map<string | null, number[]>();
  for (const [position, { parts }] of messages.entries())
    for (const part of parts) {
      if (part.kind !== 'call' || part.id === null) continue;
      const positions = positionsByCallId.get(part.id) ?? [];
      positions.push(position);
      positionsByCallId.set(part.id, positions);
    }
  const getSortKey = ({ parts: [part] }: ChatMessage, position: number): number => {
    const callPositions = part?.kind === 'result' ? positionsByCallId.get(part.id) : undefined;
    // Some providers reuse IDs, and then the call is ambiguous.
    return callPositions?.length === 1 ? (callPositions[0] as number) + 0.5 : position;
  };
  return messages
    .map((message, position) => ({ message, sortKey: getSortKey(message, position) }))
    .toSorted((a, b) => a.sortKey - b.sortKey)
    .map(({ message }) => message);
}
