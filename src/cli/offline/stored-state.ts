/** The hard state of a stopped node, as its file holds it. */
import type { Disk } from '../../platform/platform.ts';
import { type HardState, hardStateSlots, readHardState } from '../../store/log/hard-state.ts';

type Problem = ReturnType<typeof readHardState>['problem'];

/** null: there is none that can be read. `onProblem` gets what is wrong with its copies. */
export async function storedState(disk: Disk, onProblem?: (problem: Problem) => void): Promise<HardState | null> {
  const file = await disk.openSlotFile('hard-state', hardStateSlots);
  try {
    const { newest, problem } = readHardState(await file.read());
    onProblem?.(problem);
    return newest?.state ?? null;
  } finally {
    await file.close();
  }
}
