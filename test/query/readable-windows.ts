/** The index windows of a node, as statistics see them. */
import type { HourlyRollups, RollupWindow } from '../../src/query/read-view.ts';
import { unlimited } from '../../src/platform/semaphore.ts';
import type { CountedNode } from '../store/index/counted-node.ts';
import type { SearchableHour } from '../../src/store/index/searchable-window.ts';

/** `read`: how often a sum of an hour and a block were read. */
export function readable(node: CountedNode, read: { hours: number; blocks: number }): RollupWindow[] {
  const windows = node.indexer.searchableAbove(node.base).toReversed();
  const hours = new Map<object, HourlyRollups>();
  const findHour = ({ ref, rollups }: SearchableHour): HourlyRollups => {
    const hour = hours.get(ref) ?? {
      readRollups: () => {
        read.hours += 1;
        return rollups(unlimited);
      },
    };
    hours.set(ref, hour);
    return hour;
  };
  return windows.map((window) => ({
    log: '',
    ...window,
    ...window.stats,
    resentSpans: window.resentSpans,
    readRollups: () => window.rollups(unlimited),
    summary: () => window.summary(unlimited),
    filterShard: (shard) => window.filterShard(shard, unlimited),
    read: (index) => {
      read.blocks += 1;
      return node.log.read(index);
    },
    hour: window.hour && findHour(window.hour),
  }));
}
