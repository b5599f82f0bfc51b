/**
 * The windows of the trace index, oldest first: those on disk, the full ones that await a flush, and the open one.
 * Together they cover consecutive log entries, and the windows on disk have consecutive numbers.
 */
import { emptyLog, type LogIndex } from '../../raft/types.ts';
import type { EntryStats } from '../log/entry.ts';
import { type EntryRange, findFirstEndingAtOrAfter } from '../packs/pack-format.ts';
import type { StoredWindow } from './index-records.ts';
import { IndexWindow } from './index-window.ts';

/** The entry range of a window, with its size and time. */
export interface WindowInfo extends EntryStats {
  readonly first: LogIndex;
  readonly last: LogIndex;
}

export class WindowList {
  stored: StoredWindow[] = [];
  full: IndexWindow[] = [];
  open = new IndexWindow(emptyLog.index, emptyLog.hash);

  get inMemory(): IndexWindow[] {
    return [...this.full, this.open];
  }
  /** The first entry that the index covers, or will cover. */
  get first(): LogIndex {
    return (this.stored[0] ?? this.full[0] ?? this.open).first;
  }
  closeOpenWindow(): void {
    const { last, lastHash } = this.open;
    this.full.push(this.open);
    this.open = new IndexWindow(last, lastHash);
  }

  /** Whether the window has been neither dropped nor replaced. */
  isCurrent(window: StoredWindow): boolean {
    return this.#find(window.number) === window;
  }

  /** Whether the window's records are still on disk, possibly those of its replacement. */
  isReadable(window: StoredWindow): boolean {
    const current = this.#find(window.number);
    return current === window || (window.replacement !== null && current?.first === window.first);
  }

  /** Returns the windows on disk that overlap any of the ranges, oldest first. */
  findStored(ranges: readonly EntryRange[]): StoredWindow[] {
    const { stored } = this;
    const windows = new Set<StoredWindow>();
    for (const { first, last } of ranges)
      for (
        let position = findFirstEndingAtOrAfter(stored, first);
        (stored[position]?.first ?? Infinity) <= last;
        position += 1
      )
        windows.add(stored[position] as StoredWindow);
    return [...windows].toSorted((a, b) => a.number - b.number);
  }

  #find(number: number): StoredWindow | undefined {
    return this.stored[number - (this.stored[0]?.number ?? 0)];
  }
}
