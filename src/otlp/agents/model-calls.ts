/**
 * Counts each model call of a trace once, even if several instrumentation layers report it. The trace view, the
 * conversation view and the usage report all use this computation. The same tokens can be reported twice in four ways:
 *
 * - A framework and the client library below it both have a span for the call. The two spans are merged.
 * - Two instrumentations report the call side by side. The spans overlap in time, and have the same response ID or
 *   token counts.
 * - An agent or a chain reports the total of the calls below it. Only the excess over those calls is counted.
 * - A log record reports a call that also has a span (recorded-calls.ts).
 */
import type { BilledTokens, CallMetadata, TokenCounts } from './call.ts';
import { addRecordedCalls, type ReportingSpan } from './recorded-calls.ts';

export type { ReportingSpan };

/** The fields that determine the price of a call. */
export interface BilledCall extends Pick<CallMetadata, 'model' | 'provider' | 'serviceTier' | 'tokens' | 'cost'> {
  /** The tokens come from a total, so they may belong to several calls. */
  readonly isTotal: boolean;
}

export interface ModelCall<Span> extends BilledCall, Pick<CallMetadata, 'responseId'> {
  /** The spans that report the call. The first is the one nearest to the provider. */
  readonly spans: readonly [Span, ...Span[]];
}

type MutableCall<Span> = { -readonly [Key in keyof ModelCall<Span>]: ModelCall<Span>[Key] };

/** The totals that the spans of a subtree have reported. */
interface Subtree<Span> {
  tokens: BilledTokens;
  /**
   * Like `tokens`, but excluding spans under a tool or an agent. A model span can enclose such spans, but does not
   * report their tokens.
   */
  directTokens: BilledTokens;
  lastDirectCall: MutableCall<Span> | null;
  /** One call of the subtree. Null if it has none. */
  sampleCall: MutableCall<Span> | null;
  hasSeveralModels: boolean;
}

const noTokens: BilledTokens = { read: 0, cached: 0, cacheWritten: 0, written: 0 };
/** Bounds the search for a duplicate among calls with equal token counts or IDs. */
const maxCandidates = 64;

export const hasTokens = ({ read, written }: TokenCounts): boolean => read + written > 0;

export const sumTokens = (calls: readonly Pick<BilledCall, 'tokens'>[]): TokenCounts => {
  const { read, cached, written } = calls.reduce((sum, { tokens }) => addTokens(sum, tokens), noTokens);
  return { read, cached, written };
};

/** `spans` must be in the depth-first order of `walkTree`. */
export function findModelCalls<Span extends ReportingSpan>(spans: readonly Span[]): readonly ModelCall<Span>[] {
  const calls: MutableCall<Span>[] = [];
  /** The subtrees whose parent has not been reached yet, indexed by depth. */
  const pendingSubtrees: Subtree<Span>[] = [];
  for (const span of addRecordedCalls(spans).toReversed()) {
    const subtree = pendingSubtrees.splice(span.depth + 1).reduce(mergeSubtrees, createSubtree());
    if (span.metadata !== null) calls.push(...accountForSpan(span, span.metadata, subtree));
    while (pendingSubtrees.length <= span.depth) pendingSubtrees.push(createSubtree());
    mergeSubtrees(pendingSubtrees[span.depth] as Subtree<Span>, subtree);
  }
  return mergeDuplicates(calls.toReversed());
}

/** Adds the span to `subtree`, which covers its descendants. Returns the new call that the span represents, if any. */
function accountForSpan<Span extends ReportingSpan>(
  span: Span,
  metadata: CallMetadata,
  subtree: Subtree<Span>,
): readonly MutableCall<Span>[] {
  const { kind, provider, serviceTier, responseId } = metadata;
  const isModel = kind === 'model';
  const innerCall = isModel ? subtree.lastDirectCall : null;
  const reportedTokens = subtree.sampleCall !== null && hasRunningTotal(metadata) ? noTokens : metadata.tokens;
  let tokens = subtractTokens(reportedTokens, isModel ? subtree.directTokens : subtree.tokens);
  const newCalls: MutableCall<Span>[] = [];
  if (innerCall !== null) mergeCalls(innerCall, { ...metadata, tokens, spans: [span] });
  else {
    tokens = clampCachedTokens(tokens);
    const isLeaf = isModel || subtree.sampleCall === null;
    const model = metadata.model ?? (subtree.hasSeveralModels ? null : (subtree.sampleCall?.model ?? null));
    const isTotal = kind === 'agent' || (!isModel && metadata.model === null);
    const call: MutableCall<Span> = {
      model,
      provider,
      serviceTier,
      responseId,
      tokens,
      cost: isLeaf ? metadata.cost : null,
      isTotal,
      spans: [span],
    };
    if (isModel || hasTokens(tokens)) newCalls.push(call);
  }
  const [call = null] = newCalls;
  mergeSubtrees(subtree, {
    tokens,
    directTokens: tokens,
    lastDirectCall: call,
    sampleCall: call,
    hasSeveralModels: false,
  });
  if (kind === 'agent' || kind === 'tool') [subtree.directTokens, subtree.lastDirectCall] = [noTokens, null];
  return newCalls;
}

/** The span of a Strands agent reports the tokens of all its invocations so far, including those in earlier traces. */
const hasRunningTotal = ({ kind, provider }: CallMetadata): boolean =>
  kind === 'agent' && provider === 'strands-agents';

/** Merges `other` into `call`. `other.tokens` must contain only the tokens that `call` lacks. */
function mergeCalls<Span>(call: MutableCall<Span>, other: Omit<ModelCall<Span>, 'isTotal'>): void {
  call.tokens = clampCachedTokens(addTokens(call.tokens, other.tokens));
  call.model ??= other.model;
  call.provider ??= other.provider;
  call.serviceTier ??= other.serviceTier;
  call.responseId ??= other.responseId;
  call.cost ??= other.cost;
  // Limit the list, because invalid data can nest a call thousands of times.
  if (call.spans.length < maxCandidates) call.spans = [...call.spans, ...other.spans];
}

function mergeDuplicates<Span extends ReportingSpan>(
  calls: readonly MutableCall<Span>[],
): readonly MutableCall<Span>[] {
  const callsByKey = new Map<string, MutableCall<Span>[]>();
  return calls.filter((call) => {
    if (call.isTotal || call.spans[0].isRecord === true) return true;
    const { responseId, tokens } = call;
    const keys = [
      ...(responseId === null ? [] : [`id ${responseId}`]),
      ...(hasTokens(tokens) ? [`${tokens.read} ${tokens.written}`] : []),
    ];
    const duplicate = keys.flatMap((key) => callsByKey.get(key) ?? []).find((other) => isSameCall(other, call));
    if (duplicate !== undefined) mergeCalls(duplicate, { ...call, tokens: subtractTokens(tokens, duplicate.tokens) });
    else for (const key of keys) callsByKey.set(key, [call, ...(callsByKey.get(key) ?? []).slice(0, maxCandidates)]);
    return duplicate === undefined;
  });
}

export const overlapsInTime = (a: Pick<ReportingSpan, 'startNs' | 'endNs'>, b: typeof a): boolean =>
  a.startNs < b.endNs && b.startNs < a.endNs;

/**
 * A cache or a mock can repeat a response ID, so the spans must also overlap in time. Spans with the same name are
 * parallel calls by one library, not duplicates.
 */
function isSameCall(a: ModelCall<ReportingSpan>, b: ModelCall<ReportingSpan>): boolean {
  const [[spanA], [spanB]] = [a.spans, b.spans];
  if (a.spans.some(({ name }) => name === spanB.name) || !overlapsInTime(spanA, spanB)) return false;
  if (a.responseId !== null && b.responseId !== null) return a.responseId === b.responseId;
  const encloses = (outer: ReportingSpan, inner: ReportingSpan): boolean =>
    outer.startNs <= inner.startNs && inner.endNs <= outer.endNs;
  const [modelA, modelB] = [a.model ?? '', b.model ?? ''];
  return (
    a.tokens.written > 0 &&
    (encloses(spanA, spanB) || encloses(spanB, spanA)) &&
    (modelA.includes(modelB) || modelB.includes(modelA))
  );
}

const createSubtree = <Span>(): Subtree<Span> => ({
  tokens: noTokens,
  directTokens: noTokens,
  lastDirectCall: null,
  sampleCall: null,
  hasSeveralModels: false,
});

/**
 * Adds `other` to `target`. Subtrees are merged in reverse order, so the first direct call seen is the last one that
 * was made.
 */
function mergeSubtrees<Span>(target: Subtree<Span>, other: Subtree<Span>): Subtree<Span> {
  target.tokens = addTokens(target.tokens, other.tokens);
  target.directTokens = addTokens(target.directTokens, other.directTokens);
  target.lastDirectCall ??= other.lastDirectCall;
  target.sampleCall ??= other.sampleCall;
  target.hasSeveralModels ||=
    other.hasSeveralModels || (other.sampleCall !== null && other.sampleCall.model !== target.sampleCall?.model);
  return target;
}

const createTokenOperator =
  (operation: (a: number, b: number) => number) =>
  (a: BilledTokens, b: BilledTokens): BilledTokens =>
    b === noTokens
      ? a
      : {
          read: operation(a.read, b.read),
          cached: operation(a.cached, b.cached),
          cacheWritten: operation(a.cacheWritten, b.cacheWritten),
          written: operation(a.written, b.written),
        };
const addTokens = createTokenOperator((a, b) => a + b);
const subtractTokens = createTokenOperator((a, b) => Math.max(0, a - b));

/** Cached tokens are a subset of the input tokens. */
function clampCachedTokens(tokens: BilledTokens): BilledTokens {
  const cached = Math.min(tokens.cached, tokens.read);
  return { ...tokens, cached, cacheWritten: Math.min(tokens.cacheWritten, tokens.read - cached) };
}
