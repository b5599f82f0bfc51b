/**
 * What AI agents were asked in each trace that a search finds, what went wrong, and what it cost. Of other traces, it looks only at
 * the names of attributes.
 */
import type { TurnOverview } from '../../common/api-types.ts';
import { type CallMetadata, readCall } from '../../otlp/agents/call.ts';
import type { DecodedSpan } from '../../otlp/read-trace.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { hasFailed, describeFailure } from '../../otlp/span-outcome.ts';
import { buildCallCondition, usageReportCondition } from '../language/agent-keywords.ts';
import { compileSpanCondition } from '../filter/span-matcher.ts';
import { type CallSpan, type CostOf, findTraceCalls, isBillable, priceCall, toCallSpan } from './trace-calls.ts';
import type { SpanSlice } from '../scan/trace-spans.ts';
import { readShort, readStored } from '../traceql/stored-span.ts';

const spansPerStep = 64;
/** A larger trace would take too long. */
const spansMax = 5_000;
/** Each call repeats the history. So the first ones have what was asked, and those with very long texts are not worth the wait. */
const [askedSpansMax, askedBytesMax] = [4, 1024 * 1024];
const charactersMax = 300;

const calls = compileSpanCondition({ kind: 'or', of: [usageReportCondition, buildCallCondition('tool')] });

/** A call of a model, a tool or an agent. Its texts are read again when they are needed. */
interface FoundCall {
  readonly found: SpanSlice;
  readonly startNs: bigint;
  readonly facts: CallMetadata;
  /** null: it did not fail. */
  readonly error: string | null;
}

export class TraceTurns {
  readonly #costOf: CostOf;
  readonly #found = new Map<string, TurnOverview>();
  readonly #fields = new SpanFields();

  constructor(costOf: CostOf) {
    this.#costOf = costOf;
  }

  /** Takes the spans of a trace that a search has found: see `SearchOptions`. */
  readonly visit = (traceId: string, spans: readonly SpanSlice[]): Iterable<void, void> =>
    this.#reading(traceId, spans);

  *#reading(traceId: string, spans: readonly SpanSlice[]): Generator<void, void, void> {
    if (spans.length > spansMax || !(yield* this.#hasCalls(spans))) return;
    const all: FoundCall[] = [];
    const tree: CallSpan<null>[] = [];
    for (const found of spans) {
      const span = readShort(found);
      const callSpan = toCallSpan(span, null);
      tree.push(callSpan);
      const { metadata } = callSpan;
      if (metadata !== null) all.push(foundCall(found, span, metadata));
      yield;
    }
    all.sort((a, b) => (a.startNs < b.startNs ? -1 : a.startNs > b.startNs ? 1 : 0));
    this.#found.set(traceId, { ...(yield* asked(all)), ...this.#summed(all, tree) });
  }

  *#hasCalls(spans: readonly SpanSlice[]): Generator<void, boolean, void> {
    for (const [at, { scope, bytes, start, end }] of spans.entries()) {
      if (at % spansPerStep === 0) yield;
      this.#fields.read(bytes, start, end);
      if (calls.forScope(scope).matches(bytes, this.#fields)) return true;
    }
    return false;
  }

  #summed(all: readonly FoundCall[], tree: readonly CallSpan<null>[]): Omit<TurnOverview, 'asked' | 'first'> {
    const models = findTraceCalls(tree);
    const costs = models.flatMap((call) => priceCall(call, this.#costOf) ?? []);
    const unpricedCalls = models.filter((call) => isBillable(call) && priceCall(call, this.#costOf) === null).length;
    const firstOf = (fact: 'agent' | 'conversation'): string | null =>
      all.find(({ facts }) => facts[fact] !== null)?.facts[fact] ?? null;
    return {
      agent: firstOf('agent'),
      conversation: firstOf('conversation'),
      failed: failureIn(all),
      tokens: models.reduce((sum, { tokens }) => sum + tokens.read + tokens.written, 0),
      cost: costs.length === 0 ? null : costs.reduce((sum, cost) => sum + cost, 0),
      ...(costs.length > 0 && unpricedCalls > 0 && { unpricedCalls }),
    };
  }

  /** null: no agent called anything in it, or the trace is too large. */
  of(traceId: string): TurnOverview | null {
    return this.#found.get(traceId) ?? null;
  }
}

const foundCall = (found: SpanSlice, span: DecodedSpan, facts: CallMetadata): FoundCall => ({
  found,
  facts,
  startNs: span.startTimeUnixNano,
  error: hasFailed(span) ? describeFailure(span) : null,
});

/** What people said, as the first call has it. */
function* asked(all: readonly FoundCall[]): Generator<void, Pick<TurnOverview, 'asked' | 'first'>, void> {
  const short = all.filter(({ found: { start, end } }) => end - start <= askedBytesMax);
  for (const { found } of short.filter(({ facts }) => facts.kind !== 'tool').slice(0, askedSpansMax)) {
    const said = (readCall(readStored(found))?.input ?? [])
      .filter(({ role }) => role === 'user')
      .map(({ parts }) => parts.flatMap((part) => (part.kind === 'text' ? part.text : [])).join('\n'))
      .filter((text) => text.trim() !== '');
    yield;
    if (said.length > 0) return { asked: beginningOf(said.at(-1)), first: beginningOf(said[0]) };
  }
  return { asked: null, first: null };
}

const beginningOf = (text = ''): string => text.slice(0, charactersMax).toWellFormed();

/** A model that refused is usually asked again, so only the last call of one counts. */
function failureIn(all: readonly FoundCall[]): TurnOverview['failed'] {
  const last = all.findLast(({ facts }) => facts.kind === 'model');
  const failed = all.find(({ facts, error }) => facts.kind === 'tool' && error !== null) ?? last;
  if (failed === undefined || failed.error === null) return null;
  return { name: failed.facts.toolName ?? failed.facts.model, error: beginningOf(failed.error) };
}
