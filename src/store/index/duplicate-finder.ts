/**
 * Finds the copies and the superseded versions of spans, block by block in log order (rule S7 in docs/protocol.md).
 *
 * A table of recent ID keys names the block that can hold a span's previous version. An older one has the same start
 * time and trace, so the trace index is consulted only for the few spans that start within the time range of an older
 * window (see older-windows.ts). Either way, the spans are then compared (see version-search.ts).
 *
 * The search is bounded by a token bucket that every span refills. Spans for which it stops early count as uncertain.
 */
import { BoundedCache } from '../../platform/bounded-cache.ts';
import { type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import type { EntryRange } from '../packs/pack-format.ts';
import { type KeyedBlock, noKey } from '../segments/span-keys.ts';
import { type BlockMarks, type DuplicateMark, noMarks, type UnfinishedSpan } from './duplicate-marks.ts';
import { type OlderWindow, OlderWindows, type WindowSource } from './older-windows.ts';
import { RecentSpanKeys } from './recent-span-keys.ts';
import { BlockContents, VersionSearch } from './version-search.ts';

export interface DuplicateSource extends WindowSource {
  /** Resolves with the blocks that may hold a trace, in ascending order, among at least those of `windows`. */
  readonly lookup: (trace: Fingerprint, windows: readonly EntryRange[]) => Promise<readonly LogIndex[]>;
}

/** A span that may have an earlier version. */
interface Suspect {
  readonly position: number;
  /** The newest block that has its ID key, or 0. */
  readonly previous: number;
}

const matchAny = (): boolean => true;

// Testing one window's Bloom filter costs one token, and reading a block costs one for every two of its spans.
const tokensPerSpan = 4;
const tokensPerRead = 4;
const maxTokens = 2 ** 20;
/** Narrowing a window reads its spans in order, and saves lookups later. */
const tokensPerNarrowedSpan = 1 / 8;
const maxCachedBlocks = 8;
const spansPerYield = 256;

export class DuplicateFinder {
  /** The entry that `mark` expects. */
  next: LogIndex;
  readonly #source: DuplicateSource;
  readonly #recentKeys: RecentSpanKeys;
  /** The windows whose spans are not all in the table of recent keys. */
  readonly #older: OlderWindows;
  #tokens = maxTokens;
  /** The earlier blocks and the lookups of the current call of `mark`, which retains no span data afterward. */
  readonly #blocks = new BoundedCache<LogIndex, BlockContents | null | 'unreadable'>(maxCachedBlocks);
  readonly #lookups = new Map<string, readonly LogIndex[]>();

  constructor(source: DuplicateSource, first: LogIndex, recentSpanCount: number) {
    this.#source = source;
    this.next = first;
    this.#recentKeys = new RecentSpanKeys(first, recentSpanCount);
    this.#older = new OlderWindows(source);
  }

  /** Call this between two entries if the time ranges of windows have become more precise. */
  reloadWindows(): void {
    this.#older.invalidate();
  }

  /** Marks the next entry. If it throws, or the entry is unreadable, the finder must be discarded. */
  *mark(): WaitingJob<BlockMarks> {
    const block = this.next;
    this.next = asIndex(block + 1);
    const spans = yield* this.#source.readKeys(block);
    if (spans === null || spans === 'unreadable')
      return { ...noMarks, block, uncertainCount: spans === null ? 0 : Infinity };
    this.#tokens = Math.min(maxTokens, this.#tokens + tokensPerSpan * spans.keys.length);
    const suspects = this.#addKeys(block, spans);
    const contents = new BlockContents(spans);
    const marks: DuplicateMark[] = [];
    const completedSpans: UnfinishedSpan[] = [];
    const disputedAttributes = new Set<number>();
    let uncertainCount = 0;
    /** Per ID key: the block that had it before this one. */
    const previousBlocks = new Map<number, number>();
    for (const [count, { position, previous }] of suspects.entries()) {
      const search = new VersionSearch(block, contents, position);
      const { idKey } = search;
      if (previous !== block) previousBlocks.set(idKey, previous);
      if (previous === block) yield* search.searchBlock(block, contents);
      const isComplete = yield* this.#searchEarlierBlocks(search, block, asIndex(previousBlocks.get(idKey) ?? 0));
      const mark = search.toMark();
      if (mark !== null) marks.push(mark);
      for (const span of search.completedSpans) completedSpans.push(span);
      for (const name of search.disputedAttributes) disputedAttributes.add(name);
      // Even a marked span is uncertain if its writer may have sent an earlier copy.
      if (!isComplete) uncertainCount += 1;
      if (count % spansPerYield === 0 || mark !== null) yield;
    }
    this.#blocks.clear();
    this.#lookups.clear();
    return { block, marks, uncertainCount, completedSpans, disputedAttributes: [...disputedAttributes] };
  }

  #addKeys(block: LogIndex, { idKeys, startsNs }: KeyedBlock): Suspect[] {
    this.#recentKeys.beginBlock(block, idKeys.length);
    const older = this.#older;
    older.cover(this.#recentKeys.first);
    const suspects = [];
    for (let position = 0; position < idKeys.length; position += 1) {
      const key = idKeys[position] as number;
      if (key === noKey) continue;
      const previous = this.#recentKeys.add(key, block);
      if (previous > 0 || older.some(key, startsNs[position] as number, matchAny))
        suspects.push({ position, previous });
    }
    return suspects;
  }

  /** `previous` is the newest earlier block with the span's ID key, or 0. Returns false if the search was cut short. */
  *#searchEarlierBlocks(search: VersionSearch, block: LogIndex, previous: LogIndex): WaitingJob<boolean> {
    if (search.isDone) return true;
    if (previous > 0 && !(yield* this.#searchBlock(search, previous))) return false;
    if (search.isDone) return true;
    // The table remembers only one block per key, so any other recent block must be found through the index too.
    const firstSearched = previous > 0 ? previous : this.#recentKeys.first;
    const olderWindows = this.#findOlderWindows(search);
    if (olderWindows === null) return false;
    const windows: EntryRange[] = [...olderWindows];
    if (previous > 0) windows.push({ first: this.#recentKeys.first, last: block });
    if (windows.length === 0) return true;
    const lookupKey = `${search.fingerprint} ${windows.map(({ first, last }) => `${first}-${last}`).join()}`;
    let blocks = this.#lookups.get(lookupKey);
    const isNewLookup = blocks === undefined;
    if (blocks === undefined) {
      if (this.#tokens <= 0) return false;
      this.#tokens -= windows.length;
      blocks = yield* waitFor(this.#source.lookup(search.fingerprint, windows));
      this.#lookups.set(lookupKey, blocks);
    }
    for (const index of blocks.toReversed()) {
      if (index >= firstSearched || !windows.some(({ first, last }) => index >= first && index <= last)) continue;
      if (!(yield* this.#searchBlock(search, index))) return false;
      if (search.isDone) return true;
    }
    for (const window of isNewLookup ? olderWindows : [])
      if (this.#older.countLookup(window) && this.#tokens > 0)
        this.#tokens -= tokensPerNarrowedSpan * (yield* this.#older.narrow(window));
    return true;
  }

  /** Returns null if there are too many ranges to test. */
  #findOlderWindows({ idKey, startNs }: VersionSearch): OlderWindow[] | null {
    const windows = new Set<OlderWindow>();
    const isCutShort = this.#older.some(idKey, startNs, (window) => {
      if (this.#tokens <= 0) return true;
      // Finding a range is far cheaper than testing a Bloom filter.
      this.#tokens -= 1 / 64;
      windows.add(window);
      return false;
    });
    return isCutShort ? null : [...windows];
  }

  /** Returns false if the block could not be searched. */
  *#searchBlock(search: VersionSearch, index: LogIndex): WaitingJob<boolean> {
    let contents = this.#blocks.get(index);
    if (contents === undefined) {
      if (this.#tokens <= 0) return false;
      const spans = yield* this.#source.readKeys(index);
      contents = spans === null || spans === 'unreadable' ? spans : new BlockContents(spans);
      this.#tokens -= tokensPerRead + (contents instanceof BlockContents ? contents.spans.keys.length / 2 : 0);
      this.#blocks.set(index, contents);
    }
    if (contents instanceof BlockContents) yield* search.searchBlock(index, contents);
    return contents !== 'unreadable';
  }
}
