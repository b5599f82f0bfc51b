/**
 * Decides which holds and deletions a take-over must add, because the previous cluster made them after the end of the
 * restored log. Performs no I/O.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import type { TraceSet } from '../../store/blocks/trace-removal.ts';
import { getClusterEpoch } from '../../store/epoch.ts';
import { hasTrace, toTraceSet } from '../../store/tombstone-set.ts';
import type { Hold } from '../../store/log/archive-record.ts';
import { decodeDeletions } from '../../store/log/deletion-list.ts';
import { getDeletionTenant, type TombstoneRecord } from '../../store/log/tombstone-record.ts';
import { findMissingHolds, formatHeldTraceKey } from '../../store/log/hold-list.ts';
import { parseHeldTrace } from '../file-name.ts';
import type { LogVersion, PublishedState } from '../location-control.ts';

export type InheritedDeletion = Pick<TombstoneRecord, 'tenant' | 'traceIds' | 'spans' | 'ticket' | 'by' | 'atMs'>;

export interface CompliancePlan {
  readonly addedHolds: readonly Hold[];
  /** Inherited holds on traces that the previous cluster has deleted, which it could do only after releasing them. */
  readonly endedHolds: readonly Hold[];
  /** Each deletion fits into one tombstone entry. */
  readonly deletions: readonly InheritedDeletion[];
  /**
   * Holds on traces that a previous cluster has deleted, possibly without knowing of the hold. The take-over does not
   * delete these traces.
   */
  readonly conflicts: readonly Hold[];
  /** Holds of the previous cluster on traces that this cluster has deleted. The take-over purges these traces. */
  readonly lostHolds: readonly Hold[];
}

export interface ComplianceInput {
  readonly publishedStates: readonly PublishedState[];
  readonly holds: readonly Hold[];
  /** Holds from a journal that this cluster does not continue. */
  readonly abandonedHolds: readonly Hold[];
  /** The names of the files that are new to the journal. */
  readonly newFileNames: readonly string[];
  readonly tombstones: Pick<TraceSet, 'has'>;
  /** The last log entry of each previous cluster from which this cluster inherited a complete list of holds. */
  readonly inheritedLogEnds: readonly LogVersion[];
  /** Holds placed up to this time came from the previous cluster. */
  readonly inheritedAtMs: number;
  readonly nowMs: number;
}

/** The ticket for a copy of a held trace whose hold is unknown. Without a hold, the copy would expire at once. */
export const unknownHoldTicket = 'held by the previous cluster';

/**
 * Whether a log that ends at `logEnd` contains all entries through `publishedVersion` (Leader Completeness and Log
 * Matching). Comparing indexes is not enough: the log of a deposed leader can be longer and still lack a committed
 * hold.
 */
const isCoveredBy = (publishedVersion: LogVersion, logEnd: LogVersion): boolean =>
  logEnd.epoch === publishedVersion.epoch &&
  logEnd.term >= publishedVersion.term &&
  logEnd.index >= publishedVersion.index;

export function planCompliance(input: ComplianceInput): CompliancePlan {
  const { publishedStates, holds, tombstones, inheritedAtMs, nowMs } = input;
  const deletionLists = publishedStates.flatMap((state) =>
    state.kind === 'deletions' ? [decodeDeletions(state.list, 'published deletion list')] : [],
  );
  const deletedTraces = toTraceSet(deletionLists.flatMap(({ parts }) => parts));
  // A deletion proves that a hold was released only if it comes from the last cluster that published its holds. An
  // earlier owner's deletion list is still in the location precisely because a hold blocked one of its deletions.
  const holdEpochs = new Set(publishedStates.flatMap((state) => (state.kind === 'holds' ? [state.asOf.epoch] : [])));
  const releasedTraces = toTraceSet(
    deletionLists.flatMap(({ clusterId, parts }) => (holdEpochs.has(getClusterEpoch(clusterId)) ? parts : [])),
  );

  // Ignore a published list of holds if an inherited log already covers it. It adds nothing, and may be stale: it would
  // restore a hold that has since been released.
  const newerHolds = publishedStates.flatMap((state) =>
    state.kind === 'holds' && !input.inheritedLogEnds.some((logEnd) => isCoveredBy(state.asOf, logEnd))
      ? state.holds
      : [],
  );
  const previousHolds = [...input.abandonedHolds, ...newerHolds];
  const heldKeys = new Set([...holds, ...previousHolds].map(formatHeldTraceKey));
  const impliedHolds = input.newFileNames
    .flatMap((name) => parseHeldTrace(name) ?? [])
    .filter((trace) => !heldKeys.has(formatHeldTraceKey(trace)))
    .map((trace) => ({ ...trace, ticket: unknownHoldTicket, sinceMs: Math.round(nowMs), by: 'take-over' }));
  const missingHolds = findMissingHolds(holds, [...previousHolds, ...impliedHolds]).filter(
    (hold) => !hasTrace(releasedTraces, hold),
  );
  const addedHolds = missingHolds.filter((hold) => !hasTrace(tombstones, hold));
  const lostHolds = missingHolds.filter((hold) => hasTrace(tombstones, hold));
  const endedHolds = holds.filter((hold) => hasTrace(releasedTraces, hold) && hold.sinceMs <= inheritedAtMs);
  const conflicts = [...holds, ...addedHolds].filter(
    (hold) => hasTrace(deletedTraces, hold) && !endedHolds.includes(hold),
  );

  const conflictingTraces = conflicts.map(({ tenant, traceId }) => ({ tenant, traceIds: Buffer.from(traceId, 'hex') }));
  const deletions = deletionLists.flatMap((list, position) => {
    // The lists of successive owners overlap.
    const exemptTraces = toTraceSet([
      ...conflictingTraces,
      ...deletionLists.slice(0, position).flatMap(({ parts }) => parts),
    ]);
    return list.parts.flatMap((part) => {
      const { traceIds, isLast, spans, ticket, by, atMs } = part;
      const tenant = getDeletionTenant(part);
      const newTraceIds: Uint8Array[] = [];
      for (let offset = 0; offset < traceIds.length; offset += traceIdBytes)
        if (!tombstones.has(traceIds, offset, tenant) && !exemptTraces.has(traceIds, offset, tenant))
          newTraceIds.push(traceIds.subarray(offset, offset + traceIdBytes));
      // Every part of a deletion carries the total span count, so count it only once.
      return newTraceIds.length === 0
        ? []
        : [{ tenant: part.tenant, traceIds: Buffer.concat(newTraceIds), spans: isLast ? spans : 0, ticket, by, atMs }];
    });
  });
  return { addedHolds, endedHolds, deletions, conflicts, lostHolds };
}
