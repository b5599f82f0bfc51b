/**
 * Derives the sections of a run index for the IDs of traces, spans and parents. IDs are random, so each is stored as
 * rarely as a scan of one service allows:
 *
 * - Most traces cross several services. Only the first part that has a trace, which is the smallest, stores its ID, and
 *   the others refer to it. A scan of a small service therefore never reads the IDs of a large one.
 * - A parent in the same part and pack is stored as its slot. Any other is *foreign*, and is stored as its ID.
 */
import { spanIdBytes, traceIdBytes } from '../../otlp/constants.ts';
import { ByteKeys } from '../byte-keys.ts';
import { firstParentSlotCode, foreignParentCode, noParentCode } from '../packs/pack-constants.ts';
import { toDataView } from '../record.ts';
import { listSlotTraces } from '../segments/columns.ts';
import { runColumns } from '../segments/run-columns.ts';
import { encodeDeltas } from '../segments/slot-encodings.ts';
import { ByteWriter } from '../varint.ts';
import type { SectionSink } from './run-format.ts';
import { type PlacedPack, type RunSlots, scatterIds, type SlotRange } from './run-slots.ts';
import { encodeValueFilter, hashWords } from './run-value-filter.ts';

type Job = Generator<void, void, void>;

export function* deriveTraceSections({ packs, parts, slotScopes }: RunSlots, add: SectionSink): Job {
  const ids = new ByteKeys();
  const slotTraces = new Uint32Array(slotScopes.length);
  for (const placed of packs) {
    const { traceIds } = placed.pack;
    const numbers = new Uint32Array(traceIds.length / traceIdBytes).map((_, trace) =>
      ids.add(traceIds, trace * traceIdBytes, (trace + 1) * traceIdBytes),
    );
    scatterIds(placed, listSlotTraces(placed.pack), numbers, slotTraces);
    yield;
  }
  const owners = new Uint32Array(ids.size).fill(parts.length);
  const positions = new Uint32Array(ids.size);
  for (const [part, { start, end }] of parts.entries()) {
    const codes = slotTraces.subarray(start, end);
    const traces = renumberTraces(codes, ids.size);
    const owned = traces.filter((trace) => owners[trace] === parts.length);
    const ownedIds = new Uint8Array(traceIdBytes * owned.length);
    for (const [position, trace] of owned.entries()) {
      owners[trace] = part;
      positions[trace] = position;
      ownedIds.set(ids.get(trace), traceIdBytes * position);
    }
    const pick = (values: Uint32Array): Uint32Array => traces.map((trace) => values[trace] as number);
    add({ column: runColumns.slotTraces, part, raw: encodeDeltas(codes) });
    add({ column: runColumns.traceReferences, part, raw: encodeTraceReferences(pick(owners), pick(positions)) });
    add({ column: runColumns.traceIds, part, raw: ownedIds });
    yield;
  }
}

/** Returns the distinct traces in ascending order, and replaces each code with its position among them. */
function renumberTraces(codes: Uint32Array, traceCount: number): Uint32Array {
  const numbers = new Uint32Array(traceCount);
  const traces = new Uint32Array(Math.min(traceCount, codes.length));
  for (let slot = 0; slot < codes.length; slot += 1) numbers[codes[slot] as number] = 1;
  let count = 0;
  for (let trace = 0; trace < traceCount; trace += 1) {
    if (numbers[trace] === 0) continue;
    traces[count] = trace;
    numbers[trace] = count;
    count += 1;
  }
  for (let slot = 0; slot < codes.length; slot += 1) codes[slot] = numbers[codes[slot] as number] as number;
  return traces.subarray(0, count);
}

/** Per trace of a part: the part that stores its ID, and the position there, which ascends for each owner. */
export function encodeTraceReferences(owners: Uint32Array, positions: Uint32Array): Uint8Array {
  const nextPositions: number[] = [];
  const skips = positions.map((position, trace) => {
    const skip = position - (nextPositions[owners[trace] as number] ?? 0);
    nextPositions[owners[trace] as number] = position + 1;
    return skip;
  });
  const writer = new ByteWriter();
  writer.writeVarint(owners.length);
  writer.writeVarints(owners);
  writer.writeVarints(skips);
  return writer.bytes;
}

/** An ID is two words. */
interface SlotIds {
  readonly spanIds: Int32Array;
  readonly parentIds: Int32Array;
  /** Per slot: that of its parent, `noParent` or `parentOutsidePack`. */
  readonly parentSlots: Int32Array;
}

const noParent = -2;
/** Equal to the run slot of a span that the index does not cover. */
const parentOutsidePack = -1;

export function* deriveSpanIdSections({ packs, parts, slotScopes }: RunSlots, add: SectionSink): Job {
  const ids: SlotIds = {
    spanIds: new Int32Array(2 * slotScopes.length),
    parentIds: new Int32Array(2 * slotScopes.length),
    parentSlots: new Int32Array(slotScopes.length),
  };
  for (const placed of packs) {
    scatterSpanIds(placed, ids);
    yield;
  }
  add({ column: runColumns.spanIdFilter, part: 0, raw: encodeValueFilter(hashIds(ids)) });
  for (const [part, range] of parts.entries()) {
    const spanIds = new Uint8Array(ids.spanIds.buffer).subarray(spanIdBytes * range.start, spanIdBytes * range.end);
    const { codes, foreignIds } = encodeParents(ids, range);
    add({ column: runColumns.spanIds, part, raw: spanIds });
    add({ column: runColumns.parents, part, raw: codes });
    if (foreignIds.length > 0) add({ column: runColumns.foreignParentIds, part, raw: foreignIds });
    yield;
  }
}

/** Hashes the ID of each span, and of each parent that may not be one of those. */
function hashIds({ spanIds, parentIds, parentSlots }: SlotIds): Int32Array {
  const hashes = new Int32Array(2 * parentSlots.length);
  const hashAt = (ids: Int32Array, slot: number): number =>
    hashWords(ids[2 * slot] as number, ids[2 * slot + 1] as number);
  let count = 0;
  for (let slot = 0; slot < parentSlots.length; slot += 1) {
    hashes[count] = hashAt(spanIds, slot);
    count += 1;
    if (parentSlots[slot] !== parentOutsidePack) continue;
    hashes[count] = hashAt(parentIds, slot);
    count += 1;
  }
  return hashes.subarray(0, count);
}

function scatterSpanIds({ pack, runSlots }: PlacedPack, { spanIds, parentIds, parentSlots }: SlotIds): void {
  const { rowCount, rowSlot, rowParent } = pack.rows;
  const source = toDataView(pack.spanIds);
  for (let row = 0; row < rowCount; row += 1) {
    const slot = runSlots[rowSlot[row] as number] as number;
    if (slot < 0) continue;
    spanIds[2 * slot] = source.getInt32(spanIdBytes * row, true);
    spanIds[2 * slot + 1] = source.getInt32(spanIdBytes * row + 4, true);
    const parent = rowParent[row] as number;
    if (parent < 0) {
      parentSlots[slot] = noParent;
      continue;
    }
    parentIds[2 * slot] = source.getInt32(spanIdBytes * parent, true);
    parentIds[2 * slot + 1] = source.getInt32(spanIdBytes * parent + 4, true);
    parentSlots[slot] = parent < rowCount ? (runSlots[rowSlot[parent] as number] as number) : parentOutsidePack;
  }
}

/** Returns one code per slot (see pack-constants.ts), and the IDs of the foreign parents. Overwrites `parentIds`. */
function encodeParents(
  { parentIds, parentSlots }: SlotIds,
  { start, end }: SlotRange,
): Readonly<Record<'codes' | 'foreignIds', Uint8Array>> {
  const codes = new Uint32Array(end - start).fill(noParentCode);
  let foreignEnd = start;
  for (let slot = start, previous = start; slot < end; slot += 1) {
    const parent = parentSlots[slot] as number;
    if (parent >= start && parent < end) {
      const distance = parent - previous;
      codes[slot - start] = firstParentSlotCode + ((distance << 1) ^ (distance >> 31));
      previous = parent;
    } else if (parent !== noParent) {
      codes[slot - start] = foreignParentCode;
      parentIds[2 * foreignEnd] = parentIds[2 * slot] as number;
      parentIds[2 * foreignEnd + 1] = parentIds[2 * slot + 1] as number;
      foreignEnd += 1;
    }
  }
  const writer = new ByteWriter();
  writer.writeVarints(codes);
  const foreignIds = new Uint8Array(parentIds.buffer).subarray(spanIdBytes * start, spanIdBytes * foreignEnd);
  return { codes: writer.bytes, foreignIds };
}
