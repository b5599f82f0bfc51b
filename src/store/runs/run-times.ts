/**
 * Derives the sections of a run index for times. A start is stored as a tick (see `toTick`), which compresses well and
 * decides most time steps, and the fraction of its second. An end is stored as a duration.
 */
import { buildEntryColumn, listDurations, listStarts } from '../segments/columns.ts';
import { runColumns } from '../segments/run-columns.ts';
import { encodeDeltas, encodeDurations, encodeFractions } from '../segments/slot-encodings.ts';
import { ByteWriter } from '../varint.ts';
import type { SectionSink, TickRange } from './run-format.ts';
import { type PlacedPack, type RunSlots, scatter } from './run-slots.ts';

/** Ranges of start times are split at gaps of over a minute, but only at the widest ones. */
const minGapTicks = 120;
const maxStartRanges = 8;
/** A double rounds longer durations. */
const maxExactDurationNs = 2 ** 52;

export interface StartRanges {
  readonly ofRun: readonly TickRange[];
  readonly byPart: readonly TickRange[];
}

/** An end that the start and the duration of its span do not give: one before the start, or months after it. */
interface IrregularEnd {
  readonly slot: number;
  /** The low and the high 32 bits of the time in ns. */
  readonly words: Uint32Array;
}

export function* deriveTimeSections(
  { packs, parts, slotScopes, isCovered }: RunSlots,
  add: SectionSink,
): Generator<void, StartRanges, void> {
  const ticks = new Float64Array(slotScopes.length);
  const fractionsNs = new Uint32Array(slotScopes.length);
  const durationsNs = new Float64Array(slotScopes.length);
  const entries = new Uint32Array(slotScopes.length);
  const entryTimesMs = new Float64Array(isCovered.length);
  const irregularEnds: IrregularEnd[] = [];
  for (const placed of packs) {
    const { pack } = placed;
    const entryColumn = buildEntryColumn(pack);
    const entryOffset = pack.first - (packs[0]?.pack.first ?? 0);
    entryTimesMs.set(entryColumn.timesMs, entryOffset);
    scatter(placed, entryColumn.entries, entries, entryOffset);
    const starts = listStarts(pack);
    scatter(placed, starts.ticks, ticks);
    scatter(placed, starts.fractionsNs, fractionsNs);
    const packDurationsNs = listDurations(pack);
    scatter(placed, packDurationsNs, durationsNs);
    addIrregularEnds(placed, packDurationsNs, irregularEnds);
    yield;
  }
  add({ column: runColumns.entryTimes, part: 0, raw: encodeDeltas(entryTimesMs) });
  for (const [part, { start, end }] of parts.entries()) {
    const { sizes, bits } = encodeDurations(durationsNs.subarray(start, end));
    add({ column: runColumns.entries, part, raw: encodeDeltas(entries.subarray(start, end)) });
    add({ column: runColumns.starts, part, raw: encodeDeltas(ticks.subarray(start, end)) });
    add({ column: runColumns.startFractions, part, raw: encodeFractions(fractionsNs.subarray(start, end)) });
    add({ column: runColumns.durationSizes, part, raw: sizes });
    add({ column: runColumns.durationBits, part, raw: bits });
    const ends = irregularEnds.filter(({ slot }) => slot >= start && slot < end);
    if (ends.length > 0) add({ column: runColumns.irregularEnds, part, raw: encodeIrregularEnds(ends, start) });
    yield;
  }
  return {
    ofRun: listStartRanges(ticks),
    byPart: parts.map(({ start, end }) => findRange(ticks.subarray(start, end))),
  };
}

function addIrregularEnds({ pack, runSlots }: PlacedPack, durationsNs: Float64Array, ends: IrregularEnd[]): void {
  const { rowCount, rowSlot, startTimes, endTimes } = pack.rows;
  for (let row = 0; row < rowCount; row += 1) {
    const durationNs = durationsNs[rowSlot[row] as number] as number;
    if (durationNs > 0 && durationNs < maxExactDurationNs) continue;
    const isInstant = endTimes[2 * row] === startTimes[2 * row] && endTimes[2 * row + 1] === startTimes[2 * row + 1];
    const slot = runSlots[rowSlot[row] as number] as number;
    if (!isInstant && slot >= 0) ends.push({ slot, words: endTimes.subarray(2 * row, 2 * row + 2) });
  }
}

/** Per end: its slot in the part, and the time as a little-endian u64. */
function encodeIrregularEnds(ends: readonly IrregularEnd[], firstSlot: number): Uint8Array {
  const writer = new ByteWriter();
  for (const { slot, words } of ends) {
    writer.writeVarint(slot - firstSlot);
    writer.writeBytes(new Uint8Array(words.buffer, words.byteOffset, words.byteLength));
  }
  return writer.bytes;
}

function findRange(ticks: Float64Array): TickRange {
  let min = Infinity;
  let max = 0;
  for (let slot = 0; slot < ticks.length; slot += 1) {
    min = Math.min(min, ticks[slot] as number);
    max = Math.max(max, ticks[slot] as number);
  }
  return { min, max };
}

function listStartRanges(ticks: Float64Array): TickRange[] {
  const distinct = new Set<number>();
  for (let slot = 0; slot < ticks.length; slot += 1)
    if (slot === 0 || ticks[slot] !== ticks[slot - 1]) distinct.add(ticks[slot] as number);
  const sorted = Float64Array.from(distinct).toSorted();
  const getGap = (position: number): number => (sorted[position] as number) - (sorted[position - 1] ?? -Infinity);
  const firsts = [...sorted.keys().filter((position) => getGap(position) > minGapTicks)]
    .toSorted((a, b) => getGap(b) - getGap(a))
    .slice(0, maxStartRanges)
    .toSorted((a, b) => a - b);
  return firsts.map((first, range) => ({
    min: sorted[first] as number,
    max: sorted[(firsts[range + 1] ?? sorted.length) - 1] as number,
  }));
}
