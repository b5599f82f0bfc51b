/**
 * What agents said and did, step by step, from the traces of a conversation. Each call of a model repeats the whole history, so a
 * step has only what is new. It also says where a history was rewritten, because the cache of the provider ends there.
 */
import { statusCode } from '../constants.ts';
import type { AttributeValue, DecodedSpan } from '../read-trace.ts';
import { walkTree } from '../span-tree.ts';
import { type Call, type CalledSpan, readCall, type Tokens, type ToolUse } from './call.ts';
import { type Evaluation, evaluationsIn } from './evaluations.ts';
import type { Message, Part } from './messages.ts';
import { findModelCalls, type ReportingSpan, sumTokens } from './model-calls.ts';

export type TracedSpan = CalledSpan &
  Pick<
    DecodedSpan,
    'spanId' | 'parentSpanId' | 'startTimeUnixNano' | 'endTimeUnixNano' | 'droppedAttributesCount' | 'status'
  >;

/** A call of a model or of a tool. Steps of frameworks are left out. */
export interface Step {
  readonly spanId: string;
  /** From the outermost one to the one that acts. Empty: the SDK names none. */
  readonly agents: readonly string[];
  readonly model: string | null;
  /** Only what is new since the call before, and the answer. Results stand at their tools, if these have steps. */
  readonly said: readonly Message[];
  /** Messages of earlier turns that are left out. */
  readonly earlier: number;
  /** The history of the call before was not sent again as it was: of so many messages, only the first ones were kept. */
  readonly rewritten: { readonly kept: number; readonly of: number } | null;
  /** null: a model was called. */
  readonly tool: ToolUse | null;
  /** Of this step alone. */
  readonly tokens: Tokens;
  /** The span in which a failure below this tool began. */
  readonly failedBelow: string | null;
  /** Of the answer. Those on the span of an agent are about its last one. */
  readonly evaluations: readonly Evaluation[];
}

export interface TraceSteps {
  readonly steps: readonly Step[];
  /** Of the whole trace. What agents report again counts once. */
  readonly tokens: Tokens;
  /** The first one that a span names; null: none does. */
  readonly conversation: string | null;
  /** SDKs have dropped attributes, so messages may be missing. */
  readonly isPartial: boolean;
}

type Draft = { -readonly [Key in keyof Step]: Step[Key] };

/** A span of the tree, in its order. */
interface Counted extends ReportingSpan {
  readonly step: Draft | null;
  /** The step that shows the tokens of this span. */
  readonly owner: Draft | null;
  readonly evaluations: readonly Evaluation[];
}

/** What stands above a span. */
interface Context {
  readonly agents: readonly string[];
  readonly conversation: string;
  /** The nearest call of a model or tool; null: an agent or nothing is nearer. */
  readonly inside: Draft | null;
  /** The nearest tool. */
  readonly tool: { readonly step: Draft; failedDepth: number } | null;
}

const outermost: Context = { agents: [], conversation: '', inside: null, tool: null };
/** Of agents that call each other without end, only the first ones and the one that acts are named. */
const agentsMax = 16;
/** Histories of one agent that go on side by side, for example one for titles. */
const threadsMax = 4;

/** The messages of a call and its answer. A history can have many MB, and many agents have one. So only hashes are kept. */
interface Thread {
  readonly keys: readonly number[];
  /** How many of them the model was sent. */
  readonly sent: number;
}

/** Reads one trace after the other, the oldest first. */
export class Conversation {
  /** By conversation, agent, and the tool that it runs in: a sub-agent begins anew with each call. */
  readonly #threads = new Map<string, Thread[]>();

  /** A job that can pause after each span. */
  *reading(spans: readonly TracedSpan[]): Generator<void, TraceSteps, void> {
    const contexts: Context[] = [];
    const counted: Counted[] = [];
    const calls = new ToolCalls();
    const steps: Draft[] = [];
    let isPartial = false;
    let conversation: string | null = null;
    for (const { span, depth } of walkTree(spans, ({ startTimeUnixNano }) => startTimeUnixNano)) {
      const above = depth === 0 ? outermost : (contexts[depth - 1] ?? outermost);
      const call = readCall(span);
      const step = call === null ? null : this.#stepOf(span, call, above, calls);
      contexts[depth] = call === null ? above : contextIn(above, span, call, step);
      if (step !== null) steps.push(step);
      const evaluations = call === null ? [] : evaluationsIn(span);
      const { name, startTimeUnixNano: startNs, endTimeUnixNano: endNs } = span;
      // Without the messages, which can be large.
      const facts = call && { ...call, tool: null, input: [], output: [] };
      const enclosing = above.inside?.tool === null ? above.inside : null;
      counted.push({ name, startNs, endNs, depth, facts, step, owner: step ?? enclosing, evaluations });
      conversation ??= call?.conversation ?? null;
      isPartial ||= call !== null && span.droppedAttributesCount > 0;
      if (
        step === null &&
        above.tool !== null &&
        span.status.code === statusCode.error &&
        depth > above.tool.failedDepth
      ) {
        above.tool.failedDepth = depth;
        above.tool.step.failedBelow = span.spanId;
      }
      yield;
    }
    judge(counted);
    const modelCalls = findModelCalls(counted);
    for (const [step, its] of Map.groupBy(modelCalls, ({ spans: [span] }) => span.owner))
      if (step !== null) step.tokens = sumTokens(its);
    return { steps, tokens: sumTokens(modelCalls), conversation, isPartial };
  }

  #stepOf(span: TracedSpan, call: Call, above: Context, calls: ToolCalls): Draft | null {
    const { inside } = above;
    const step: Draft = {
      spanId: span.spanId,
      agents: agentsOf(above, span, call),
      model: call.model,
      tokens: sumTokens([]),
      said: [],
      earlier: 0,
      rewritten: null,
      tool: null,
      failedBelow: null,
      evaluations: [],
    };
    if (call.tool !== null) {
      // The client and the server of a tool can both report its call.
      if (inside?.tool?.name === call.tool.name) {
        inside.tool = withMore(inside.tool, call.tool);
        return null;
      }
      step.tool = call.tool;
      calls.run(step);
      return step;
    }
    // An agent's question counts if no call of a model has it.
    if (call.kind === 'agent') return call.input.length === 0 ? null : { ...step, said: call.input };
    // Two libraries can report the same call.
    if (call.kind !== 'model' || (inside !== null && inside.tool === null)) return null;
    const conversation = call.conversation ?? above.conversation;
    const told = this.#newIn(call, [conversation, ...step.agents, above.tool?.step.spanId].join('\n'));
    calls.ask(call.output);
    return { ...step, ...told, said: [...calls.withoutResults(told.said), ...call.output] };
  }

  /** What the call before was not sent. */
  #newIn({ input, output }: Call, of: string): Pick<Step, 'said' | 'earlier' | 'rewritten'> {
    if (input.length === 0) return { said: [], earlier: 0, rewritten: null };
    const keys = input.map(keyOf);
    const threads = this.#threads.get(of) ?? [];
    const thread = threads.toSorted((a, b) => commonOf(b.keys, keys) - commonOf(a.keys, keys))[0];
    const common = thread === undefined ? 0 : commonOf(thread.keys, keys);
    // Instructions can change with each call, for example if they have the time.
    const isSame = common > 0 || (thread !== undefined && commonOf(thread.keys.slice(1), keys.slice(1)) > 0);
    const now = { keys: [...keys, ...output.map(keyOf)], sent: keys.length };
    this.#threads.set(of, [now, ...threads.filter((one) => one !== thread || !isSame)].slice(0, threadsMax));
    if (thread === undefined || !isSame) return lastTurn(input);
    const said = input.slice(common);
    if (common >= thread.sent) return { said, earlier: 0, rewritten: null };
    const known = new Set(thread.keys);
    return {
      said: said.filter((_, at) => at === said.length - 1 || !known.has(keys[common + at] as number)),
      earlier: 0,
      rewritten: { kept: common, of: thread.keys.length },
    };
  }
}

function agentsOf({ agents }: Context, { name }: TracedSpan, { kind, agent }: Call): readonly string[] {
  if (kind === 'agent') return [...agents.slice(0, agentsMax - 1), agent ?? name];
  return agents.length === 0 && agent !== null ? [agent] : agents;
}

function contextIn(above: Context, span: TracedSpan, call: Call, step: Draft | null): Context {
  const context = { ...above, conversation: call.conversation ?? above.conversation };
  if (call.kind === 'agent') return { ...context, agents: agentsOf(above, span, call), inside: null };
  if (step === null) return context;
  return { ...context, inside: step, tool: step.tool === null ? above.tool : { step, failedDepth: -1 } };
}

const withMore = (known: ToolUse, other: ToolUse): ToolUse => ({
  name: known.name,
  id: known.id ?? other.id,
  args: known.args ?? other.args,
  result: known.result ?? other.result,
});

/** The messages from the last question on. Those before it belong to earlier turns, but for the instructions. */
export function lastTurn(input: readonly Message[]): Pick<Step, 'said' | 'earlier' | 'rewritten'> {
  const asked = input.findLastIndex(({ role, parts }) => role === 'user' && parts.some(({ kind }) => kind === 'text'));
  const before = input.slice(0, Math.max(0, asked));
  const told = before.filter(({ role }) => role === 'system');
  return { said: [...told, ...input.slice(before.length)], earlier: before.length - told.length, rewritten: null };
}

/** Which step ran what a model asked for. Some senders give a tool no id, so its name and the order decide. */
class ToolCalls {
  /** By name: the ids of calls that no tool has run so far. */
  readonly #asked = new Map<string, Set<string>>();
  readonly #ran = new Map<string, Draft>();

  ask(answer: readonly Message[]): void {
    for (const part of answer.flatMap(({ parts }) => parts)) {
      if (part.kind !== 'call' || part.id === null) continue;
      const ids = this.#asked.get(part.name) ?? new Set();
      this.#asked.set(part.name, ids.add(part.id));
    }
  }

  run(step: Draft): void {
    const tool = step.tool as ToolUse;
    const asked = this.#asked.get(tool.name);
    const id = tool.id ?? asked?.values().next().value ?? null;
    if (id === null) return;
    asked?.delete(id);
    step.tool = { ...tool, id };
    this.#ran.set(id, step);
  }

  /** Gives each result to the step of its tool. */
  withoutResults(messages: readonly Message[]): Message[] {
    return messages.flatMap((message) => {
      const parts = message.parts.filter((part) => !this.#takes(part));
      return parts.length === 0 && message.parts.length > 0 ? [] : [{ ...message, parts }];
    });
  }

  #takes(part: Part): boolean {
    const step = part.kind === 'result' && part.id !== null ? this.#ran.get(part.id) : undefined;
    if (part.kind !== 'result' || !step?.tool) return false;
    step.tool = { ...step.tool, result: step.tool.result ?? part.value };
    return true;
  }
}

/** Gives each evaluation to the answer that it is about: the last one in its span. */
function judge(counted: readonly Counted[]): void {
  for (const [at, { depth, evaluations }] of counted.entries()) {
    if (evaluations.length === 0) continue;
    let answer: Draft | null = null;
    for (let inside = at; inside === at || (counted[inside]?.depth ?? 0) > depth; inside += 1) {
      const step = counted[inside]?.step ?? null;
      if (step?.tool === null) answer = step;
    }
    if (answer !== null) answer.evaluations = [...answer.evaluations, ...evaluations];
  }
}

/** How many messages two histories have in common at their beginning. */
function commonOf(before: readonly number[], now: readonly number[]): number {
  const at = before.findIndex((key, index) => key !== now[index]);
  return at === -1 ? before.length : at;
}

/** Senders leave out the thoughts of earlier answers, and some the ids of calls. So these do not count. */
const keyOf = ({ role, parts }: Message): number =>
  hashOf(JSON.stringify([role, parts.filter(({ kind }) => kind !== 'thinking').map(comparable)], plainly));

/** 52 bits: two halves, each mixed as in FNV-1a. */
function hashOf(text: string): number {
  let [low, high] = [0x811c_9dc5, 0x9e37_79b9];
  for (let at = 0; at < text.length; at += 1) {
    const unit = text.charCodeAt(at);
    low = Math.imul(low ^ unit, 0x0100_0193);
    high = Math.imul(high ^ unit, 0x85eb_ca6b);
  }
  return (high >>> 12) * 2 ** 32 + (low >>> 0);
}

function comparable(part: Part): readonly AttributeValue[] {
  if (part.kind === 'call') return [part.name, part.args];
  if (part.kind === 'result') return ['', part.value];
  return part.kind === 'file' ? [part.source] : part.kind === 'other' ? [part.value] : [part.text];
}

const comparedBytes = 64;

function plainly(_: string, value: unknown): unknown {
  if (typeof value === 'bigint') return String(value);
  if (value instanceof Uint8Array) return [value.length, ...value.subarray(0, comparedBytes)];
  return value instanceof Map
    ? [...(value as ReadonlyMap<string, AttributeValue>)].toSorted(([a], [b]) => (a < b ? -1 : 1))
    : value;
}
