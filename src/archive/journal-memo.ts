/**
 * Memoizes values that are derived from the archive journal, whose replay takes time proportional to the archive's whole
 * history. `ArchiveJournal` replaces its `entries` array on every change, so the array identifies a version of the journal.
 */
import type { JournalEntry } from '../store/log/archive-journal.ts';

/** `derive` must depend only on the entries. Callers share its result, and must not modify it. */
export function memoizeByJournal<Value>(
  derive: (entries: readonly JournalEntry[]) => Value,
): (entries: readonly JournalEntry[]) => Value {
  const cache = new WeakMap<readonly JournalEntry[], { readonly entryCount: number; readonly value: Value }>();
  return (entries) => {
    const cached = cache.get(entries);
    // The type also admits a mutable array, to which its owner may have appended.
    if (cached?.entryCount === entries.length) return cached.value;
    const value = derive(entries);
    cache.set(entries, { entryCount: entries.length, value });
    return value;
  };
}
