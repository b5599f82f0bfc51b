/** Decides which holds and deletions a take-over must add, because the previous cluster made them after the restored log ends. Pure. */
import { traceIdBytes } from '../otlp/constants.ts';
import { type TombstoneSet, toTraceSet } from '../store/tombstone-set.ts';
import type { Hold } from '../store/log/archive-record.ts';
import { decodeDeletions } from '../store/log/deletion-list.ts';
import type { TombstoneRecord } from '../store/log/tombstone-record.ts';
import { findMissingHolds } from '../store/log/hold-list.ts';
import { traceInName } from './file-name.ts';
import type { LogVersion, PublishedState } from './location-control.ts';

export type CarriedDeletion = Pick<TombstoneRecord, 'traceIds' | 'spans' | 'ticket' | 'by' | 'atMs'>;

export interface CompliancePlan {
  readonly addedHolds: readonly Hold[];
  /** Inherited holds on traces that the previous cluster has deleted, which it could do only after releasing them. */
  readonly endedHolds: readonly Hold[];
  /** Each fits into one `erase` entry. */
  readonly deletions: readonly CarriedDeletion[];
  /** Holds that this cluster placed on traces that the previous one has deleted. These traces are not deleted. */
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
  /** Holds up to this time came from the previous cluster. */
  readonly inheritedAtMs: number;
  readonly nowMs: number;
}

/** The ticket for a copy of a held trace whose hold is unknown. Without a hold, the copy would expire at once. */
export const unknownHoldTicket = 'held by the previous cluster';

const idBytes = (traceId: string): Uint8Array => Buffer.from(traceId, 'hex');

/**
 * Whether a log that ends at `end` contains the entries that `published` was derived from (Leader Completeness and Log Matching). The index
 * alone does not decide it: the log of a deposed leader can be longer, and still lack a committed hold.
 */
const isCoveredBy = (published: LogVersion, end: LogVersion): boolean =>
  end.epoch === published.epoch && end.term >= published.term && end.index >= published.index;

export function planCompliance(input: ComplianceInput): CompliancePlan {
  const { published, holds, erased, inheritedAtMs, nowMs } = input;
  const parts = published.flatMap((state) =>
    state.kind === 'deletions' ? decodeDeletions(state.list, 'the published list of deletions').parts : [],
  );
  const deleted = toTraceSet(Buffer.concat(parts.map(({ traceIds }) => traceIds)));
  const affected = holds.filter(({ traceId }) => deleted.has(idBytes(traceId)));
  const conflicts = affected.filter(({ sinceMs }) => sinceMs > inheritedAtMs);
  const spared = toTraceSet(Buffer.concat(conflicts.map(({ traceId }) => idBytes(traceId))));

  const deletions = parts.flatMap(({ traceIds, isLast, spans, ticket, by, atMs }) => {
    const ids: Uint8Array[] = [];
    for (let at = 0; at < traceIds.length; at += traceIdBytes)
      if (!erased.has(traceIds, at) && !spared.has(traceIds, at)) ids.push(traceIds.subarray(at, at + traceIdBytes));
    // Every part of a deletion has the span count of all its parts.
    return ids.length === 0 ? [] : [{ traceIds: Buffer.concat(ids), spans: isLast ? spans : 0, ticket, by, atMs }];
  });

  // A list that the inherited log covers adds nothing, and may be stale: it would bring back a hold that was released since.
  const newerHolds = published.flatMap((state) =>
    state.kind === 'holds' && !input.inheritedLogs.some((end) => isCoveredBy(state.asOf, end)) ? state.holds : [],
  );
  const known = [...input.otherHolds, ...newerHolds];
  const held = new Set([...holds, ...known].map(({ traceId }) => traceId));
  const implied = input.newNames
    .flatMap((name) => traceInName(name) ?? [])
    .filter((traceId) => !held.has(traceId))
    .map((traceId) => ({ traceId, ticket: unknownHoldTicket, sinceMs: Math.round(nowMs), by: 'take-over' }));
  const addedHolds = findMissingHolds(holds, [...known, ...implied]).filter(
    ({ traceId }) => !deleted.has(idBytes(traceId)) && !erased.has(idBytes(traceId)),
  );
  return { addedHolds, endedHolds: affected.filter((hold) => !conflicts.includes(hold)), deletions, conflicts };
}
