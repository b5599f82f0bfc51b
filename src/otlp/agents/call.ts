/**
 * A span as the call of a model, a tool or an agent, whichever SDK has sent it. It runs in the server and in browsers, so it uses
 * nothing of Node.js.
 */
import type { Attributes, AttributeValue, DecodedSpan } from '../read-trace.ts';
import { entryOf, isMap, textOf, valueIn, type ValueMap } from './json-value.ts';
import { indexedMessages, type Message, messagesIn, resultIn } from './messages.ts';
import { type CallKind, type Fact, factNames, kindNames } from './names.ts';

/** What is read of a span. */
export type CalledSpan = Pick<DecodedSpan, 'name' | 'attributes'> & {
  readonly events: readonly { readonly name: string; readonly attributes: Attributes }[];
};

/** What a span says of a call, without its texts. */
export interface CallFacts {
  readonly kind: CallKind;
  readonly agent: string | null;
  readonly model: string | null;
  readonly conversation: string | null;
  readonly user: string | null;
  /** As the SDK writes it, for example `aws.bedrock`. */
  readonly provider: string | null;
  readonly responseId: string | null;
  readonly serviceTier: string | null;
  /** As reported. Other spans may report the same tokens: see model-calls.ts. */
  readonly tokens: BilledTokens;
  /** In US dollars, if the span says it. */
  readonly cost: number | null;
  /** null: no tool was called. */
  readonly toolName: string | null;
}

export interface Call extends CallFacts {
  /** Only of a tool. */
  readonly tool: ToolUse | null;
  /** What a model was sent, from the instructions on, and what it answered. Empty: the SDK sends no texts. */
  readonly input: readonly Message[];
  readonly output: readonly Message[];
}

export interface Tokens {
  /** All of the input, also what the provider had in its cache. */
  readonly read: number;
  /** Of `read`. */
  readonly cached: number;
  readonly written: number;
}

export interface BilledTokens extends Tokens {
  /** The part of `read` that the provider wrote to its cache. */
  readonly cacheWritten: number;
}

export interface ToolUse<Value = AttributeValue> {
  readonly name: string;
  /** The id of the call, as the model gave it. */
  readonly id: string | null;
  readonly args: Value;
  readonly result: Value;
}

/** null: the span has nothing to do with agents. */
export function readCall(span: CalledSpan): Call | null {
  const attributes = attributesOf(span);
  const facts = factsIn(span, attributes);
  if (facts === null) return null;
  const { kind, toolName } = facts;
  return {
    ...facts,
    tool: toolName === null ? null : toolIn(span, attributes, toolName),
    input: kind === 'model' ? inputOf(span, attributes) : kind === 'agent' ? questionIn(attributes) : [],
    output: kind === 'model' ? outputOf(span, attributes) : [],
  };
}

/** The same without texts, which can be long. */
export const readFacts = (span: CalledSpan): CallFacts | null => factsIn(span, attributesOf(span));

function factsIn({ name }: CalledSpan, attributes: ValueMap): CallFacts | null {
  const fact = (of: Fact): AttributeValue => entryOf(attributes, factNames[of]);
  const tokens = readTokens(fact);
  const kind = kindOf(attributes) ?? (fact('tool') === null ? null : 'tool');
  if (kind === null && tokens.read + tokens.written === 0) return null;
  const entity = textOf(attributes.get('traceloop.entity.name'));
  return {
    kind: kind ?? 'step',
    agent: textOf(fact('agent')) ?? (kind === 'agent' ? entity : null),
    model: textOf(fact('model')),
    conversation: textOf(fact('conversation')),
    user: textOf(fact('user')),
    provider: textOf(fact('provider')),
    responseId: textOf(fact('responseId')) ?? (kind === 'model' ? findResponseId(attributes) : null),
    serviceTier: textOf(fact('serviceTier')),
    tokens,
    cost: numberIn(fact('cost')),
    toolName: kind === 'tool' ? (textOf(fact('tool')) ?? entity ?? name) : null,
  };
}

/** Some senders put what others write as attributes into an event. */
const detailsEvent = 'gen_ai.client.inference.operation.details';

function attributesOf({ attributes, events }: CalledSpan): ValueMap {
  const details = events.filter(({ name }) => name === detailsEvent).flatMap((event) => event.attributes);
  return new Map([...details, ...attributes]);
}

function kindOf(attributes: ValueMap): CallKind | null {
  let isNamed = false;
  for (const [key, kinds] of kindNames) {
    const name = attributes.get(key);
    if (typeof name !== 'string') continue;
    if (Object.hasOwn(kinds, name)) return kinds[name] ?? null;
    isNamed ||= key !== 'span.type';
  }
  return isNamed ? 'step' : null;
}

/** OpenInference has the ID only in its copy of the response. */
function findResponseId(attributes: ValueMap): string | null {
  const output = attributes.get('output.value');
  return typeof output === 'string'
    ? (/"id": ?"((?:chatcmpl-|resp_|msg_)[\w-]{8,100})"/.exec(output)?.[1] ?? null)
    : null;
}

function readTokens(fact: (name: Fact) => AttributeValue): BilledTokens {
  const count = (name: Fact): number | null => numberIn(fact(name));
  const details = fact('inputDetails');
  const cached = count('cached') ?? readDetail(details, 'cache_read');
  const cacheWritten = count('cacheWritten') ?? readDetail(details, 'cache_creation');
  const [input, written, inCache] = [count('read') ?? 0, count('written') ?? 0, cached + cacheWritten];
  // Anthropic and Bedrock leave the cache out of the input count, and some SDKs pass that count on unchanged.
  const excludesCache = inCache > input || count('total') === input + inCache + written;
  const read = input === 0 ? (count('uncached') ?? 0) + inCache : excludesCache ? input + inCache : input;
  // Gemini bills thinking as output, but leaves it out of the output count. Some SDKs include it only in the total.
  const [reasoning, unexplained] = [count('reasoning') ?? 0, Math.max(0, (count('total') ?? 0) - read - written)];
  const isGemini = /gemini/i.test(textOf(fact('model')) ?? '');
  const thinking = reasoning > written || reasoning === unexplained ? reasoning : isGemini ? unexplained : 0;
  return { read, cached, cacheWritten, written: written + thinking };
}

/** LangChain prefixes the name with the service tier, as in `priority_cache_read`. */
function readDetail(details: AttributeValue, name: string): number {
  if (isMap(details)) return numberIn(details.get(name)) ?? 0;
  return typeof details === 'string' ? Number(new RegExp(`${name}['"]: ?(\\d{1,15})`).exec(details)?.[1] ?? 0) : 0;
}

function numberIn(value: AttributeValue | undefined): number | null {
  const number = typeof value === 'string' && value !== '' ? Number(value) : value;
  const count = typeof number === 'bigint' ? Number(number) : number;
  return typeof count === 'number' && Number.isFinite(count) && count >= 0 ? count : null;
}

/** The attributes of the first event with this name that has one of them. */
function inEvent({ events }: CalledSpan, name: string, keys: readonly string[]): AttributeValue {
  for (const event of events) {
    const value = event.name === name ? entryOf(new Map(event.attributes), keys) : null;
    if (value !== null) return value;
  }
  return null;
}

function toolIn(span: CalledSpan, attributes: ValueMap, name: string): ToolUse {
  const prompt = valueIn(attributes.get('gen_ai.prompt') ?? null);
  const completion = valueIn(attributes.get('gen_ai.completion') ?? null);
  const args =
    entryOf(attributes, [...factNames.args, 'input.value', 'traceloop.entity.input']) ??
    (isMap(prompt) ? (prompt.get('input') ?? prompt) : prompt) ??
    inEvent(span, 'gen_ai.tool.message', ['content']);
  const result =
    entryOf(attributes, [...factNames.result, 'output.value', 'traceloop.entity.output']) ??
    (isMap(completion) && completion.has('output') ? (completion.get('output') ?? null) : completion) ??
    inEvent(span, 'gen_ai.choice', ['message']) ??
    inEvent(span, 'tool.output', ['output']);
  return {
    name,
    id: textOf(entryOf(attributes, factNames.callId)),
    args: withoutEnvelope(valueIn(args)),
    result: resultIn(result),
  };
}

/** Traceloop writes the arguments as those of a function in Python. */
function withoutEnvelope(args: AttributeValue): AttributeValue {
  if (!isMap(args) || args.size !== 2) return args;
  const [unnamed, named] = [args.get('args'), args.get('kwargs')];
  return Array.isArray(unnamed) && unnamed.length === 0 && isMap(named) ? named : args;
}

/** An agent that reports no messages can still say what it was asked. */
const questionIn = (attributes: ValueMap): Message[] => messagesIn(attributes.get('user_prompt') ?? null, 'user') ?? [];

function inputOf({ events }: CalledSpan, attributes: ValueMap): Message[] {
  const told = messagesIn(attributes.get('gen_ai.system_instructions') ?? null, 'user') ?? [];
  const input =
    messagesIn(entryOf(attributes, ['gen_ai.input.messages', 'ai.prompt.messages']), 'user') ??
    indexedMessages(attributes, 'gen_ai.prompt', 'user') ??
    indexedMessages(attributes, 'llm.input_messages', 'user') ??
    messagesIn(attributes.get('gen_ai.prompt') ?? null, 'user') ??
    events.flatMap(({ name, attributes: its }) => {
      const role = /^gen_ai\.(system|user|assistant|tool)\.message$/.exec(name)?.[1];
      return role === undefined ? [] : (messagesIn(new Map([['role', role], ...its]), 'user') ?? []);
    });
  return [...told.map(({ parts }) => ({ role: 'system', parts })), ...input];
}

function outputOf({ events }: CalledSpan, attributes: ValueMap): Message[] {
  return (
    messagesIn(attributes.get('gen_ai.output.messages') ?? null, 'assistant') ??
    indexedMessages(attributes, 'gen_ai.completion', 'assistant') ??
    indexedMessages(attributes, 'llm.output_messages', 'assistant') ??
    messagesIn(attributes.get('gen_ai.completion') ?? null, 'assistant') ??
    aiSdkAnswer(attributes) ??
    events
      .filter(({ name }) => name === 'gen_ai.choice')
      .flatMap((event) => messagesIn(new Map(event.attributes).get('message') ?? null, 'assistant') ?? [])
  );
}

/** The AI SDK up to version 6 has an attribute for each part of the answer. */
function aiSdkAnswer(attributes: ValueMap): Message[] | null {
  const thought = attributes.get('ai.response.reasoning') ?? '';
  const text = entryOf(attributes, ['ai.response.text', 'ai.response.object']);
  const calls = attributes.get('ai.response.toolCalls') ?? null;
  if (text === null && calls === null) return null;
  const content = [
    ...(thought === '' ? [] : [new Map<string, AttributeValue>([['type', 'reasoning']]).set('text', thought)]),
    ...(text === null ? [] : [new Map([['text', text]])]),
  ];
  return messagesIn(new Map<string, AttributeValue>([['content', content]]).set('tool_calls', calls), 'assistant');
}
