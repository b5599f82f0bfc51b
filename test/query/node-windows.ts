/** Exposes the index windows of a test node to aggregations. */
import type { HourlyRollups, RollupWindow } from '../../src/query/read-view.ts';
import { unlimited } from '../../src/platform/semaphore.ts';
import type { IndexedNode } from '../store/index/indexed-node.ts';
import type { SearchableHour } from '../../src/store/index/searchable-window.ts';
import { readNoDuplicates } from './no-duplicates.ts';
import { SegmentCache } from '../../src/store/segments/segment-cache.ts';
import { limits } from '../../src/common/limits.ts';

/** Returns the windows, newest first. Reads of hourly rollups and of blocks are counted in `readCounts`. */
export function getRollupWindows(node: IndexedNode, readCounts: { hours: number; blocks: number }): RollupWindow[] {
  const windows = node.indexer.getSearchableWindowsAfter(node.base).toReversed();
  const segments = new SegmentCache(limits.columnCacheBytesMin);
  const rollupsByHour = new Map<object, HourlyRollups>();
  const getHourlyRollups = ({ ref, rollups, totals }: SearchableHour): HourlyRollups => {
    const hour = rollupsByHour.get(ref) ?? {
      readRollups: () => {
        readCounts.hours += 1;
        return rollups(unlimited);
      },
      readTotals: () => totals(unlimited),
    };
    rollupsByHour.set(ref, hour);
    return hour;
  };
  return windows.map((window) => ({
    log: '',
    ...window,
    ...window.stats,
    segments,
    readDuplicates: readNoDuplicates,
    readRollups: () => window.rollups(unlimited),
    readTotals: () => window.totals(unlimited),
    summary: () => window.summary(unlimited),
    filterShard: (shard) => window.filterShard(shard, unlimited),
    read: (index) => {
      readCounts.blocks += 1;
      return node.log.read(index);
    },
    hour: window.hour && getHourlyRollups(window.hour),
  }));
}
