/** The spans of a pack that a scan selects, for the code that goes on to read the pack's rows. */
import type { LogIndex } from '../../raft/types.ts';
import type { SegmentReader } from '../../store/segments/segment.ts';

/** One verdict (see vector/vector-constants.ts) per slot, or a single one that applies to all slots. */
export type SlotVerdicts = Uint8Array | number;

/** Only the verdicts for the spans in `blocks` are meaningful. */
export interface Selection {
  readonly reader: SegmentReader;
  readonly blocks: readonly LogIndex[];
  /** Never the constant `no`. It must not be changed. */
  readonly verdicts: SlotVerdicts;
}

/** Returns a new array with one verdict per slot. */
export const toVerdictArray = (verdicts: SlotVerdicts, slotCount: number): Uint8Array =>
  typeof verdicts === 'number' ? new Uint8Array(slotCount).fill(verdicts) : verdicts.slice();
