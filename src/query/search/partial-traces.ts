/**
 * Keeps a search from listing a trace that may match only because some of its spans have expired, such as one that seems
 * to lack a span. Joins apply the same rule (join/trace-join.ts).
 */
import { type Gap, mergeGaps, undecidedGap } from '../../common/gaps.ts';
import { TraceMatcher } from '../filter/trace-matcher.ts';
import type { JoinSource } from '../join/join-source.ts';
import { toMonotoneCondition } from '../join/trace-join.ts';
import type { TraceCondition } from '../language/query.ts';
import { canRecordPreventMatch } from '../language/record-condition.ts';
import type { SpanSlice } from '../spans/span-slice.ts';
import { allTime } from '../time/time-range.ts';

export interface ExpirySource extends Pick<JoinSource, 'mayLackSpans'> {
  /** Resolves with a gap if the trace is known to be partly expired. */
  readonly findGaps: (traceId: Uint8Array) => Promise<readonly Gap[]>;
  /** Whether a span of such a trace may lack log records that still exist elsewhere. */
  readonly mayLackRecords?: boolean | undefined;
}

export type PartialTraceTest = (spans: readonly SpanSlice[]) => Generator<void, boolean, void>;

const isMonotone = (query: TraceCondition): boolean =>
  'operands' in query ? query.operands.every(isMonotone) : toMonotoneCondition(query) === query;

/** Replaces the groups that a missing log record could refute with a condition that never holds. */
function dropRefutableGroups(query: TraceCondition): TraceCondition {
  if ('operands' in query) return { kind: query.kind, operands: query.operands.map(dropRefutableGroups) };
  return canRecordPreventMatch(query) ? { kind: 'or', operands: [] } : query;
}

export class PartialTraceFilter {
  /** Nonempty once a trace has been omitted. */
  gaps: readonly Gap[] = [];
  readonly #source: ExpirySource;
  readonly #onOmit: ((traceId: string) => void) | undefined;

  constructor(source: ExpirySource, onOmit?: (traceId: string) => void) {
    this.#source = source;
    this.#onOmit = onOmit;
  }

  /** Returns null if no expired span can make a trace match. Each test returns true if its trace must be omitted. */
  compile(query: TraceCondition): ((traceId: Uint8Array) => Promise<PartialTraceTest>) | null {
    const isRefutable = this.#source.mayLackRecords === true && canRecordPreventMatch(query);
    if (isMonotone(query) && !isRefutable) return null;
    const proof = new TraceMatcher(toMonotoneCondition(isRefutable ? dropRefutableGroups(query) : query), allTime);
    return async (traceId) => {
      const knownGaps = await this.#source.findGaps(traceId);
      return (spans) => this.#isUnproven(proof, traceId, spans, knownGaps);
    };
  }

  *#isUnproven(
    proof: TraceMatcher,
    traceId: Uint8Array,
    spans: readonly SpanSlice[],
    knownGaps: readonly Gap[],
  ): Generator<void, boolean, void> {
    if (knownGaps.length === 0 && (yield* this.#source.mayLackSpans?.(spans) ?? []) !== true) return false;
    yield* proof.evaluate(spans);
    if (proof.rank !== null) return false;
    this.gaps = mergeGaps(this.gaps, knownGaps.length === 0 ? [{ kind: 'expired' }, undecidedGap] : knownGaps);
    this.#onOmit?.(traceId.toHex());
    return true;
  }
}
