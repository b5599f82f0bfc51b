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

/**
 * Replays the journal into a state. If the journal has only grown since the last call, only its new entries are applied.
 * The state is thus changed by later calls, so a caller must copy what it keeps.
 */
export function foldJournal<State>(
  create: () => State,
  apply: (state: State, entry: JournalEntry) => void,
): (entries: readonly JournalEntry[]) => State {
  /** By the first entry, which a snapshot replaces. */
  const folds = new WeakMap<JournalEntry, { readonly applied: JournalEntry[]; readonly state: State }>();
  const replay = memoizeByJournal((entries) => {
    const state = create();
    for (const entry of entries) apply(state, entry);
    return state;
  });
  const countCommonEntries = (a: readonly JournalEntry[], b: readonly JournalEntry[]): number => {
    let count = 0;
    while (count < a.length && a[count] === b[count]) count += 1;
    return count;
  };
  let latest: WeakRef<readonly JournalEntry[]> | undefined;
  return (entries) => {
    const [first] = entries;
    if (first === undefined) return create();
    const fold = folds.getOrInsertComputed(first, () => ({ applied: [], state: create() }));
    const { applied, state } = fold;
    if (latest?.deref() === entries && applied.length === entries.length) return state;
    if (countCommonEntries(applied, entries) < applied.length) return replay(entries);
    for (const entry of entries.slice(applied.length)) {
      apply(state, entry);
      applied.push(entry);
    }
    latest = new WeakRef(entries);
    return state;
  };
}
