/** What all searches of a node share, so that they do not disturb its other work. */
import type { RaftNode } from '../replication/raft-node.ts';
import { limits } from '../common/limits.ts';
import { SearchPace } from '../query/scan/pace.ts';
import { DiskReads } from '../store/log/disk-reads.ts';
import { LargeLookups } from './large-lookups.ts';

export interface SearchMeans {
  /** Those of lookups do not wait for them. */
  readonly reads: DiskReads;
  readonly turns: LargeLookups;
  /** Those of searches in the archive. Each runs DuckDB. */
  readonly archiveTurns: LargeLookups;
  readonly pace: SearchPace;
}

/** `lookups`: how many lookups the node has begun. */
export function searchMeans(node: RaftNode, lookups: () => number): SearchMeans {
  const { platform } = node.parts;
  return {
    reads: new DiskReads(platform.clock, limits.searchReadsAtOnce),
    turns: new LargeLookups({
      clock: platform.clock,
      atOnce: limits.searchesAtOnce,
      busy: 'too many searches are running on this node: retry later, or ask another node',
    }),
    archiveTurns: new LargeLookups({
      clock: platform.clock,
      atOnce: 1,
      busy: 'another search of the archive is running on this node: retry later, or ask another node',
    }),
    pace: new SearchPace({
      ...platform,
      otherWork: () => (node.group?.replica.status.applied ?? 0) + lookups(),
    }),
  };
}
