/**
 * Reads the log for the watcher. Rebuilding a packed entry costs several times more than counting its spans, so blocks
 * are read directly from their packs. Those of a backfill are not read at all if their spans are too old to count.
 */
import { limits } from '../../common/limits.ts';
import { minuteMs, nsPerMs } from '../../common/units.ts';
import type { Codec } from '../../platform/codec.ts';
import { unlimited } from '../../platform/semaphore.ts';
import { getStartUpperBound, toTimeRangeNs } from '../../query/time/time-range.ts';
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';
import type { NodeContext } from '../../replication/log-group.ts';
import { readRecordCount, readSpanCount, sectionTags } from '../../store/blocks/block-format.ts';
import { BlockReader, type SpanBlock } from '../../store/blocks/block-reader.ts';
import { needsFarRuns, withFarRuns } from '../../store/index/far-runs.ts';
import type { SearchableWindow } from '../../store/index/searchable-window.ts';
import { getBlockTimeRange } from '../../store/packs/entry-rebuilder.ts';
import type { TableEntry } from '../../store/packs/entry-table.ts';
import type { Pack } from '../../store/packs/pack.ts';
import { PackedBlock } from '../../store/packs/packed-block.ts';
import { toDataView } from '../../store/record.ts';
import { isCorruption } from '../../store/storage-errors.ts';
import { retainedMinutes } from './call-table.ts';
import type { SampledBlock } from './frame-sampler.ts';

type EntryPosition = Pick<Entry, 'index' | 'timeMs'>;

export type WatchedEntry =
  | Entry
  | (EntryPosition & { readonly kind: 'packed-block'; readonly pack: Pack; readonly entry: TableEntry })
  /** Stands for the blocks through this entry, none of whose spans starts in the analyzed time range. */
  | (EntryPosition & { readonly kind: 'skipped-blocks' });

export interface WatchedBlock extends SampledBlock {
  readonly spans: SpanBlock;
}

/** Returns null unless the entry has spans. Throws a `CorruptionError`. */
export function openWatchedBlock(watched: WatchedEntry, codec: Codec): WatchedBlock | null {
  if (watched.kind === 'block') {
    const spanCount = readSpanCount(watched.payload) - readRecordCount(watched.payload);
    if (spanCount === 0) return null;
    const spans = new BlockReader(watched.payload, codec);
    return { spans, spanCount, frames: spans.frameCount, lastSpanMs: Number(spans.header.maxEndUnixNano / nsPerMs) };
  }
  if (watched.kind !== 'packed-block' || !('block' in watched.entry)) return null;
  const spans = PackedBlock.open(watched.pack, watched.index);
  if (spans === null) return null;
  const { start, end } = spans.getRows();
  const records = watched.entry.block.otherSections.find(([tag]) => tag === sectionTags.recordCount)?.[1];
  const spanCount = end - start - (records === undefined ? 0 : toDataView(records).getUint32(0));
  const [, maxEndNs] = getBlockTimeRange(spans, watched.entry.block);
  return spanCount === 0
    ? null
    : { spans, spanCount, frames: spans.frameCount, lastSpanMs: Number(maxEndNs / nsPerMs) };
}

/** A trace is counted shortly after its arrival, so a span can start this much later than its entry and still count. */
const maxLeadMs = 5 * minuteMs;

export class WatchedEntryReader {
  readonly #context: Pick<NodeContext, 'filteredLog' | 'platform'>;
  readonly #findWindow: (index: LogIndex) => SearchableWindow | undefined;

  /** `findWindow` returns the index window of a packed entry, and nothing for any other. */
  constructor(
    context: Pick<NodeContext, 'filteredLog' | 'platform'>,
    findWindow: (index: LogIndex) => SearchableWindow | undefined,
  ) {
    this.#context = context;
    this.#findWindow = findWindow;
  }

  /** Returns a batch that starts at `first`, and ends at or before `last`. Rejects as `FilteredLog.readRange` does. */
  async read(first: LogIndex, last: LogIndex, nowMs: number): Promise<readonly WatchedEntry[]> {
    const { filteredLog, platform } = this.#context;
    const window = this.#findWindow(first);
    const entries =
      window === undefined
        ? null
        : await this.#readPacked(window, first, last, nowMs).catch((error: unknown) => {
            // Reading the entries reports the damage, and starts a repair.
            if (isCorruption(error)) return null;
            throw error;
          });
    const deadlineMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
    return entries ?? filteredLog.readRange(first, last, limits.appendBytesMax, deadlineMs);
  }

  async #readPacked(
    window: SearchableWindow,
    first: LogIndex,
    last: LogIndex,
    nowMs: number,
  ): Promise<WatchedEntry[] | null> {
    const { filteredLog, platform } = this.#context;
    const summary =
      window.last <= last && !(await mayHaveRecentSpans(window, nowMs)) && (await window.summary(unlimited));
    if (summary !== false && summary !== null) {
      // The other entries include the published changes.
      const blocks = new Set(summary.blocks.map(({ index }) => index));
      const entries: WatchedEntry[] = [];
      for (let index = first; index <= window.last; index = asIndex(index + 1))
        if (!blocks.has(index)) entries.push(await filteredLog.read(index));
      return [...entries, { kind: 'skipped-blocks', index: window.last, timeMs: window.stats.timeMs }];
    }
    const pack = await filteredLog.openPack(first);
    if (pack === null) return null;
    return (await platform.executor.run(pack.readEntryTable()))
      .filter(({ index }) => index >= first && index <= last)
      .map((entry) =>
        'payload' in entry ? entry : { kind: 'packed-block', index: entry.index, timeMs: entry.timeMs, pack, entry },
      );
  }
}

async function mayHaveRecentSpans({ times, rollups, stats }: SearchableWindow, nowMs: number): Promise<boolean> {
  const time = toTimeRangeNs({
    fromMs: Math.max(0, nowMs - retainedMinutes * minuteMs),
    toMs: Math.max(nowMs, stats.timeMs) + maxLeadMs,
  });
  if (getStartUpperBound(times, time) === null) return false;
  // A slow clock and a fast one make a window cover the present. After a restart, that takes a while to be corrected.
  const minutes = needsFarRuns(times) ? (await rollups(unlimited))?.counts.minute : undefined;
  return minutes === undefined || getStartUpperBound(withFarRuns(times, minutes), time) !== null;
}
