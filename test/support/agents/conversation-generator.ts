/**
 * Generates a conversation with a synthetic support agent in the span format of an SDK. Each turn is one trace, and
 * comes with the token usage that Quorate should report for it.
 */
import type { SeededRandom } from '../seeded-random.ts';
import { type SdkFormatName, sdkFormats } from './sdk-formats.ts';
import type { SdkFormat, Json, JsonMap, AgentMessagePart, AgentRun, AgentMessage, TokenUsage } from './agent-model.ts';
import { instructions, type ScriptedTurn, scriptedTurns } from './conversation-script.ts';

export interface ExpectedUsage {
  input: number;
  output: number;
  cached: number;
  /** The number of model calls. `tools` counts tool calls. */
  calls: number;
  tools: number;
}

export interface TurnTrace {
  readonly traceId: string;
  /** The export, in OTLP JSON. */
  readonly body: Json;
  readonly expectedUsage: ExpectedUsage;
}

interface ConversationOptions {
  /** The Unix time at which the first turn starts. */
  readonly startMs: number;
  /** Text that is appended to the first question. */
  readonly document?: string;
}

const turnIntervalMs = 30_000;
const createMessage = (role: AgentMessage['role'], text: string): AgentMessage => ({
  role,
  parts: [{ kind: 'text', text }],
});
const estimateTokens = (value: object): number => Math.ceil(JSON.stringify(value).length / 4);

export class ConversationGenerator {
  readonly session: string;
  readonly #format: SdkFormat;
  readonly #random: SeededRandom;
  readonly #options: ConversationOptions;
  /** The messages sent to the model, accumulated over all turns. */
  readonly #history: AgentMessage[] = [createMessage('system', instructions)];
  /** The input of each agent's previous model call, which determines the cached prefix. */
  readonly #previousInputs = new Map<string, readonly AgentMessage[]>();
  #turnIndex = 0;

  constructor(format: SdkFormatName, random: SeededRandom, options: ConversationOptions) {
    this.#format = sdkFormats[format];
    this.#random = random;
    this.#options = options;
    this.session = `conv-${format}-${randomHex(random, 3)}`;
  }

  /** Generates all four turns. */
  generateAllTurns(): TurnTrace[] {
    return scriptedTurns.map(() => this.nextTurn());
  }

  nextTurn(): TurnTrace {
    const turn = scriptedTurns[this.#turnIndex % scriptedTurns.length] as ScriptedTurn;
    const { document = '', startMs } = this.#options;
    if (turn.summary !== undefined) this.#history.splice(1, Infinity, createMessage('user', turn.summary));
    const imageParts: AgentMessagePart[] = turn.image === undefined ? [] : [{ kind: 'image', url: turn.image }];
    const text = turn.question + (this.#turnIndex === 0 ? document : '');
    this.#history.push({ role: 'user', parts: [{ kind: 'text', text }, ...imageParts] });
    const trace = new TraceWriter(
      this.#format,
      this.#random,
      this.#previousInputs,
      startMs + this.#turnIndex * turnIntervalMs,
    );
    trace.runAgent(null, { ...turn, name: 'support' }, this.#history, { session: this.session, turn: this.#turnIndex });
    this.#turnIndex += 1;
    return trace.finish();
  }
}

class TraceWriter {
  readonly #format: SdkFormat;
  readonly #random: SeededRandom;
  readonly #previousInputs: Map<string, readonly AgentMessage[]>;
  readonly #traceId: string;
  readonly #spans: JsonMap[] = [];
  readonly #expectedUsage: ExpectedUsage = { input: 0, output: 0, cached: 0, calls: 0, tools: 0 };
  #nowMs: number;

  constructor(
    format: SdkFormat,
    random: SeededRandom,
    previousInputs: Map<string, readonly AgentMessage[]>,
    startMs: number,
  ) {
    this.#format = format;
    this.#random = random;
    this.#previousInputs = previousInputs;
    this.#nowMs = startMs;
    this.#traceId = randomHex(random, 16);
  }

  finish(): TurnTrace {
    const resource = { attributes: toAttributes({ 'service.name': 'support-agent', 'service.version': '2.0.0' }) };
    const scope = { name: this.#format.scope, version: '1.0.0' };
    const body = { resourceSpans: [{ resource, scopeSpans: [{ scope, spans: this.#spans }] }] };
    return { traceId: this.#traceId, body, expectedUsage: this.#expectedUsage };
  }

  /** Records one agent invocation and returns its final reply. Appends to `messages`. */
  runAgent(
    parentId: string | null,
    { name, thinking, firstCallError, calls = [], agent, replyText }: ScriptedTurn & { readonly name: string },
    messages: AgentMessage[],
    conversation: Pick<AgentRun, 'session' | 'turn'>,
  ): string {
    const id = randomHex(this.#random, 8);
    const spanStartMs = this.#nowMs;
    const totalUsage: TokenUsage = { input: 0, output: 0, cacheRead: 0 };
    const question = messages.at(-1) as AgentMessage;
    const run: AgentRun = {
      ...conversation,
      name,
      user: 'customer-4',
      priorMessages: [...messages],
      question,
      totalUsage,
    };
    const callTool = (toolName: string, args: JsonMap, execute: (toolSpanId: string) => ToolOutcome): void => {
      const callId = `call_${randomHex(this.#random, 6)}`;
      const thinkingParts: AgentMessagePart[] =
        thinking !== undefined && this.#expectedUsage.tools === 0 ? [{ kind: 'thinking', text: thinking }] : [];
      const call: AgentMessagePart = { kind: 'call', id: callId, name: toolName, args };
      this.#callModel(id, run, messages, { role: 'assistant', parts: [...thinkingParts, call] });
      const toolSpanId = randomHex(this.#random, 8);
      const toolStartMs = this.#nowMs;
      const { result = null, error } = execute(toolSpanId);
      this.#addSpan(
        id,
        toolSpanId,
        this.#format.tool({ id: callId, name: toolName, args, result }),
        toolStartMs,
        error,
      );
      this.#expectedUsage.tools += 1;
      messages.push({ role: 'tool', parts: [{ kind: 'result', id: callId, name: toolName, value: error ?? result }] });
    };
    if (firstCallError !== undefined) this.#recordRejectedCall(id, run, messages, firstCallError);
    for (const { name: toolName, args, durationMs, result, error } of calls)
      callTool(toolName, args, (toolSpanId) => {
        const requestStartMs = this.#nowMs + 5;
        this.#nowMs += durationMs;
        // The call to the downstream service is part of the same trace.
        const attributes = { 'http.response.status_code': error === undefined ? 200 : 402, 'peer.service': 'orders' };
        this.#addSpan(
          toolSpanId,
          randomHex(this.#random, 8),
          { name: `POST /${toolName}`, kind: 3, attributes },
          requestStartMs,
          error,
        );
        return { result, error };
      });
    if (agent !== undefined)
      callTool(agent.name, { question: agent.question }, (toolSpanId) => {
        const subagentMessages = [createMessage('system', 'You check refunds.'), createMessage('user', agent.question)];
        return { result: this.runAgent(toolSpanId, agent, subagentMessages, conversation) };
      });
    const reply = createMessage('assistant', replyText);
    this.#callModel(id, run, messages, reply);
    this.#addSpan(parentId, id, this.#format.agent({ ...run, reply: { ...reply, finishReason: 'stop' } }), spanStartMs);
    return replyText;
  }

  #callModel(parentId: string, run: AgentRun, messages: AgentMessage[], reply: AgentMessage): void {
    const previousInput = this.#previousInputs.get(run.name) ?? [];
    const firstChangedIndex = previousInput.findIndex((message, index) => message !== messages[index]);
    const cachedPrefix = firstChangedIndex < 0 ? previousInput : previousInput.slice(0, firstChangedIndex);
    const cacheRead = cachedPrefix.length === 0 ? 0 : estimateTokens(cachedPrefix);
    const usage: TokenUsage = { input: estimateTokens(messages), output: estimateTokens(reply), cacheRead };
    usage.cost = Number(((usage.input - cacheRead) * 3e-6 + cacheRead * 3e-7 + usage.output * 15e-6).toFixed(6));
    const spanStartMs = this.#nowMs;
    this.#nowMs += 700 + usage.output * 12;
    const description = this.#format.chat(messages, { ...reply, finishReason: 'stop' }, usage, run);
    this.#addSpan(parentId, randomHex(this.#random, 8), description, spanStartMs);
    for (const field of ['input', 'output', 'cacheRead'] as const) run.totalUsage[field] += usage[field];
    this.#expectedUsage.input += usage.input;
    this.#expectedUsage.output += usage.output;
    this.#expectedUsage.cached += cacheRead;
    this.#expectedUsage.calls += 1;
    this.#previousInputs.set(run.name, [...messages]);
    messages.push(reply);
  }

  #recordRejectedCall(parentId: string, run: AgentRun, messages: readonly AgentMessage[], error: string): void {
    const spanStartMs = this.#nowMs;
    this.#nowMs += 90;
    const description = this.#format.chat(messages, null, { input: 0, output: 0, cacheRead: 0 }, run);
    this.#addSpan(parentId, randomHex(this.#random, 8), description, spanStartMs, error);
    this.#expectedUsage.calls += 1;
  }

  /** Adds a span that ends at the current time. */
  #addSpan(
    parentSpanId: string | null,
    spanId: string,
    { name, kind = 1, attributes, events = [] }: ReturnType<SdkFormat['tool']>,
    spanStartMs: number,
    error?: string,
  ): void {
    const exception = { 'exception.type': 'Error', 'exception.message': error };
    const allEvents = error === undefined ? events : [...events, { name: 'exception', attributes: exception }];
    this.#spans.push({
      ...{ traceId: this.#traceId, spanId, parentSpanId: parentSpanId ?? undefined, name, kind },
      ...{
        startTimeUnixNano: toNsString(spanStartMs),
        endTimeUnixNano: toNsString(this.#nowMs),
        attributes: toAttributes(attributes),
      },
      events: allEvents.map((event) => ({
        ...{ name: event.name, timeUnixNano: toNsString(this.#nowMs) },
        attributes: toAttributes(event.attributes),
      })),
      status: error === undefined ? undefined : { code: 2, message: error },
    });
  }
}

interface ToolOutcome {
  readonly result?: Json;
  readonly error?: string | undefined;
}

const toNsString = (ms: number): string => `${Math.round(ms)}000000`;
const randomHex = (random: SeededRandom, byteCount: number): string =>
  Array.from({ length: byteCount }, () => random.below(256).toString(16).padStart(2, '0')).join('');

const toAttributes = (map: JsonMap): Json =>
  Object.entries(map).flatMap(([key, value]) => (value === undefined ? [] : [{ key, value: toAnyValue(value) }]));

function toAnyValue(value: Json): Json {
  if (value === null || value === undefined) return {};
  if (typeof value === 'string') return { stringValue: value };
  if (typeof value === 'boolean') return { boolValue: value };
  if (typeof value === 'number') return Number.isInteger(value) ? { intValue: String(value) } : { doubleValue: value };
  return Array.isArray(value)
    ? { arrayValue: { values: (value as readonly Json[]).map(toAnyValue) } }
    : { kvlistValue: { values: toAttributes(value as JsonMap) } };
}
