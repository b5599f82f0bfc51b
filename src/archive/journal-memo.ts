/**
 * Memoizes values that are derived from a journal, whose replay takes time proportional to its size. A journal
 * replaces its `entries` array on every change, so that array, or one memoized from it, identifies a version.
 */
import type { JournalEntry } from '../store/log/archive-journal.ts';

/** `derive` must depend only on the entries. Callers share its result, and must not modify it. */
export function memoizeByJournal<Value, Item = JournalEntry>(
  derive: (entries: readonly Item[]) => Value,
): (entries: readonly Item[]) => Value {
  const cache = new WeakMap<readonly Item[], { readonly entryCount: number; readonly value: Value }>();
  return (entries) => {
    const cached = cache.get(entries);
    // The type also admits a mutable array, to which its owner may have appended.
    if (cached?.entryCount === entries.length) return cached.value;
    const value = derive(entries);
    cache.set(entries, { entryCount: entries.length, value });
    return value;
  };
}
