/**
 * Aggregates the usage of AI agents (calls, errors, time, tokens and cost) by model, tool, agent, user or conversation.
 * Model calls are counted trace by trace, newest first, because only a whole trace shows which spans report the same
 * tokens.
 */
import type { ModelUsage } from '../../common/api-types.ts';
import { nsPerMs } from '../../common/units.ts';
import { overlapsInTime, type ReportingSpan } from '../../otlp/agents/model-calls.ts';
import { isRecordScope, withoutRecordMarker } from '../../otlp/logs/stored-record.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { genAiKeys } from '../../otlp/agents/genai-keys.ts';
import { span as spanSchema } from '../../otlp/schema.ts';
import { writeObject } from '../../otlp/write-object.ts';
import { TraceSpanFeeder } from '../aggregators/trace-span-feeder.ts';
import { compileSpanCondition, type SpanMatcher } from '../filter/span-matcher.ts';
import { TraceMatcher } from '../filter/trace-matcher.ts';
import {
  buildCallCondition,
  findAgentKeyword,
  includeRecordedModels,
  usageReportCondition,
} from '../language/agent-keywords.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../language/query-rewrites.ts';
import { isTraceScoped } from '../language/implicit-groups.ts';
import { everySpan, type SpanCondition, type TraceCondition } from '../language/query.ts';
import { omitSuperseded, type SpanSlice, type SpanVisitor } from '../spans/span-slice.ts';
import { scanSpans } from '../scan/span-scan.ts';
import { findStepIndex, type TimeSteps } from '../time/time-steps.ts';
import { ensureRanked } from '../search/ranking.ts';
import { search, type SearchOptions, drainSearch } from '../search/search.ts';
import { allTime, clampProgress } from '../time/time-range.ts';
import { decodeShortFields } from '../traceql/span-decoder.ts';
import {
  type CallCostEstimator,
  findTraceCalls,
  readCallSpans,
  toCallSpan,
  toUsage,
  type TraceCall,
} from './trace-calls.ts';
import { type AccumulatedUsage, UsageAccumulator } from './usage-accumulator.ts';
import type { UsageSourceCollector } from './usage-sources.ts';
import { testsRelatives } from '../language/relatives.ts';
import { withoutRelatives } from '../filter/linked-scope.ts';

/** The keys by which usage can be grouped. */
export const usageKeys = ['model', 'tool', 'agent', 'user', 'conversation', 'trace'] as const;
export type UsageKey = (typeof usageKeys)[number];

export interface AgentUsage extends AccumulatedUsage {
  /** All calls that started after this time were counted. Null if the result is complete. */
  readonly searchedToNs: bigint | null;
  /** Present if `shouldDeferTotals` is set: the IDs of the traces whose agent-level totals were omitted. */
  readonly deferredTraces?: readonly string[];
  /** Set by a gateway if calls of traces that are split over cells may be missing or counted twice. */
  readonly approximate?: true;
}

/** Selects the calls to count. */
export interface CallSelection {
  readonly condition: SpanCondition;
  /** Restricts the count to matching traces. Null selects all traces. */
  readonly traces: TraceCondition | null;
}

export const allCalls: CallSelection = { condition: everySpan, traces: null };

/**
 * Converts a query into a selection of calls. Many SDKs record the agent or conversation on only one span of a trace,
 * so those keywords select whole traces. Returns null if the query has any other conditions on traces.
 */
export function toCallSelection(query: TraceCondition): CallSelection | null {
  if (testsRelatives(query)) return null;
  if (hasOnlySpanConditions(query)) {
    const condition = getPrimarySpanCondition(query);
    return isTraceScoped(condition) ? { condition: everySpan, traces: query } : { condition, traces: null };
  }
  const operands = query.kind === 'and' ? query.operands : [query];
  const [first, ...others] = operands.filter((operand) => !selectsWholeTraces(operand));
  if (others.length > 0 || (first !== undefined && first.kind !== 'some')) return null;
  return { condition: first?.spans ?? everySpan, traces: query };
}

const selectsWholeTraces = (query: TraceCondition): boolean => 'spans' in query && isTraceScoped(query.spans);

export interface UsageRequest {
  readonly calls: CallSelection;
  readonly steps: TimeSteps;
  readonly by: UsageKey;
  readonly estimateCost: CallCostEstimator;
  /**
   * Omits the token totals that agent spans report. Set when a gateway queries several cells: another cell may hold the
   * calls that such a total includes, so the gateway counts the totals itself.
   */
  readonly shouldDeferTotals?: boolean;
  /** Collects the traces that the result depends on, and excludes those that a gateway counts itself. */
  readonly sources?: UsageSourceCollector;
}

const maxDeferredTraces = 10_000;
const maxResponseIds = 100_000;

export async function computeAgentUsage(request: UsageRequest, options: SearchOptions): Promise<AgentUsage> {
  if (request.by === 'tool') return countToolCalls(request, options);
  const { calls, steps, shouldDeferTotals = false } = request;
  const accumulator = new UsageAccumulator(steps.count);
  const deferredTraceIds = new Set<string>();
  const counter = new ModelCallCounter(request, accumulator, (call, traceId) => {
    if (!shouldDeferTotals || !call.isTotal) return true;
    if (deferredTraceIds.size < maxDeferredTraces) deferredTraceIds.add(traceId);
    else accumulator.markIncomplete();
    return false;
  });
  const condition: SpanCondition = {
    kind: 'and',
    operands: [includeRecordedModels(calls.condition), usageReportCondition],
  };
  const searchedToNs = await visitTraces({ ...calls, condition }, request, {
    ...options,
    visit: (traceId, spans) => counter.add(traceId, spans),
  });
  return { ...accumulator.result(), searchedToNs, ...(shouldDeferTotals && { deferredTraces: [...deferredTraceIds] }) };
}

interface CallSink {
  addCall(usage: ModelUsage, step: number, call: TraceCall<SpanSlice>): void;
}

/** Adds each model call to the accumulator, if one of its spans meets the condition and `shouldCount` accepts it. */
export class ModelCallCounter {
  readonly #request: UsageRequest;
  readonly #accumulator: CallSink;
  readonly #shouldCount: (call: TraceCall<SpanSlice>, traceId: string) => boolean;
  readonly #matcher: SpanMatcher;
  /** Keyed by span and model, because one span can have the records of thousands of calls. */
  readonly #verdicts = new WeakMap<SpanSlice, Map<string | null, boolean>>();
  readonly #fields = new SpanFields();
  /**
   * Keyed by response ID, to detect duplicates: two instrumentations without a common parent span record the same call
   * in two traces.
   */
  readonly #spansByResponseId = new Map<string, Pick<ReportingSpan, 'name' | 'startNs' | 'endNs'>>();

  constructor(
    request: UsageRequest,
    accumulator: CallSink,
    shouldCount: (call: TraceCall<SpanSlice>, traceId: string) => boolean,
  ) {
    this.#request = request;
    this.#accumulator = accumulator;
    this.#shouldCount = shouldCount;
    this.#matcher = compileSpanCondition(request.calls.condition);
  }

  *add(traceId: string, spans: readonly SpanSlice[]): Generator<void, void, void> {
    const { steps, by, estimateCost, sources } = this.#request;
    const callSpans = yield* readCallSpans(omitSuperseded(spans));
    const hasRecordedCalls = callSpans.some(({ recordedCalls = [] }) => recordedCalls.length > 0);
    for (const call of findTraceCalls(callSpans)) {
      const [{ startNs }] = call.spans;
      if (startNs < steps.time.fromNs || startNs > steps.time.toNs) continue;
      if (
        !call.spans.some(({ source }) =>
          hasRecordedCalls ? this.#matchesWithModel(source, call.model) : this.#matches(source),
        ) ||
        !this.#shouldCount(call, traceId) ||
        this.#isDuplicate(call)
      )
        continue;
      if (call.responseId !== null)
        sources?.addResponse({ id: call.responseId, spanName: call.spans[0].name, traceId });
      const groupValue = by === 'trace' ? traceId : by === 'tool' ? null : call[by];
      this.#accumulator.addCall(
        toUsage(call, groupValue, estimateCost),
        findStepIndex(steps, Number(startNs / nsPerMs)),
        call,
      );
      yield;
    }
  }

  /** Tests the span as if it named the model, which only a log record may do. */
  #matchesWithModel(span: SpanSlice, model: string | null): boolean {
    const verdicts = this.#verdicts.get(span) ?? new Map<string | null, boolean>();
    let verdict = verdicts.get(model);
    if (verdict === undefined) {
      const attributes = model === null ? [] : [{ key: genAiKeys.model[0], value: { stringValue: model } }];
      const bytes = Buffer.concat([span.bytes.subarray(span.start, span.end), writeObject(spanSchema, { attributes })]);
      verdict = this.#matches({ ...span, bytes, start: 0, end: bytes.length });
      this.#verdicts.set(span, verdicts.set(model, verdict));
    }
    return verdict;
  }

  #matches({ scope, bytes, start, end }: SpanSlice): boolean {
    this.#fields.read(bytes, start, end);
    // A placeholder whose records describe a call is tested like the span that it stands for.
    return this.#matcher
      .forScope(isRecordScope(scope) ? withoutRelatives(withoutRecordMarker(scope)) : scope)
      .matches(bytes, this.#fields);
  }

  #isDuplicate({ responseId, spans: [{ name, startNs, endNs }] }: TraceCall<SpanSlice>): boolean {
    if (responseId === null) return false;
    const previousSpan = this.#spansByResponseId.get(responseId);
    if (previousSpan !== undefined && previousSpan.name !== name && overlapsInTime(previousSpan, { startNs, endNs }))
      return true;
    if (this.#spansByResponseId.size < maxResponseIds)
      this.#spansByResponseId.set(responseId, { name, startNs, endNs });
    return false;
  }
}

async function countToolCalls(request: UsageRequest, options: SearchOptions): Promise<AgentUsage> {
  const { calls, steps, estimateCost, sources } = request;
  const { time } = steps;
  const accumulator = new UsageAccumulator(steps.count);
  const addSpan: SpanVisitor = (scope, bytes, fields) => {
    const span = toCallSpan(decodeShortFields({ scope, bytes, start: fields.start, end: fields.end }), null);
    if (span.metadata?.kind !== 'tool') return;
    const { traceIdOffset: offset } = fields;
    if (sources?.addTrace(bytes.subarray(offset, offset + traceIdBytes).toHex()) === false) return;
    const usage = toUsage({ ...span.metadata, isTotal: false, spans: [span] }, span.metadata.toolName, estimateCost);
    accumulator.addCall(usage, findStepIndex(steps, Number(span.startNs / nsPerMs)));
  };
  const condition: SpanCondition = { kind: 'and', operands: [calls.condition, buildCallCondition('tool')] };
  if (calls.traces === null) {
    const end = await scanSpans({ condition, time, isDistinct: true }, options, addSpan);
    if (end.hasUnresolvedCopies) accumulator.markIncomplete();
    return { ...accumulator.result(), searchedToNs: end.searchedToNs };
  }
  const feeder = new TraceSpanFeeder({ kind: 'some', spans: condition }, time, { addSpan });
  const searchedToNs = await visitTraces({ ...calls, condition }, request, {
    ...options,
    visit: (_, spans) => feeder.add(spans),
  });
  return { ...accumulator.result(), searchedToNs };
}

/** Returns the condition that limits the query to one conversation, whose few traces the index finds quickly. */
function findConversation(query: TraceCondition): TraceCondition | null {
  if (query.kind === 'and') return query.operands.map(findConversation).find((found) => found !== null) ?? null;
  const found = query.kind === 'some' ? findAgentKeyword(query.spans) : null;
  return found?.keyword === 'conversation' && found.test.kind === 'equals' ? query : null;
}

/**
 * Visits at least the selected traces that have a call in the time range. The spans that select a trace can start at any
 * time. Resolves with the time after which all such traces were visited, or with null if none remain.
 */
async function visitTraces(
  { condition, traces: query }: CallSelection,
  { steps: { time }, sources }: UsageRequest,
  options: SearchOptions,
): Promise<bigint | null> {
  // The conditions on calls are tested separately, because they may hold only for a call in a log record.
  const traces = query?.kind === 'and' ? { ...query, operands: query.operands.filter(selectsWholeTraces) } : query;
  const page = { limit: Infinity, after: null };
  const matcher = traces && new TraceMatcher(ensureRanked(traces), allTime);
  const visit: SearchOptions['visit'] = function* (traceId, spans, ...rest) {
    // A trace that does not match is listed too, because another cell may have the span that selects it.
    if (sources?.addTrace(traceId) === false) return;
    if (matcher !== null) yield* matcher.evaluate(spans);
    if (matcher?.rank !== null) yield* options.visit?.(traceId, spans, ...rest) ?? [];
  };
  const conversation = traces && findConversation(traces);
  if (conversation !== null) {
    const { searchedToNs } = await drainSearch(
      search({ ...page, traces: conversation, time: allTime }, { ...options, visit }),
    );
    return searchedToNs !== null && searchedToNs > time.toNs ? time.toNs : clampProgress(searchedToNs, time);
  }
  const request = { ...page, traces: { kind: 'some', spans: condition }, time } as const;
  return clampProgress((await drainSearch(search(request, { ...options, visit }))).searchedToNs, time);
}
