/** Reads the hard state of a stopped node from its file. */
import type { Disk } from '../platform/platform.ts';
import { type HardState, hardStateSlots, readHardState } from '../store/log/hard-state.ts';

type HardStateProblem = ReturnType<typeof readHardState>['problem'];

/** Returns null if no copy is readable. `onProblem` receives the condition of the file's copies. */
export async function readStoredHardState(
  disk: Disk,
  onProblem?: (problem: HardStateProblem) => void,
): Promise<HardState | null> {
  const file = await disk.openSlotFile('hard-state', hardStateSlots);
  try {
    const { newest, problem } = readHardState(await file.read());
    onProblem?.(problem);
    return newest?.state ?? null;
  } finally {
    await file.close();
  }
}
