/** The spans of a segment that a scan selects. */
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { LogIndex } from '../../raft/types.ts';
import { entryColumn } from '../../store/segments/columns.ts';
import type { SegmentReader } from '../../store/segments/segment.ts';
import { no, type SlotVerdicts, toVerdictArray } from '../filter/slot-verdicts.ts';

export interface ColumnSelection {
  readonly reader: SegmentReader;
  /** Never the constant `no`. It must not be changed. */
  readonly verdicts: SlotVerdicts;
}

/** Only the verdicts for the spans in `blocks` are meaningful. */
export interface Selection extends ColumnSelection {
  readonly blocks: readonly LogIndex[];
}

/** Returns the selection with `no` for the spans outside its blocks. */
export function* restrictToBlocks({ reader, blocks, verdicts }: Selection): WaitingJob<ColumnSelection> {
  const { first, last } = reader.segment;
  const flags = new Uint8Array(last - first + 1);
  for (const index of blocks) flags[index - first] = 1;
  return { reader, verdicts: yield* restrictToEntries(reader, verdicts, flags) };
}

/** Returns the verdicts with `no` for the spans whose entry has the flag 0. The other flags must be 1. */
export function* restrictToEntries(
  reader: SegmentReader,
  verdicts: SlotVerdicts,
  flags: Uint8Array,
): WaitingJob<SlotVerdicts> {
  if (!flags.includes(0)) return verdicts;
  const { entries } = yield* reader.read(entryColumn);
  const restricted = toVerdictArray(verdicts, entries.length);
  return applyFlags(restricted, entries, flags) ? restricted : verdicts;
}

/** Returns whether any slot has the flag 0. */
function applyFlags(verdicts: Uint8Array, entries: Uint16Array, flags: Uint8Array): boolean {
  let intersection = 1;
  for (let slot = 0; slot < entries.length; slot += 1) {
    const flag = flags[entries[slot] as number] as number;
    verdicts[slot] = (verdicts[slot] as number) & -flag;
    intersection &= flag;
  }
  return intersection === 0;
}

/** Sets the flag of each entry that has a span whose verdict is not `no`. */
export function* markEntries(reader: SegmentReader, verdicts: SlotVerdicts, flags: Uint8Array): WaitingJob<void> {
  if (verdicts === no) return;
  const { entries } = yield* reader.read(entryColumn);
  setFlags(entries, verdicts, flags);
}

function setFlags(entries: Uint16Array, verdicts: SlotVerdicts, flags: Uint8Array): void {
  for (let slot = 0; slot < entries.length; slot += 1)
    if (typeof verdicts === 'number' || verdicts[slot] !== no) flags[entries[slot] as number] = 1;
}

/** Returns those of the selection's blocks that have a selected span. */
export function* listSelectedBlocks({ reader, blocks, verdicts }: Selection): WaitingJob<readonly LogIndex[]> {
  if (typeof verdicts === 'number') return blocks;
  const { first, last } = reader.segment;
  const flags = new Uint8Array(last - first + 1);
  yield* markEntries(reader, verdicts, flags);
  return blocks.filter((index) => flags[index - first] === 1);
}
