/**
 * Reads the prompts, responses and tool calls that Codex and Claude Code report as log records. Each record is attached
 * to whichever span was active, so one span can carry the records of many calls.
 */
import { nsPerMs } from '../../common/units.ts';
import { bodyKey } from '../logs/stored-record.ts';
import type { ToolUse } from './call.ts';
import { genAiKeys } from './genai-keys.ts';
import { findFirstValue, parseEmbeddedJson, scalarToString, type ValueMap } from './json-value.ts';
import type { GenAiEvent } from './message-events.ts';
import { parseToolResult } from './messages.ts';

export type AgentAction =
  | { readonly kind: 'prompt'; readonly text: string }
  | {
      readonly kind: 'response';
      readonly text: string;
      readonly model: string | null;
      readonly requestId: string | null;
    }
  | { readonly kind: 'tool'; readonly tool: ToolUse; readonly error: string | null };

export type AgentEvent = AgentAction & {
  readonly conversation: string | null;
  /** The time of the record, which is written when the action ends. */
  readonly endNs: bigint | undefined;
  readonly durationNs: bigint;
};

const actionKinds: ReadonlyMap<unknown, AgentAction['kind']> = new Map([
  ['codex.user_prompt', 'prompt'],
  ['codex.agent_response', 'response'],
  ['codex.tool_result', 'tool'],
  ['claude_code.user_prompt', 'prompt'],
  ['claude_code.assistant_response', 'response'],
  ['claude_code.tool_result', 'tool'],
]);

/** The agents send these in place of content unless they are configured to log it. */
const withheldTexts: ReadonlySet<string> = new Set(['', '[REDACTED]', '<REDACTED>']);

export function readAgentEvents(events: readonly GenAiEvent[]): AgentEvent[] {
  return events.flatMap((event) => {
    const kind = detectActionKind(event);
    if (kind === undefined) return [];
    const fields = new Map(event.attributes);
    const action = kind === 'tool' ? readToolAction(fields) : readMessageAction(kind, fields);
    if (action === null) return [];
    const durationMs = Math.round(Number(readText(fields, 'duration_ms')));
    return {
      ...action,
      conversation: readText(fields, ...genAiKeys.conversation),
      endNs: event.timeUnixNano,
      durationNs: Number.isSafeInteger(durationMs) && durationMs > 0 ? BigInt(durationMs) * nsPerMs : 0n,
    };
  });
}

/**
 * Codex names its records after a source location, and puts the real name in `event.name`. Claude Code omits its prefix
 * everywhere but in the body, which `--redact-prompts` removes.
 */
function detectActionKind({ name, attributes }: GenAiEvent): AgentAction['kind'] | undefined {
  if (name === 'tool_result' && attributes.some(([key]) => key === 'tool_use_id')) return 'tool';
  const [, fullName = name] =
    attributes.find(([key, value]) => (key === 'event.name' || key === bodyKey) && actionKinds.has(value)) ?? [];
  return actionKinds.get(fullName);
}

const readText = (fields: ValueMap, ...keys: readonly string[]): string | null =>
  scalarToString(findFirstValue(fields, keys));

function readMessageAction(kind: 'prompt' | 'response', fields: ValueMap): AgentAction | null {
  const text = readText(fields, kind) ?? '';
  if (withheldTexts.has(text)) return null;
  if (kind === 'prompt') return { kind, text };
  return { kind, text, model: readText(fields, 'model'), requestId: readText(fields, 'request_id') };
}

function readToolAction(fields: ValueMap): AgentAction | null {
  const [name, id] = [readText(fields, 'tool_name'), readText(fields, 'call_id', 'tool_use_id')];
  const args = parseEmbeddedJson(findFirstValue(fields, ['arguments', 'tool_input', 'tool_parameters']));
  const result = parseToolResult(findFirstValue(fields, ['output']));
  // Codex repeats each record as a span event without content. Without an ID, the two could not be merged.
  if (name === null || (id === null && fields.has('output_length'))) return null;
  const error = readText(fields, 'success') === 'false' ? (readText(fields, 'error', 'error_type') ?? '') : null;
  return { kind: 'tool', tool: { name, id, args, result }, error };
}
