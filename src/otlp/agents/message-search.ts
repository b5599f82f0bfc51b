/**
 * Matches text in the messages of a GenAI call, for searches. Every model call repeats the whole history, so only the
 * messages since the last user prompt are searched. A text therefore matches only in the turn that introduced it.
 */
import type { AttributeValue } from '../read-trace.ts';
import { readAgentEvents } from './agent-events.ts';
import { type GenAiSpan, readGenAiCall, type ToolUse } from './call.ts';
import { extractLastTurn } from './conversation.ts';
import { isList, isMap } from './json-value.ts';
import type { MessagePart } from './messages.ts';

/** Message roles, as named by the GenAI conventions. System instructions have no speaker and are not searched. */
export const speakers = ['user', 'assistant', 'tool'] as const;
export type Speaker = (typeof speakers)[number];

/** Whether the call's messages contain `text`. A null `speakerFilter` matches any speaker. */
export function containsMessageText(span: GenAiSpan, text: string, speakerFilter: Speaker | null): boolean {
  const contains = (value: AttributeValue): boolean => {
    if (typeof value === 'string') return value.includes(text);
    if (isMap(value)) return [...value].some(([key, inner]) => key.includes(text) || contains(inner));
    return isList(value) ? value.some(contains) : typeof value !== 'object' && String(value).includes(text);
  };
  const matchesSpeaker = (speaker: Speaker): boolean => speakerFilter === null || speakerFilter === speaker;
  const matchesToolUse = ({ args, result }: ToolUse): boolean =>
    (matchesSpeaker('assistant') && contains(args)) || (matchesSpeaker('tool') && contains(result));
  const hasMatchingEvent = readAgentEvents(span.events).some((event) =>
    event.kind === 'tool'
      ? matchesToolUse(event.tool)
      : matchesSpeaker(event.kind === 'prompt' ? 'user' : 'assistant') && contains(event.text),
  );
  if (hasMatchingEvent) return true;
  const call = readGenAiCall(span);
  if (call === null) return false;
  if (call.tool !== null) return matchesToolUse(call.tool);
  return [...extractLastTurn(call.input).said, ...call.output].some(({ role, parts }) =>
    parts.some((part) => {
      const speaker = getSpeaker(role, part);
      return speaker !== undefined && matchesSpeaker(speaker) && contains(getPartValue(part));
    }),
  );
}

/** Some senders give tool results the role `user`. */
const getSpeaker = (role: string, { kind }: MessagePart): Speaker | undefined =>
  kind === 'result' ? 'tool' : speakers.find((speaker) => speaker === role);

function getPartValue(part: MessagePart): AttributeValue {
  switch (part.kind) {
    case 'text':
    case 'thinking':
      return part.text;
    case 'call':
      return part.args;
    case 'file':
      return part.source;
    default:
      return part.value;
  }
}
