/** The production segment cache, extended to report what it does and to list the packs that it holds in memory. */
import { ScanCaches } from '../../src/query/tasks/compiled-scan.ts';
import type { EntryRange } from '../../src/store/packs/pack-format.ts';
import type { ColumnCache } from '../../src/store/segments/column-cache.ts';
import { type BuiltSegment, raftLogName, SegmentCache } from '../../src/store/segments/segment-cache.ts';
import type { Segment } from '../../src/store/segments/segment.ts';
import { type PackOnDisk, unpack } from './pack-view.ts';
import type { SimCompute } from './platform/compute.ts';

/** Each event is a coverage mark. */
export const segmentEvents = [
  'segment built on demand',
  'prepared pack installed',
  'evicted segment',
  'evicted column',
  'worker crashed',
] as const;
export type SegmentEvent = (typeof segmentEvents)[number];

export class ObservedSegmentCache extends SegmentCache {
  readonly #onEvent: (event: SegmentEvent) => void;
  readonly #logNames = new Set<string>();

  constructor(capacityBytes: number, onEvent: (event: SegmentEvent) => void) {
    super(capacityBytes);
    this.#onEvent = onEvent;
  }

  /** Returns the packs in memory, of the Raft log and of local logs. */
  listPacks(): PackOnDisk[] {
    return this.#listSegments().map((segment) => unpack(segment, segment.source as Uint8Array));
  }

  #listSegments(): Segment[] {
    const segments: Segment[] = [];
    for (const log of this.#logNames)
      for (let next = this.findNextInMemory(log, 0); next !== null; next = this.findNextInMemory(log, next.last + 1))
        segments.push(next);
    return segments;
  }

  override add(logName: string, built: BuiltSegment, contentKey: string | null): void {
    this.#logNames.add(logName);
    const countBefore = this.#listSegments().length;
    super.add(logName, built, contentKey);
    // A prepared pack also replaces the segments that it overlaps, which is not an eviction.
    if (contentKey !== null) return;
    const segments = this.#listSegments();
    if (!segments.includes(built.segment)) return;
    this.#onEvent('segment built on demand');
    if (segments.length <= countBefore) this.#onEvent('evicted segment');
  }

  override onPackInstalled(range: EntryRange, record: Uint8Array): void {
    if (this.findNextInMemory(raftLogName, range.first)?.source === record) this.#onEvent('prepared pack installed');
    super.onPackInstalled(range, record);
  }
}

export const listColumnCaches = ({ threads }: SimCompute): ColumnCache[] =>
  [...threads.runners].flatMap(({ caches }) => {
    const { columns, results } = caches.get(ScanCaches);
    return [columns, results].filter((cache) => cache !== null);
  });
