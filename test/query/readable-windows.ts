/** The index windows of a node, as statistics see them. */
import type { ReadableWindow } from '../../src/query/scan/readable-window.ts';
import { now } from '../../src/store/log/disk-reads.ts';
import type { CountedNode } from '../store/index/counted-node.ts';

/** `read`: how often a sum of an hour and a block were read. */
export function readable(node: CountedNode, read: { hours: number; blocks: number }): ReadableWindow[] {
  const windows = node.indexer.searchableAbove(node.base).toReversed();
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
    hour: window.hour && {
      sum: window.hour.sum,
      rows: async () => {
        read.hours += 1;
        return (await window.hour?.rows(now)) ?? null;
      },
    },
  }));
}
