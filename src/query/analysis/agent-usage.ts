/**
 * What AI agents used: calls, failures, time, tokens and money, by model, tool, agent, user or conversation. Model calls are counted
 * trace by trace, because only a whole trace shows which spans report the same tokens. The newest traces come first.
 */
import { limits } from '../../common/limits.ts';
import { nsPerMs } from '../../common/units.ts';
import { overlaps, type ReportingSpan } from '../../otlp/agents/model-calls.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { SeenSpans } from '../aggregate/repeated-spans.ts';
import { SpansOfTraces } from '../aggregate/spans-over-time.ts';
import { compileSpanCondition, type SpanMatcher } from '../filter/span-matcher.ts';
import { buildCallCondition, usageReportCondition } from '../language/agent-keywords.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../language/query-rewrites.ts';
import { isTraceScoped } from '../language/implicit-groups.ts';
import { everySpan, type SpanCondition, type TraceCondition } from '../language/query.ts';
import type { SpanVisitor } from '../scan/block-scan.ts';
import { scanSpans } from '../scan/span-scan.ts';
import { findStepIndex, type TimeSteps } from '../scan/time-steps.ts';
import type { SpanSlice } from '../scan/trace-spans.ts';
import { search, type SearchOptions } from '../search/search.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { readShort } from '../traceql/stored-span.ts';
import { type CostOf, findTraceCalls, readCallSpans, toCallSpan, toUsage, type TraceCall } from './trace-calls.ts';
import { type SummedUsage, UsageSums } from './usage-sums.ts';

/** By what calls are counted together. */
export const usageKeys = ['model', 'tool', 'agent', 'user', 'conversation', 'trace'] as const;
export type UsageKey = (typeof usageKeys)[number];

export interface AgentUsage extends SummedUsage {
  /** All calls that began later are counted: ns since the Unix epoch. null: all are. */
  readonly searchedToNs: bigint | null;
  /** With `defersTotals`: the traces whose totals were left out. */
  readonly deferredTraces?: readonly string[];
}

/** Which calls count. */
export interface WantedCalls {
  readonly condition: SpanCondition;
  /** Only in traces that meet this; null: in all. */
  readonly traces: TraceCondition | null;
}

export const allCalls: WantedCalls = { condition: everySpan, traces: null };

/**
 * What a query means for calls. Many SDKs name the agent or the conversation only on one span of a trace, so these words choose whole
 * traces. null: it has other conditions about traces.
 */
export function wantedCalls(query: TraceCondition): WantedCalls | null {
  if (hasOnlySpanConditions(query)) {
    const condition = getPrimarySpanCondition(query);
    return isTraceScoped(condition) ? { condition: everySpan, traces: query } : { condition, traces: null };
  }
  const parts = query.kind === 'and' ? query.of : [query];
  const [first, ...others] = parts.filter(
    (one) => !((one.kind === 'some' || one.kind === 'none') && isTraceScoped(one.spans)),
  );
  if (others.length > 0 || (first !== undefined && first.kind !== 'some')) return null;
  return { condition: first?.spans ?? everySpan, traces: query };
}

export interface AskedUsage {
  readonly calls: WantedCalls;
  readonly steps: TimeSteps;
  readonly by: UsageKey;
  readonly costOf: CostOf;
  /** For one of several cells. Another cell may have the calls that an agent's total includes, so the gateway counts totals itself. */
  readonly defersTotals?: boolean;
}

const deferredTracesMax = 10_000;

export async function agentUsage(asked: AskedUsage, options: SearchOptions): Promise<AgentUsage> {
  if (asked.by === 'tool') return countToolCalls(asked, options);
  const { calls, steps, defersTotals = false } = asked;
  const sums = new UsageSums(steps.count);
  const deferred = new Set<string>();
  const counter = new ModelCallCounter(asked, sums, (call, traceId) => {
    if (!defersTotals || !call.isTotal) return true;
    if (deferred.size < deferredTracesMax) deferred.add(traceId);
    else sums.markIncomplete();
    return false;
  });
  const traces = calls.traces ?? { kind: 'some', spans: { kind: 'and', of: [calls.condition, usageReportCondition] } };
  const searchedToNs = await visitTraces(traces, steps.time, {
    ...options,
    visit: (traceId, spans) => counter.add(traceId, spans),
  });
  return { ...sums.answer(), searchedToNs, ...(defersTotals && { deferredTraces: [...deferred] }) };
}

/** Adds the model calls of traces to `sums`: those that `accepts` returns true for, if one of their spans meets the condition. */
export class ModelCallCounter {
  readonly #asked: AskedUsage;
  readonly #sums: UsageSums;
  readonly #accepts: (call: TraceCall<SpanSlice>, traceId: string) => boolean;
  readonly #matcher: SpanMatcher;
  readonly #fields = new SpanFields();
  /** Two instrumentations without a common parent span put the same call into two traces. */
  readonly #responses = new Map<string, Pick<ReportingSpan, 'name' | 'startNs' | 'endNs'>>();

  constructor(asked: AskedUsage, sums: UsageSums, accepts: (call: TraceCall<SpanSlice>, traceId: string) => boolean) {
    this.#asked = asked;
    this.#sums = sums;
    this.#accepts = accepts;
    this.#matcher = compileSpanCondition(asked.calls.condition);
  }

  /** A job that can pause. */
  *add(traceId: string, spans: readonly SpanSlice[]): Generator<void, void, void> {
    const { steps, by, costOf } = this.#asked;
    for (const call of findTraceCalls(yield* readCallSpans(spans))) {
      const [{ startNs }] = call.spans;
      if (startNs < steps.time.fromNs || startNs > steps.time.toNs) continue;
      if (
        !call.spans.some(({ source }) => this.#matches(source)) ||
        !this.#accepts(call, traceId) ||
        this.#isRepeated(call)
      )
        continue;
      const value = by === 'trace' ? traceId : by === 'tool' ? null : call[by];
      this.#sums.addCall(toUsage(call, value, costOf), findStepIndex(steps, Number(startNs / nsPerMs)));
      yield;
    }
  }

  #matches({ scope, bytes, start, end }: SpanSlice): boolean {
    this.#fields.read(bytes, start, end);
    return this.#matcher.forScope(scope).matches(bytes, this.#fields);
  }

  #isRepeated({ responseId, spans: [{ name, startNs, endNs }] }: TraceCall<SpanSlice>): boolean {
    if (responseId === null) return false;
    const known = this.#responses.get(responseId);
    if (known !== undefined && known.name !== name && overlaps(known, { startNs, endNs })) return true;
    if (this.#responses.size < limits.countedSpansToldApart) this.#responses.set(responseId, { name, startNs, endNs });
    return false;
  }
}

async function countToolCalls({ calls, steps, costOf }: AskedUsage, options: SearchOptions): Promise<AgentUsage> {
  const { time } = steps;
  const sums = new UsageSums(steps.count);
  const seen = new SeenSpans(limits.countedSpansToldApart);
  const addSpan: SpanVisitor = (scope, bytes, fields) => {
    if (!seen.isNew(scope, bytes, fields)) return;
    const span = toCallSpan(readShort({ scope, bytes, start: fields.start, end: fields.end }), null);
    if (span.metadata?.kind !== 'tool') return;
    const usage = toUsage({ ...span.metadata, isTotal: false, spans: [span] }, span.metadata.toolName, costOf);
    sums.addCall(usage, findStepIndex(steps, Number(span.startNs / nsPerMs)));
  };
  const condition: SpanCondition = { kind: 'and', of: [calls.condition, buildCallCondition('tool')] };
  const spans = new SpansOfTraces({ kind: 'some', spans: condition }, time, { addSpan });
  const searchedToNs =
    calls.traces === null
      ? (await scanSpans({ condition, time }, options, addSpan)).searchedToNs
      : await visitTraces(calls.traces, time, { ...options, visit: (_, found) => spans.add(found) });
  return { ...sums.answer(), searchedToNs };
}

/** Resolves with the time down to which all matching traces were visited, or null if none are left. */
async function visitTraces(traces: TraceCondition, time: TimeRangeNs, options: SearchOptions): Promise<bigint | null> {
  const found = search({ traces, time, limit: Infinity, after: null }, options);
  for (;;) {
    const step = await found.next();
    if (step.done === true) return step.value.searchedToNs;
  }
}
