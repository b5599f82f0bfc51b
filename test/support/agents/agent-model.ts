/** An SDK-independent model of a synthetic agent's messages, tool calls and token usage. */

export type Json = string | number | boolean | null | undefined | readonly Json[] | { readonly [key: string]: Json };
export type JsonMap = Readonly<Record<string, Json>>;

export type AgentMessagePart =
  | { readonly kind: 'text' | 'thinking'; readonly text: string }
  | { readonly kind: 'image'; readonly url: string }
  | { readonly kind: 'call'; readonly id: string; readonly name: string; readonly args: JsonMap }
  | { readonly kind: 'result'; readonly id: string; readonly name: string; readonly value: Json };

export interface AgentMessage {
  readonly role: 'system' | 'user' | 'assistant' | 'tool';
  readonly parts: readonly AgentMessagePart[];
  readonly finishReason?: string;
}

export interface TokenUsage {
  input: number;
  output: number;
  /** The part of `input` that was read from the provider's cache. */
  cacheRead: number;
  /** The part of `output` that was spent on reasoning. */
  reasoning?: number;
  cost?: number;
}

/** One invocation of an agent. */
export interface AgentRun {
  readonly name: string;
  readonly session: string;
  readonly user: string;
  readonly turn: number;
  readonly priorMessages: readonly AgentMessage[];
  readonly question: AgentMessage;
  readonly totalUsage: TokenUsage;
}

export interface ToolCall {
  readonly id: string;
  readonly name: string;
  readonly args: JsonMap;
  readonly result: Json;
}

/** The name, kind, attributes and events that an SDK gives a span. */
export interface SpanDescription {
  readonly name: string;
  readonly kind?: number;
  readonly attributes: JsonMap;
  readonly events?: readonly { readonly name: string; readonly attributes: JsonMap }[];
}

/** How an SDK describes agent, chat and tool spans. */
export interface SdkFormat {
  readonly scope: string;
  readonly agent: (run: AgentRun & { readonly reply: AgentMessage }) => SpanDescription;
  /** `reply` is null if the model rejected the call. */
  readonly chat: (
    history: readonly AgentMessage[],
    reply: AgentMessage | null,
    usage: TokenUsage,
    run: AgentRun,
  ) => SpanDescription;
  readonly tool: (call: ToolCall) => SpanDescription;
}

export const getMessageText = ({ parts }: AgentMessage): string =>
  parts.flatMap((part) => (part.kind === 'text' ? [part.text] : [])).join('\n');
export const getToolCalls = ({ parts }: AgentMessage): Extract<AgentMessagePart, { kind: 'call' }>[] =>
  parts.filter((part) => part.kind === 'call');
/** Returns the message's tool result as a string, or null if the message is not a tool result. */
export function getToolResult({ parts: [first] }: AgentMessage): { readonly id: string; readonly text: string } | null {
  if (first?.kind !== 'result') return null;
  return { id: first.id, text: typeof first.value === 'string' ? first.value : toJson(first.value) };
}

export const toJson = (value: Json): string => JSON.stringify(value ?? null);
