/**
 * Counts each model call of a trace once, whichever layers report it. The trace view, the conversation view and the usage report all
 * use this computation. There are three ways in which tokens are reported again:
 *
 *   - A framework and the client library below it both have a span for the call. The two are merged.
 *   - Two instrumentations report the call side by side. The spans overlap in time, and have the same response ID or token counts.
 *   - An agent or a chain reports the total of the calls below it. Only the part that those calls do not explain counts.
 */
import type { BilledTokens, CallFacts, Tokens } from './call.ts';

export interface ReportingSpan {
  readonly name: string;
  readonly startNs: bigint;
  readonly endNs: bigint;
  /** In the tree of the trace. */
  readonly depth: number;
  /** Null for a span that is not about GenAI. */
  readonly facts: CallFacts | null;
}

/** What determines the price of a call. */
export interface BilledCall extends Pick<CallFacts, 'model' | 'provider' | 'serviceTier' | 'tokens' | 'cost'> {
  /** The tokens come from a total, so they may belong to several calls. */
  readonly isTotal: boolean;
}

export interface ModelCall<Span> extends BilledCall, Pick<CallFacts, 'responseId'> {
  /** The spans that report the call. The first is the one nearest to the provider. */
  readonly spans: readonly [Span, ...Span[]];
}

type Draft<Span> = { -readonly [Key in keyof ModelCall<Span>]: ModelCall<Span>[Key] };

/** What the spans of a subtree have reported. */
interface Subtree<Span> {
  tokens: BilledTokens;
  /** The same, without what is below a tool or an agent: a model's span can enclose these, but does not report their tokens. */
  directTokens: BilledTokens;
  lastDirect: Draft<Span> | null;
  /** One call of the subtree. Null if it has none. */
  example: Draft<Span> | null;
  hasSeveralModels: boolean;
}

const noTokens: BilledTokens = { read: 0, cached: 0, cacheWritten: 0, written: 0 };
/** Bounds the search for a duplicate among calls with equal token counts or IDs. */
const candidatesMax = 64;

export const hasTokens = ({ read, written }: Tokens): boolean => read + written > 0;

export const sumTokens = (calls: readonly Pick<BilledCall, 'tokens'>[]): Tokens => {
  const { read, cached, written } = calls.reduce((sum, { tokens }) => add(sum, tokens), noTokens);
  return { read, cached, written };
};

/** `spans` are in the depth-first order of `walkTree`. */
export function findModelCalls<Span extends ReportingSpan>(spans: readonly Span[]): readonly ModelCall<Span>[] {
  const calls: Draft<Span>[] = [];
  /** By depth: the subtrees whose parent has not been reached yet. */
  const pending: Subtree<Span>[] = [];
  for (const span of spans.toReversed()) {
    const below = pending.splice(span.depth + 1).reduce(join, emptySubtree());
    if (span.facts !== null) calls.push(...account(span, span.facts, below));
    while (pending.length <= span.depth) pending.push(emptySubtree());
    join(pending[span.depth] as Subtree<Span>, below);
  }
  return mergeDuplicates(calls.toReversed());
}

/** Adds the span to the subtree below it, and returns the call that it adds, if any. */
function account<Span extends ReportingSpan>(
  span: Span,
  facts: CallFacts,
  below: Subtree<Span>,
): readonly Draft<Span>[] {
  const { kind, provider, serviceTier, responseId } = facts;
  const isModel = kind === 'model';
  const inner = isModel ? below.lastDirect : null;
  const reported = below.example !== null && hasRunningTotal(facts) ? noTokens : facts.tokens;
  let tokens = subtract(reported, isModel ? below.directTokens : below.tokens);
  const added: Draft<Span>[] = [];
  if (inner !== null) merge(inner, { ...facts, tokens, spans: [span] });
  else {
    tokens = clampCache(tokens);
    const isLeaf = isModel || below.example === null;
    const model = facts.model ?? (below.hasSeveralModels ? null : (below.example?.model ?? null));
    const isTotal = kind === 'agent' || (!isModel && facts.model === null);
    const call: Draft<Span> = {
      model,
      provider,
      serviceTier,
      responseId,
      tokens,
      cost: isLeaf ? facts.cost : null,
      isTotal,
      spans: [span],
    };
    if (isModel || hasTokens(tokens)) added.push(call);
  }
  const [call = null] = added;
  join(below, { tokens, directTokens: tokens, lastDirect: call, example: call, hasSeveralModels: false });
  if (kind === 'agent' || kind === 'tool') [below.directTokens, below.lastDirect] = [noTokens, null];
  return added;
}

/** The span of a Strands agent reports the tokens of all its invocations so far, including those in earlier traces. */
const hasRunningTotal = ({ kind, provider }: CallFacts): boolean => kind === 'agent' && provider === 'strands-agents';

/** `other.tokens` are those that `call` lacks. */
function merge<Span>(call: Draft<Span>, other: Omit<ModelCall<Span>, 'isTotal'>): void {
  call.tokens = clampCache(add(call.tokens, other.tokens));
  call.model ??= other.model;
  call.provider ??= other.provider;
  call.serviceTier ??= other.serviceTier;
  call.responseId ??= other.responseId;
  call.cost ??= other.cost;
  // Damaged data can nest a call thousands of times.
  if (call.spans.length < candidatesMax) call.spans = [...call.spans, ...other.spans];
}

function mergeDuplicates<Span extends ReportingSpan>(calls: readonly Draft<Span>[]): readonly Draft<Span>[] {
  const byKey = new Map<string, Draft<Span>[]>();
  return calls.filter((call) => {
    if (call.isTotal) return true;
    const { responseId, tokens } = call;
    const keys = [
      ...(responseId === null ? [] : [`id ${responseId}`]),
      ...(hasTokens(tokens) ? [`${tokens.read} ${tokens.written}`] : []),
    ];
    const same = keys.flatMap((key) => byKey.get(key) ?? []).find((other) => isSameCall(other, call));
    if (same !== undefined) merge(same, { ...call, tokens: subtract(tokens, same.tokens) });
    else for (const key of keys) byKey.set(key, [call, ...(byKey.get(key) ?? []).slice(0, candidatesMax)]);
    return same === undefined;
  });
}

export const overlaps = (a: Pick<ReportingSpan, 'startNs' | 'endNs'>, b: typeof a): boolean =>
  a.startNs < b.endNs && b.startNs < a.endNs;

/** A cache or a mock can repeat a response ID, so the times must agree too. Parallel calls by one library have the same span name. */
function isSameCall(a: ModelCall<ReportingSpan>, b: ModelCall<ReportingSpan>): boolean {
  const [[one], [other]] = [a.spans, b.spans];
  if (a.spans.some(({ name }) => name === other.name) || !overlaps(one, other)) return false;
  if (a.responseId !== null && b.responseId !== null) return a.responseId === b.responseId;
  const encloses = (outer: ReportingSpan, inner: ReportingSpan): boolean =>
    outer.startNs <= inner.startNs && inner.endNs <= outer.endNs;
  const [left, right] = [a.model ?? '', b.model ?? ''];
  return (
    a.tokens.written > 0 &&
    (encloses(one, other) || encloses(other, one)) &&
    (left.includes(right) || right.includes(left))
  );
}

const emptySubtree = <Span>(): Subtree<Span> => ({
  tokens: noTokens,
  directTokens: noTokens,
  lastDirect: null,
  example: null,
  hasSeveralModels: false,
});

/** Adds `other` to `tree`. Subtrees arrive in reverse order, so the first direct call seen is the last one made. */
function join<Span>(tree: Subtree<Span>, other: Subtree<Span>): Subtree<Span> {
  tree.tokens = add(tree.tokens, other.tokens);
  tree.directTokens = add(tree.directTokens, other.directTokens);
  tree.lastDirect ??= other.lastDirect;
  tree.example ??= other.example;
  tree.hasSeveralModels ||=
    other.hasSeveralModels || (other.example !== null && other.example.model !== tree.example?.model);
  return tree;
}

const combine =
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
const add = combine((a, b) => a + b);
const subtract = combine((a, b) => Math.max(0, a - b));

/** The cache counts are a part of the input. */
function clampCache(tokens: BilledTokens): BilledTokens {
  const cached = Math.min(tokens.cached, tokens.read);
  return { ...tokens, cached, cacheWritten: Math.min(tokens.cacheWritten, tokens.read - cached) };
}
