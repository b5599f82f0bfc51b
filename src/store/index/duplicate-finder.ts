/**
 * Finds the spans that are copies of earlier ones, block by block in log order (rule S7 in docs/protocol.md). Spans are
 * copies if a lookup would merge them (rule C4).
 *
 * A table of recent span keys names the block that can hold a span's previous copy. An older copy has the same start
 * time and trace, so the trace index is consulted only for the few spans that start within the time range of an older
 * window (see older-windows.ts). Either way, the contents are then compared.
 *
 * A span that is no copy, but has the ID key of an earlier one, is marked as a differing copy. Queries confirm that.
 *
 * The search is bounded by a token bucket that every span refills. Spans for which it stops early count as uncertain.
 */
import { sortAttributes } from '../../otlp/attribute-order.ts';
import { decodeLatin1 } from '../../otlp/encoded-fields.ts';
import { readWriter, withoutWriter } from '../../otlp/provenance.ts';
import { span as spanSchema } from '../../otlp/schema.ts';
import { computeSpanIdentity, sortScopeAttributes } from '../../otlp/trace-merge.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import { type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import { asIndex, emptyLog, type LogIndex } from '../../raft/types.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import type { EntryRange } from '../packs/pack-format.ts';
import { type KeyedBlock, noKey } from '../segments/span-keys.ts';
import type { BlockMarks, DuplicateMark } from './duplicate-marks.ts';
import { type OlderWindow, OlderWindows, type WindowSource } from './older-windows.ts';
import { RecentSpanKeys } from './recent-span-keys.ts';

export interface DuplicateSource extends WindowSource {
  /** Resolves with the blocks that may hold a trace, in ascending order, among at least those of `windows`. */
  readonly lookup: (trace: Fingerprint, windows: readonly EntryRange[]) => Promise<readonly LogIndex[]>;
}

/** A span that may have an earlier copy. */
interface Suspect {
  readonly position: number;
  /** The newest block that has its key, or 0. */
  readonly previous: number;
  /** Whether a recent span has its ID key. */
  readonly isIdKnown: boolean;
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
  readonly #recentIdKeys: RecentSpanKeys;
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
    this.#recentIdKeys = new RecentSpanKeys(first, recentSpanCount);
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
      return { block, marks: [], uncertainCount: spans === null ? 0 : Infinity };
    this.#tokens = Math.min(maxTokens, this.#tokens + tokensPerSpan * spans.keys.length);
    const suspects = this.#addKeys(block, spans);
    const contents = new BlockContents(spans);
    const marks: DuplicateMark[] = [];
    let uncertainCount = 0;
    /** Per key: the block that had it before this one. */
    const previousBlocks = new Map<number, number>();
    for (const [count, { position, previous, isIdKnown }] of suspects.entries()) {
      const key = spans.keys[position] as number;
      if (previous !== block) previousBlocks.set(key, previous);
      const search = new CopySearch(contents, position);
      if (previous === block) yield* search.searchBlock(block, contents);
      const isComplete = yield* this.#searchEarlierBlocks(search, block, asIndex(previousBlocks.get(key) ?? 0));
      const { original, originalOfWriter } = search;
      if (original > 0 || isIdKnown || search.hasSameId)
        marks.push({ key, ordinal: contents.getOrdinal(position), original, originalOfWriter });
      // Even a marked span is uncertain if its writer may have sent an earlier copy.
      if (!isComplete) uncertainCount += 1;
      if (count % spansPerYield === 0 || original > 0) yield;
    }
    this.#blocks.clear();
    this.#lookups.clear();
    return { block, marks, uncertainCount };
  }

  #addKeys(block: LogIndex, { keys, idKeys, startsNs }: KeyedBlock): Suspect[] {
    this.#recentIdKeys.beginBlock(block, keys.length);
    this.#recentKeys.beginBlock(block, keys.length);
    const older = this.#older;
    older.cover(this.#recentKeys.first);
    const suspects = [];
    for (let position = 0; position < keys.length; position += 1) {
      const key = keys[position] as number;
      if (key === noKey) continue;
      const previous = this.#recentKeys.add(key, block);
      const isIdKnown = this.#recentIdKeys.add(idKeys[position] as number, block) > 0;
      if (previous > 0 || isIdKnown || older.some(key, startsNs[position] as number, matchAny))
        suspects.push({ position, previous, isIdKnown });
    }
    return suspects;
  }

  /** `previous` is the newest earlier block with the span's key, or 0. Returns false if the search was cut short. */
  *#searchEarlierBlocks(search: CopySearch, block: LogIndex, previous: LogIndex): WaitingJob<boolean> {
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
  #findOlderWindows({ key, startNs }: CopySearch): OlderWindow[] | null {
    const windows = new Set<OlderWindow>();
    const isCutShort = this.#older.some(key, startNs, (window) => {
      if (this.#tokens <= 0) return true;
      // Finding a range is far cheaper than testing a Bloom filter.
      this.#tokens -= 1 / 64;
      windows.add(window);
      return false;
    });
    return isCutShort ? null : [...windows];
  }

  /** Returns false if the block could not be searched. */
  *#searchBlock(search: CopySearch, index: LogIndex): WaitingJob<boolean> {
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

/** The search for the earlier copies of one span. Blocks must be searched newest first. */
class CopySearch {
  original = emptyLog.index;
  originalOfWriter = emptyLog.index;
  /** Whether a searched block other than its own has a span with its ID key. */
  hasSameId = false;
  readonly key: number;
  readonly startNs: number;
  readonly fingerprint: Fingerprint;
  readonly #contents: BlockContents;
  readonly #position: number;

  constructor(contents: BlockContents, position: number) {
    this.#contents = contents;
    this.#position = position;
    this.key = contents.spans.keys[position] as number;
    this.startNs = contents.spans.startsNs[position] as number;
    this.fingerprint = contents.spans.fingerprints[position] as Fingerprint;
  }

  get isDone(): boolean {
    return this.originalOfWriter > 0;
  }

  *searchBlock(index: LogIndex, other: BlockContents): Generator<void, void, void> {
    const firstCopies = yield* other.findFirstCopies(this.#contents, this.#position);
    if (firstCopies === null) {
      this.hasSameId ||= other.hasIdKey(this.#contents.spans.idKeys[this.#position] as number);
      return;
    }
    const end = other === this.#contents ? this.#position : Infinity;
    const [firstCopy = end] = firstCopies.values();
    if (this.original === 0 && firstCopy < end) this.original = index;
    const writer = readWriter(this.#contents.spans.readSpan(this.#position).scope);
    if ((firstCopies.get(writer) ?? end) < end) this.originalOfWriter = index;
  }
}

/** Per writer: the position of its first copy of a span. The positions are in ascending order. */
type FirstCopies = Map<string | null, number>;

/** Finds spans in a block by their content. */
class BlockContents {
  readonly spans: KeyedBlock;
  #positionsByKey: Map<number, number[]> | null = null;
  #idKeys: ReadonlySet<number> | null = null;
  readonly #ordinals: number[] = [];
  readonly #identities: string[] = [];
  /** By key and identity. Hashing keeps the cost linear when many different spans have the same key. */
  readonly #copiesByKey = new Map<number, Map<string, FirstCopies>>();

  constructor(spans: KeyedBlock) {
    this.spans = spans;
  }

  #findPositions(key: number): readonly number[] {
    if (this.#positionsByKey === null) {
      this.#positionsByKey = new Map();
      for (const [position, spanKey] of this.spans.keys.entries()) {
        const positions = this.#positionsByKey.get(spanKey) ?? [];
        this.#ordinals.push(positions.push(position) - 1);
        this.#positionsByKey.set(spanKey, positions);
      }
    }
    return this.#positionsByKey.get(key) ?? [];
  }

  hasIdKey(idKey: number): boolean {
    return (this.#idKeys ??= new Set(this.spans.idKeys)).has(idKey);
  }

  getOrdinal(position: number): number {
    this.#findPositions(noKey);
    return this.#ordinals[position] as number;
  }

  /** Finds the copies in this block of a span in `source`. Returns null if there are none. */
  *findFirstCopies(source: BlockContents, position: number): Generator<void, FirstCopies | null, void> {
    const key = source.spans.keys[position] as number;
    const positions = this.#findPositions(key);
    const [first] = positions;
    if (first === undefined) return null;
    // Nearly all copies are identical, which needs no hash.
    if (positions.length === 1) {
      const copy = this.spans.readSpan(first);
      if (hasSameBytes(copy, source.spans.readSpan(position))) return new Map([[readWriter(copy.scope), first]]);
    }
    let copies = this.#copiesByKey.get(key);
    if (copies === undefined) {
      this.#copiesByKey.set(key, (copies = new Map<string, FirstCopies>()));
      for (const candidate of positions) {
        const [identity, writer] = [this.#getIdentity(candidate), readWriter(this.spans.readSpan(candidate).scope)];
        const firstCopies: FirstCopies = copies.get(identity) ?? new Map<string | null, number>();
        copies.set(identity, firstCopies.has(writer) ? firstCopies : firstCopies.set(writer, candidate));
        yield;
      }
    }
    return copies.get(source.#getIdentity(position)) ?? null;
  }

  #getIdentity(position: number): string {
    const { scope, bytes } = this.spans.readSpan(position);
    return (this.#identities[position] ??= decodeLatin1(
      computeSpanIdentity(sortScopeAttributes(scope), sortAttributes(spanSchema, bytes)),
    ));
  }
}

type StoredSpan = ReturnType<KeyedBlock['readSpan']>;

const hasSameBytes = (a: StoredSpan, b: StoredSpan): boolean =>
  Buffer.compare(a.bytes, b.bytes) === 0 &&
  Buffer.compare(a.scope.scopeBytes, b.scope.scopeBytes) === 0 &&
  Buffer.compare(withoutWriter(a.scope.resourceBytes), withoutWriter(b.scope.resourceBytes)) === 0;
