/**
 * Reads the token usage that Codex and Claude Code report in log records, and reconciles it with the spans of the trace.
 * Depending on the agent's version, a call has a record, a span, or both. Shared with the web UI.
 */
import { nsPerMs } from '../../common/units.ts';
import { bodyKey } from '../logs/stored-record.ts';
import type { AttributeValue } from '../read-trace.ts';
import { type CallMetadata, type GenAiSpan, readCallMetadata } from './call.ts';
import { genAiKeys } from './genai-keys.ts';
import { scalarToString } from './json-value.ts';
import type { GenAiEvent } from './message-events.ts';

interface RecordedCall {
  readonly metadata: CallMetadata;
  readonly requestId: string | null;
  readonly endNs: bigint | undefined;
  readonly durationNs: bigint;
}

interface RecordedUsage {
  /** Claude Code's ID of the model call that the span itself describes. */
  readonly requestId: string | null;
  readonly recordedCalls: readonly RecordedCall[];
}

export interface ReportingSpan extends Partial<RecordedUsage> {
  readonly name: string;
  readonly startNs: bigint;
  readonly endNs: bigint;
  /** The depth of the span in the trace tree. */
  readonly depth: number;
  /** Null if this is not a GenAI span. */
  readonly metadata: CallMetadata | null;
  /** Set on a copy of a span that stands for one of its log records. */
  readonly isRecord?: boolean;
}

export const recordedModelKey = 'model';
export const codexInputKey = 'input_token_count';

/** These names are too generic to be interpreted outside the records of the two agents. */
const standardKeys: ReadonlyMap<string, string> = new Map([
  [recordedModelKey, genAiKeys.model[0]],
  [codexInputKey, genAiKeys.read[0]],
  ['cached_token_count', genAiKeys.cached[0]],
  ['cache_write_token_count', genAiKeys.cacheWritten[0]],
  ['output_token_count', genAiKeys.written[0]],
]);
/** Claude Code has its prefix only in the body, which `--redact-prompts` removes. */
const usageEventNames: ReadonlySet<unknown> = new Set(['codex.sse_event', 'claude_code.api_request', 'api_request']);
/** A record is written when its call ends, but not at exactly the end of the call's span. */
const maxEndDifferenceNs = 1_000n * nsPerMs;
/** Bounds the search for the span of a call. */
const maxCandidates = 64;

const readText = ({ attributes }: Pick<GenAiSpan, 'attributes'>, name: string): string | null =>
  scalarToString(attributes.find(([key]) => key === name)?.[1]);

const isUsageEvent = ({ name, attributes }: GenAiEvent): boolean =>
  usageEventNames.has(name) ||
  attributes.some(([key, value]) => (key === 'event.name' || key === bodyKey) && usageEventNames.has(value));

export const readRecordedUsage = (span: GenAiSpan): RecordedUsage => ({
  requestId: readText(span, 'request_id'),
  recordedCalls: removeCodexCopies(span.events.filter(isUsageEvent)).flatMap((event) => readCall(event) ?? []),
});

/**
 * Codex can report a call both as a record and as a span event with other attributes. Of the events with equal token
 * counts, keeps those of the most frequent form.
 */
function removeCodexCopies(events: readonly GenAiEvent[]): readonly GenAiEvent[] {
  if (events.length < 2) return events;
  const groups = Map.groupBy(events, (event) => {
    const input = readText(event, codexInputKey);
    return input === null ? event : `${input} ${readText(event, 'output_token_count')}`;
  });
  return [...groups.values()].flatMap((group) =>
    [...Map.groupBy(group, ({ name, attributes }) => [name, ...attributes.map(([key]) => key)].join()).values()].reduce(
      (largest, form) => (form.length >= largest.length ? form : largest),
    ),
  );
}

function readCall(event: GenAiEvent): RecordedCall | null {
  const attributes = event.attributes.map(([key, value]): [string, AttributeValue] => [
    standardKeys.get(key) ?? key,
    value,
  ]);
  const metadata = readCallMetadata({ name: '', attributes, events: [] });
  if (metadata === null || countTokens(metadata) === 0) return null;
  const durationMs = Math.round(Number(readText(event, 'duration_ms')));
  return {
    metadata: { ...metadata, kind: 'model', toolName: null },
    requestId: readText(event, 'request_id'),
    endNs: event.timeUnixNano,
    durationNs: Number.isSafeInteger(durationMs) && durationMs > 0 ? BigInt(durationMs) * nsPerMs : 0n,
  };
}

const countTokens = ({ tokens }: CallMetadata): number => tokens.read + tokens.written;
const toTokenKey = ({ tokens }: CallMetadata): string => `${tokens.read} ${tokens.written}`;

/**
 * Returns the tree with each recorded call in exactly one span. A record completes the span of the same call if there is
 * one. Otherwise it becomes a child of its own span, and starts with that span, because time ranges select records by
 * their span. `spans` and the result are in depth-first order.
 */
export function addRecordedCalls<Span extends ReportingSpan>(spans: readonly Span[]): readonly Span[] {
  if (spans.every(({ recordedCalls = [] }) => recordedCalls.length === 0)) return spans;
  const callsBySpan = matchCalls(spans);
  const matchedCalls = new Set(callsBySpan.values());
  return spans.flatMap((span) => {
    const call = callsBySpan.get(span);
    // The span of another call does not include these tokens, so they must not be nested in it.
    const depth = call === undefined ? span.depth + 1 : span.depth;
    const recordSpans = (span.recordedCalls ?? [])
      .filter((recordedCall) => !matchedCalls.has(recordedCall))
      .map(({ metadata, durationNs }) => ({
        ...span,
        metadata,
        depth,
        endNs: span.startNs + durationNs,
        isRecord: true,
      }));
    return call && span.metadata
      ? [...recordSpans, { ...span, metadata: completeMetadata(span.metadata, call.metadata) }]
      : [span, ...recordSpans];
  });
}

/** Pairs records with spans one to one, by the strongest evidence first. */
function matchCalls(spans: readonly ReportingSpan[]): ReadonlyMap<ReportingSpan, RecordedCall> {
  const callsBySpan = new Map<ReportingSpan, RecordedCall>();
  let unmatched = spans.flatMap((host) => (host.recordedCalls ?? []).map((call) => ({ host, call })));
  /** Pairs those with equal keys. A null key matches nothing. */
  const match = (
    getSpanKey: (span: ReportingSpan, metadata: CallMetadata) => unknown,
    getCallKeys: (call: RecordedCall, host: ReportingSpan) => readonly unknown[],
  ): void => {
    const candidatesByKey = Map.groupBy(spans.toReversed(), (span) =>
      callsBySpan.has(span) || (span.metadata?.kind !== 'model' && span.metadata?.kind !== 'step')
        ? null
        : getSpanKey(span, span.metadata),
    );
    candidatesByKey.delete(null);
    const tryPair = (call: RecordedCall, candidates: ReportingSpan[] = []): boolean => {
      // Equal request IDs are paired first, so two remaining IDs belong to different calls.
      const span = candidates
        .slice(-maxCandidates)
        .findLast(({ requestId }) => !requestId || !call.requestId || requestId === call.requestId);
      if (span === undefined) return false;
      candidates.splice(candidates.lastIndexOf(span), 1);
      callsBySpan.set(span, call);
      return true;
    };
    unmatched = unmatched.filter(
      ({ host, call }) => !getCallKeys(call, host).some((key) => tryPair(call, candidatesByKey.get(key))),
    );
  };
  match(
    ({ requestId }, { responseId }) => requestId ?? responseId,
    ({ requestId }) => [requestId],
  );
  match(
    (_, metadata) => toTokenKey(metadata),
    ({ metadata }) => [toTokenKey(metadata)],
  );
  // A span may lack the cache counts.
  const toUncachedKey = ({ tokens }: CallMetadata): string =>
    `${tokens.read - tokens.cached - tokens.cacheWritten} ${tokens.written}`;
  match(
    (_, metadata) => toTokenKey(metadata),
    ({ metadata }) => [toUncachedKey(metadata)],
  );
  const lacksTokens = (metadata: CallMetadata): boolean => metadata.kind === 'model' && countTokens(metadata) === 0;
  match(
    (span, metadata) => (lacksTokens(metadata) ? span : null),
    (_, host) => [host],
  );
  match(
    ({ endNs }, metadata) => (lacksTokens(metadata) ? endNs / maxEndDifferenceNs : null),
    ({ endNs }) => (endNs === undefined ? [] : [0n, -1n, 1n].map((offset) => endNs / maxEndDifferenceNs + offset)),
  );
  return callsBySpan;
}

const completeMetadata = (own: CallMetadata, recorded: CallMetadata): CallMetadata => ({
  ...own,
  tokens: countTokens(own) > countTokens(recorded) ? own.tokens : recorded.tokens,
  model: own.model ?? recorded.model,
  cost: own.cost ?? recorded.cost,
  user: own.user ?? recorded.user,
  conversation: own.conversation ?? recorded.conversation,
});
