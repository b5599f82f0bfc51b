/** Locates the deleted spans and the marked duplicates of a segment. Tombstones and marks stay on the main thread. */
import { traceIdBytes } from '../../otlp/constants.ts';
import { readTenant } from '../../otlp/provenance.ts';
import { type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import type { LogIndex } from '../../raft/types.ts';
import { getScope } from '../../store/blocks/scope-table.ts';
import type { BlockMarks } from '../../store/index/duplicate-marks.ts';
import type { Pack } from '../../store/packs/pack.ts';
import { PackedBlock } from '../../store/packs/packed-block.ts';
import { traceColumn } from '../../store/segments/columns.ts';
import type { Column, SegmentReader } from '../../store/segments/segment.ts';
import { readPackedKeys } from '../../store/segments/span-keys.ts';
import type { MarkedBlock, ScanHost, TenantTrace } from './scan-protocol.ts';

export function* findDeletedSlots(reader: SegmentReader, host: ScanHost): WaitingJob<number[]> {
  const { fingerprints } = yield* reader.read(traceColumn);
  const traces = yield* waitFor(host.findDeletedFingerprints(fingerprints));
  if (traces.length === 0) return [];
  const { rows, scopes, assembler, traceIds } = yield* reader.openPack();
  const [candidates, slots]: [TenantTrace[], number[][]] = [[], []];
  for (const trace of traces) {
    const traceId = new Uint8Array(traceIds.subarray(traceIdBytes * trace, traceIdBytes * (trace + 1)));
    // Another tenant can use the same trace ID.
    const rowsByTenant = Map.groupBy(
      rows.rowsByTrace.subarray(rows.traceFirstRow[trace], rows.traceFirstRow[trace + 1]),
      (row) => readTenant(getScope(scopes, assembler.getScopeNumber(row))),
    );
    for (const [tenant, tenantRows] of rowsByTenant) {
      candidates.push({ traceId, tenant });
      slots.push(tenantRows.map((row) => rows.rowSlot[row] as number));
    }
  }
  const areDeleted = yield* waitFor(host.areDeleted(candidates));
  return slots.filter((_, position) => areDeleted[position]).flat();
}

/** The marks of one block, located in a segment. */
interface MarkColumn extends Column {
  readonly slots: Uint32Array;
  readonly originals: Float64Array;
  readonly originalsOfWriter: Float64Array;
  readonly supersededBy: Float64Array;
}

/** Returns the slots of the spans that have an earlier copy, or a superseding version, which has not expired. */
export function* findCopies(
  reader: SegmentReader,
  blocks: readonly MarkedBlock[],
  readMarks: (index: LogIndex) => Promise<BlockMarks['marks']>,
): WaitingJob<number[]> {
  const copies: number[] = [];
  for (const block of blocks) {
    const { expiredThrough, isPerWriter, keepsVersions } = block;
    const column = yield* readMarkColumn(reader, block, readMarks);
    const originals = isPerWriter ? column.originalsOfWriter : column.originals;
    for (let mark = 0; mark < originals.length; mark += 1) {
      const isSuperseded = !keepsVersions && (column.supersededBy[mark] as number) > expiredThrough;
      if (isSuperseded || (originals[mark] as number) > expiredThrough) copies.push(column.slots[mark] as number);
    }
  }
  return copies;
}

export const readMarkColumn = (
  reader: SegmentReader,
  { index, version }: MarkedBlock,
  readMarks: (index: LogIndex) => Promise<BlockMarks['marks']>,
): WaitingJob<MarkColumn> =>
  reader.read({
    key: `marks ${index} ${version}`,
    *build(pack) {
      return locateMarks(pack, index, yield* waitFor(readMarks(index)));
    },
  });

/** A mark has no span if its trace has been purged. */
function locateMarks(pack: Pack, index: LogIndex, marks: BlockMarks['marks']): MarkColumn {
  const block = PackedBlock.open(pack, index);
  const slotsByKey = new Map(marks.map(({ key }): [number, number[]] => [key, []]));
  if (block !== null) {
    const { start } = block.getRows();
    for (const [position, key] of readPackedKeys(block).keys.entries())
      slotsByKey.get(key)?.push(pack.rows.rowSlot[start + position] as number);
  }
  const located = marks.filter(({ key, ordinal }) => slotsByKey.get(key)?.[ordinal] !== undefined);
  const slots = Uint32Array.from(located, ({ key, ordinal }) => slotsByKey.get(key)?.[ordinal] as number);
  const originals = Float64Array.from(located, ({ original }) => original);
  const originalsOfWriter = Float64Array.from(located, ({ originalOfWriter }) => originalOfWriter);
  const supersededBy = Float64Array.from(located, (mark) => mark.supersededBy);
  return {
    slots,
    originals,
    originalsOfWriter,
    supersededBy,
    memoryBytes: slots.byteLength + 3 * originals.byteLength,
  };
}
