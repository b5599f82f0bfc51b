/**
 * Decides which holds and deletions a take-over must add, because the previous cluster made them after the end of the
 * restored log. Performs no I/O.
 */
import { traceIdBytes } from '../otlp/constants.ts';
import { type TombstoneSet, toTraceSet } from '../store/tombstone-set.ts';
import type { Hold } from '../store/log/archive-record.ts';
import { decodeDeletions } from '../store/log/deletion-list.ts';
import type { TombstoneRecord } from '../store/log/tombstone-record.ts';
import { findMissingHolds } from '../store/log/hold-list.ts';
import { parseHeldTraceId } from './file-name.ts';
import type { LogVersion, PublishedState } from './location-control.ts';

export type InheritedDeletion = Pick<TombstoneRecord, 'traceIds' | 'spans' | 'ticket' | 'by' | 'atMs'>;

export interface CompliancePlan {
  readonly addedHolds: readonly Hold[];
  /** Inherited holds on traces that the previous cluster has deleted, which it could do only after releasing them. */
  readonly endedHolds: readonly Hold[];
  /** Each fits into one `erase` entry. */
  readonly deletions: readonly InheritedDeletion[];
  /**
   * Holds that this cluster placed on traces that the previous cluster has deleted. The take-over does not delete these
   * traces.
   */
  readonly conflicts: readonly Hold[];
}

export interface ComplianceInput {
  readonly published: readonly PublishedState[];
  readonly holds: readonly Hold[];
  /** Holds from a journal that this cluster does not continue. */
  readonly otherHolds: readonly Hold[];
  /** The names of the files that are new to the journal. */
  readonly newNames: readonly string[];
  readonly erased: Pick<TombstoneSet, 'has'>;
  /** The last entries of the previous clusters' logs whose holds this cluster inherited in full. */
  readonly inheritedLogs: readonly LogVersion[];
  /** Holds placed up to this time came from the previous cluster. */
  readonly inheritedAtMs: number;
  readonly nowMs: number;
}

/** The ticket for a copy of a held trace whose hold is unknown. Without a hold, the copy would expire at once. */
export const unknownHoldTicket = 'held by the previous cluster';

const toIdBytes = (traceId: string): Uint8Array => Buffer.from(traceId, 'hex');

/**
 * Whether a log that ends at `end` contains the entries that `published` was derived from (Leader Completeness and Log
 * Matching). Comparing indexes is not enough: the log of a deposed leader can be longer and still lack a committed
 * hold.
 */
const isCoveredBy = (published: LogVersion, end: LogVersion): boolean =>
  end.epoch === published.epoch && end.term >= published.term && end.index >= published.index;

export function planCompliance(input: ComplianceInput): CompliancePlan {
  const { published, holds, erased, inheritedAtMs, nowMs } = input;
  const parts = published.flatMap((state) =>
    state.kind === 'deletions' ? decodeDeletions(state.list, 'the published list of deletions').parts : [],
  );
  const deleted = toTraceSet(Buffer.concat(parts.map(({ traceIds }) => traceIds)));
  const affected = holds.filter(({ traceId }) => deleted.has(toIdBytes(traceId)));
  const conflicts = affected.filter(({ sinceMs }) => sinceMs > inheritedAtMs);
  const exempt = toTraceSet(Buffer.concat(conflicts.map(({ traceId }) => toIdBytes(traceId))));

  const deletions = parts.flatMap(({ traceIds, isLast, spans, ticket, by, atMs }) => {
    const ids: Uint8Array[] = [];
    for (let offset = 0; offset < traceIds.length; offset += traceIdBytes)
      if (!erased.has(traceIds, offset) && !exempt.has(traceIds, offset))
        ids.push(traceIds.subarray(offset, offset + traceIdBytes));
    // Every part of a deletion carries the total span count, so count it only once.
    return ids.length === 0 ? [] : [{ traceIds: Buffer.concat(ids), spans: isLast ? spans : 0, ticket, by, atMs }];
  });

  // A list that the inherited log covers adds nothing, and may be stale: it would restore a hold that has since been
  // released.
  const newerHolds = published.flatMap((state) =>
    state.kind === 'holds' && !input.inheritedLogs.some((end) => isCoveredBy(state.asOf, end)) ? state.holds : [],
  );
  const previousHolds = [...input.otherHolds, ...newerHolds];
  const heldIds = new Set([...holds, ...previousHolds].map(({ traceId }) => traceId));
  const impliedHolds = input.newNames
    .flatMap((name) => parseHeldTraceId(name) ?? [])
    .filter((traceId) => !heldIds.has(traceId))
    .map((traceId) => ({ traceId, ticket: unknownHoldTicket, sinceMs: Math.round(nowMs), by: 'take-over' }));
  const addedHolds = findMissingHolds(holds, [...previousHolds, ...impliedHolds]).filter(
    ({ traceId }) => !deleted.has(toIdBytes(traceId)) && !erased.has(toIdBytes(traceId)),
  );
  return { addedHolds, endedHolds: affected.filter((hold) => !conflicts.includes(hold)), deletions, conflicts };
}
