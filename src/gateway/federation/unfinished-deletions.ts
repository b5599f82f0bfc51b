/**
 * Finds deletions that some cells have recorded and others have not. The cells keep the IDs of deleted traces forever,
 * so a stateless gateway can complete a deletion even when the spans that matched its condition are gone.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { TombstoneTable } from '../../store/tombstone-table.ts';
import type { DeletionList } from '../../store/log/deletion-list.ts';
import { groupCompleteDeletions } from '../../store/log/tombstone-record.ts';

export interface UnfinishedDeletion {
  /** All traces of the deletion, in hex. */
  readonly traceIds: readonly string[];
  readonly spans: number;
  /** The operator's reference for the deletion, if one was given. */
  readonly ticket: string | null;
  /**
   * The traces that each cell has not deleted, keyed by cell name. A trace is listed only under the newest deletion
   * that contains it.
   */
  readonly missingByCell: ReadonlyMap<string, readonly string[]>;
}

/** Returns the unfinished deletions, newest first. The lists must be those of one tenant. Yields periodically. */
export function* findUnfinishedDeletions(
  deletionsByCell: ReadonlyMap<string, Pick<DeletionList, 'parts'>>,
): Generator<void, UnfinishedDeletion[], void> {
  const tables: { readonly cell: string; readonly table: TombstoneTable }[] = [];
  for (const [cell, { parts }] of deletionsByCell) {
    const table = new TombstoneTable();
    tables.push({ cell, table });
    for (const part of parts) {
      table.apply(part);
      yield;
    }
  }
  const deletions = [...deletionsByCell.values()]
    .flatMap(({ parts }) => groupCompleteDeletions(parts))
    .toSorted((a, b) => (b[0]?.atMs ?? 0) - (a[0]?.atMs ?? 0));
  const listedTraceIds = new Set<string>();
  const unfinishedDeletions: UnfinishedDeletion[] = [];
  for (const parts of deletions) {
    const missingByCell = new Map<string, string[]>();
    for (const { traceIds } of parts) {
      for (let offset = 0; offset < traceIds.length; offset += traceIdBytes) {
        const laggingCells = tables.filter(({ table }) => !table.has(traceIds, offset));
        if (laggingCells.length === 0) continue;
        const traceId = formatTraceId(traceIds, offset);
        if (listedTraceIds.has(traceId)) continue;
        listedTraceIds.add(traceId);
        for (const { cell } of laggingCells) {
          missingByCell.getOrInsert(cell, []).push(traceId);
        }
      }
      yield;
    }
    const [firstPart] = parts;
    if (firstPart === undefined || missingByCell.size === 0) continue;
    const traceIds = parts.flatMap((part) => formatTraceIds(part.traceIds));
    unfinishedDeletions.push({ traceIds, spans: firstPart.spans, ticket: firstPart.ticket, missingByCell });
  }
  return unfinishedDeletions;
}

const formatTraceId = (bytes: Uint8Array, offset: number): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset + offset, traceIdBytes).toString('hex');

/** Converts concatenated binary IDs to hex. */
export const formatTraceIds = (bytes: Uint8Array): string[] =>
  Array.from({ length: bytes.length / traceIdBytes }, (_, index) => formatTraceId(bytes, index * traceIdBytes));
