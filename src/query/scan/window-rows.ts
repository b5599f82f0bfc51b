/** Goes through the rows of index windows, or through sums of hours where these say the same. */
import type { Executor } from '../../platform/executor.ts';
import type { SpanRows } from '../../store/blocks/span-rows.ts';
import type { ReadableWindow } from './readable-window.ts';
import type { WholeHours } from './whole-hours.ts';

/** One window stands for all whose sum it came with. */
export const sumWith = (window: ReadableWindow): object => window.hour?.sum ?? window;

/**
 * Runs a job for the rows of each window, until one returns false. Resolves with the windows whose spans nobody has counted yet.
 * `hours`: these can come as sums, under their first minute; null: none.
 */
export async function addingRows(
  windows: readonly ReadableWindow[],
  { executor }: { readonly executor: Pick<Executor, 'run'> },
  add: (rows: SpanRows, window: ReadableWindow) => Iterator<void, boolean, void>,
  hours: WholeHours | null = null,
): Promise<ReadableWindow[]> {
  const uncounted: ReadableWindow[] = [];
  /** By sum: whether it has spans of hours that are cut; null: it cannot be used. */
  const sums = new Map<object, boolean | null>();
  for (const window of windows) {
    const { hour } = window;
    let hasCut: boolean | null = null;
    if (hours !== null && hour !== null) {
      const known = sums.get(hour.sum);
      if (known === undefined) {
        const rows = await hour.rows();
        hasCut = rows && hours.hasCut(rows);
        sums.set(hour.sum, hasCut);
        if (rows !== null && !(await executor.run(add(hours.whole(rows), window)))) break;
      } else hasCut = known;
      if (hasCut === false || (hasCut === true && !hours.mayHaveCut(window.times))) continue;
    }
    const rows = await window.rows();
    if (rows === null) {
      const hasExpired = (await window.summary()) === null;
      if (!hasExpired) uncounted.push(window);
    } else if (!(await executor.run(add(hours !== null && hasCut === true ? hours.cut(rows) : rows, window)))) break;
  }
  return uncounted;
}
