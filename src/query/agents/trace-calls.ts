/** Finds the model calls in the stored spans of one trace, and computes their cost. */
import type { ModelUsage } from '../../common/api-types.ts';
import { type CallMetadata, readCallMetadata } from '../../otlp/agents/call.ts';
import {
  type BilledCall,
  findModelCalls,
  hasTokens,
  type ModelCall,
  type ReportingSpan,
  sumTokens,
} from '../../otlp/agents/model-calls.ts';
import { readRecordedUsage } from '../../otlp/agents/recorded-calls.ts';
import { spanIdBytes, statusCode } from '../../otlp/constants.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import type { DecodedSpan } from '../../otlp/read-trace.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { walkTree } from '../../otlp/span-tree.ts';
import { compileSpanCondition } from '../filter/span-matcher.ts';
import { buildCallCondition, usageReportCondition } from '../language/agent-keywords.ts';
import type { SpanSlice } from '../spans/span-slice.ts';
import { decodeShortFields, decodeStoredSpan } from '../traceql/span-decoder.ts';
import { replaceLongValue, mergeUsage } from './usage-accumulator.ts';

/** Returns the cost in US dollars of a call whose spans report none, or null if it is unknown. */
export type CallCostEstimator = (call: BilledCall) => number | null;

/** Some SDKs record these keys only on the span of the agent that makes a call. */
const inheritedKeys = ['agent', 'user', 'conversation'] as const;
type InheritedMetadata = Pick<CallMetadata, (typeof inheritedKeys)[number]>;

export interface CallSpan<Source> extends Omit<ReportingSpan, 'depth'>, Pick<DecodedSpan, 'spanId' | 'parentSpanId'> {
  readonly source: Source;
  readonly isError: boolean;
}

export type TraceCall<Source> = ModelCall<CallSpan<Source>> & InheritedMetadata;

const spansPerYield = 16;
const callSpanMatcher = compileSpanCondition({
  kind: 'or',
  operands: [usageReportCondition, buildCallCondition('agent'), buildCallCondition('tool')],
});

export const toCallSpan = <Source>(span: DecodedSpan, source: Source): CallSpan<Source> => ({
  source,
  spanId: span.spanId,
  parentSpanId: span.parentSpanId,
  name: span.name,
  startNs: span.startTimeUnixNano,
  endNs: span.endTimeUnixNano,
  isError: span.status.code === statusCode.error,
  metadata: readCallMetadata(span),
  ...readRecordedUsage(span),
});

/**
 * Decodes a span without its long fields. The placeholder for a missing span is decoded completely, because its log
 * records hold both the metadata and the messages.
 */
export const decodeCallMetadata = (slice: SpanSlice): DecodedSpan =>
  isRecordScope(slice.scope) ? decodeStoredSpan(slice) : decodeShortFields(slice);

/** Decodes only the spans that can affect the calls. The others just connect the tree. */
export function* readCallSpans(spans: readonly SpanSlice[]): Generator<void, CallSpan<SpanSlice>[], void> {
  const fields = new SpanFields();
  const callSpans: CallSpan<SpanSlice>[] = [];
  for (const [index, source] of spans.entries()) {
    if (index % spansPerYield === 0) yield;
    const { scope, bytes, start, end } = source;
    fields.read(bytes, start, end);
    const { spanIdOffset, parentSpanIdOffset, parentSpanIdLength, startNs, endNs } = fields;
    if (callSpanMatcher.forScope(scope).matches(bytes, fields))
      callSpans.push(toCallSpan(decodeCallMetadata(source), source));
    else {
      const spanId = bytes.toString('hex', spanIdOffset, spanIdOffset + spanIdBytes);
      const parentSpanId = bytes.toString('hex', parentSpanIdOffset, parentSpanIdOffset + parentSpanIdLength);
      callSpans.push({ source, spanId, parentSpanId, name: '', startNs, endNs, isError: false, metadata: null });
    }
  }
  return callSpans;
}

/**
 * Finds the model calls of a trace. A call inherits its agent, user and conversation from its nearest agent ancestor,
 * or else from the agents of the trace if they all agree.
 */
export function findTraceCalls<Source>(spans: readonly CallSpan<Source>[]): readonly TraceCall<Source>[] {
  const agents = spans.flatMap(({ metadata }) => (metadata?.kind === 'agent' ? metadata : []));
  const traceMetadata = buildInheritedMetadata((name) => {
    const [value = null, ...others] = new Set(agents.flatMap((agent) => agent[name] ?? []));
    return others.length === 0 ? value : null;
  });
  const contexts: InheritedMetadata[] = [];
  const tree = Array.from(
    walkTree(spans, ({ startNs }) => startNs),
    ({ span, depth }) => {
      const { metadata } = span;
      const parentContext = contexts[depth - 1] ?? traceMetadata;
      const context =
        metadata?.kind === 'agent'
          ? buildInheritedMetadata((name) => metadata[name] ?? parentContext[name])
          : parentContext;
      contexts[depth] = context;
      return { ...span, depth, context };
    },
  );
  return findModelCalls(tree).map((call) => ({
    ...call,
    ...buildInheritedMetadata(
      (name) => call.spans.flatMap(({ metadata }) => metadata?.[name] ?? [])[0] ?? call.spans[0].context[name],
    ),
  }));
}

const buildInheritedMetadata = (getValue: (name: keyof InheritedMetadata) => string | null): InheritedMetadata => ({
  agent: getValue('agent'),
  user: getValue('user'),
  conversation: getValue('conversation'),
});

/** Returns null if the call used no tokens, or has no known price. */
export const priceCall = (call: BilledCall, estimateCost: CallCostEstimator): number | null =>
  call.cost ?? (hasTokens(call.tokens) ? estimateCost(call) : null);

/**
 * Whether the call may have cost money. A call that failed without reporting tokens is free. A call that succeeded
 * without reporting tokens, as streaming calls often do, has an unknown cost.
 */
export const isBillable = ({ tokens, spans: [span] }: Pick<TraceCall<unknown>, 'tokens' | 'spans'>): boolean =>
  hasTokens(tokens) || (!span.isError && span.metadata?.kind === 'model');

const noUsage = { calls: 0, read: 0, cached: 0, written: 0 };

/** `value` is the key by which the call is grouped. */
export function toUsage(
  call: BilledCall & Pick<TraceCall<unknown>, 'spans'>,
  value: string | null,
  estimateCost: CallCostEstimator,
): ModelUsage {
  const [{ startNs, endNs, isError, isRecord }] = call.spans;
  const totals = { calls: 1, ...sumTokens([call]) };
  const cost = priceCall(call, estimateCost);
  return {
    value: value && replaceLongValue(value),
    model: call.model && replaceLongValue(call.model),
    ...totals,
    errors: isError && isRecord !== true ? 1 : 0,
    tookNs: Math.max(0, Number(endNs - startNs)),
    cost,
    unpriced: cost === null && isBillable(call) ? totals : noUsage,
    overTime: null,
  };
}

/** Returns the sum of all model calls in a trace, or null if it has none. */
export function sumTraceUsage(spans: readonly DecodedSpan[], estimateCost: CallCostEstimator): ModelUsage | null {
  const [first, ...others] = findTraceCalls(spans.map((span) => toCallSpan(span, null))).map((call) =>
    toUsage(call, call.model, estimateCost),
  );
  return first === undefined ? null : others.reduce(mergeUsage, first);
}
