/** The index windows of a node, as statistics see them. */
import type { HourRollups, RollupWindow } from '../../src/query/read-view.ts';
import { now } from '../../src/store/log/disk-reads.ts';
import type { CountedNode } from '../store/index/counted-node.ts';
import type { SearchableHour } from '../../src/store/index/searchable-window.ts';

/** `read`: how often a sum of an hour and a block were read. */
export function readable(node: CountedNode, read: { hours: number; blocks: number }): RollupWindow[] {
  const windows = node.indexer.searchableAbove(node.base).toReversed();
  const hours = new Map<object, HourRollups>();
  const findHour = ({ sum, rows }: SearchableHour): HourRollups => {
    const hour = hours.get(sum) ?? {
      rows: () => {
        read.hours += 1;
        return rows(now);
      },
    };
    hours.set(sum, hour);
    return hour;
  };
  return windows.map((window) => ({
    log: '',
    ...window,
    ...window.weight,
    rows: () => window.rows(now),
    summary: () => window.summary(now),
    filterShard: (shard) => window.filterShard(shard, now),
    read: (index) => {
      read.blocks += 1;
      return node.log.read(index);
    },
    hour: window.hour && findHour(window.hour),
  }));
}
