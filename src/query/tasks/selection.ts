/** The spans of a segment that a scan selects. */
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { LogIndex } from '../../raft/types.ts';
import { entryColumn } from '../../store/segments/columns.ts';
import type { SegmentReader } from '../../store/segments/segment.ts';
import { no, type SlotVerdicts, toVerdictArray } from '../filter/slot-verdicts.ts';

/** Only the verdicts for the spans in `blocks` are meaningful. */
export interface Selection {
  readonly reader: SegmentReader;
  readonly blocks: readonly LogIndex[];
  /** Never the constant `no`. It must not be changed. */
  readonly verdicts: SlotVerdicts;
}

/** Returns the verdicts with `no` for the spans outside the selection's blocks. */
export function* restrictToBlocks({ reader, blocks, verdicts }: Selection): WaitingJob<SlotVerdicts> {
  const { first, last } = reader.segment;
  if (blocks.length === last - first + 1) return verdicts;
  const { entries } = yield* reader.read(entryColumn);
  const masks = new Uint8Array(last - first + 1);
  for (const index of blocks) masks[index - first] = 0xff;
  const restricted = toVerdictArray(verdicts, entries.length);
  for (let slot = 0; slot < entries.length; slot += 1)
    restricted[slot] = (restricted[slot] as number) & (masks[entries[slot] as number] as number);
  return restricted;
}

/** Returns those of the selection's blocks that have a selected span. */
export function* listSelectedBlocks({ reader, blocks, verdicts }: Selection): WaitingJob<readonly LogIndex[]> {
  if (typeof verdicts === 'number') return blocks;
  const { first, last } = reader.segment;
  const { entries } = yield* reader.read(entryColumn);
  const entryVerdicts = new Uint8Array(last - first + 1);
  for (let slot = 0; slot < entries.length; slot += 1)
    if (verdicts[slot] !== no) entryVerdicts[entries[slot] as number] = 1;
  return blocks.filter((index) => entryVerdicts[index - first] === 1);
}
