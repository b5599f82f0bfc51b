/** Rules out blocks by the indexes of their runs, for a scan that must read the matching spans from their packs. */
import type { EntryRange } from '../../store/packs/pack-format.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ViewWindow } from '../read-view.ts';
import { findRunEntriesTask } from '../tasks/scan-tasks.ts';
import type { ScanDispatcher } from './scan-dispatcher.ts';

/** Whether a condition tests values, which rule out few blocks by their summaries. */
export function testsValues(condition: SpanCondition): boolean {
  const stack = [condition];
  for (let node = stack.pop(); node !== undefined; node = stack.pop()) {
    if (node.kind === 'attribute' || node.kind === 'text' || node.kind === 'span-id' || node.kind === 'status-message')
      return true;
    if ('operands' in node) for (const operand of [node.operands].flat()) stack.push(operand);
  }
  return false;
}

export class RunEntryFilter {
  readonly #dispatcher: ScanDispatcher;
  /** A flag for each entry that may match, or null if the index is unusable. */
  readonly #flags = new WeakMap<EntryRange, Promise<Uint8Array | null>>();

  constructor(dispatcher: ScanDispatcher) {
    this.#dispatcher = dispatcher;
  }

  /** Returns a test for the entries of a window that may have a selected span, or null if none of them has. */
  async findEntries(window: ViewWindow): Promise<((index: number) => boolean) | null> {
    const { first, last } = window;
    const runs = window.packs?.runs?.list(first, last) ?? [];
    if (runs.length === 0) return () => true;
    const mayMatch = new Uint8Array(last - first + 1).fill(1);
    for (const run of runs) {
      const flags = await this.#flags.getOrInsertComputed(run, () =>
        this.#dispatcher.runOnIndexes({ task: findRunEntriesTask, params: null }, [{ run, window, entryRanges: [] }]),
      );
      const start = Math.max(first, run.first);
      if (flags !== null) mayMatch.set(flags.subarray(start - run.first, last + 1 - run.first), start - first);
    }
    return mayMatch.includes(1) ? (index) => mayMatch[index - first] === 1 : null;
  }
}
