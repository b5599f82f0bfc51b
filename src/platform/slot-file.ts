export interface SlotLayout {
  readonly slotBytes: number;
  readonly slotCount: number;
}

/**
 * A small file of fixed-size slots, which holds the hard state outside LevelDB (rule A1 in docs/protocol.md).
 *
 * Fault model: if power fails during a write, the affected slots may contain the old bytes, the new bytes or a mixture.
 * Other slots are unaffected. Later corruption can change or erase any slot.
 */
export interface SlotFile extends SlotLayout {
  /** Returns all slots in order. A slot that was never written reads as zeros. */
  read(): Promise<Uint8Array[]>;
  /**
   * Writes consecutive slots, starting at `firstSlot`, in one synced write, and resolves once they are durable. `bytes`
   * must be a whole number of slots, and writes must not overlap in time. A failure is permanent (rule A5).
   */
  write(firstSlot: number, bytes: Uint8Array): Promise<void>;
  close(): Promise<void>;
}
