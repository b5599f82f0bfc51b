/** The resources that the reads of all clients share on a node, and that keep reads from starving its other work. */
import { limits } from '../common/limits.ts';
import { Semaphore } from '../platform/semaphore.ts';
import type { EdgeTableCounts } from '../query/service-map/read-call-rows.ts';
import { EdgeTableCache } from '../query/service-map/window-joiner.ts';
import { MemoryBudget } from '../query/budget/memory-budget.ts';
import { RebuiltWindowCache } from '../query/read-view.ts';
import { QueryThrottle } from '../query/budget/throttle.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { DiskReadSemaphore } from '../store/log/disk-read-semaphore.ts';
import { LongQueryScheduler } from './views/long-query.ts';
import { LocalDuplicateResolver } from './views/view-duplicates.ts';

export class ReadResources {
  /** Limits the disk reads of lookups and aggregations, which must not queue behind the disk reads of searches. */
  readonly lookupReadSemaphore: DiskReadSemaphore;
  readonly searchReadSemaphore: DiskReadSemaphore;
  readonly searchSemaphore: Semaphore;
  /** Limits archive searches separately, because each one runs DuckDB. */
  readonly archiveSearchSemaphore: Semaphore;
  /** Limits the joins of the service map, each of which holds the spans of a window. */
  readonly mapJoinSemaphore: Semaphore;
  readonly edgeTableCounts: EdgeTableCounts = { hour: 0, window: 0, joined: 0 };
  readonly longQueries: LongQueryScheduler;
  readonly throttle: QueryThrottle;
  readonly memoryBudget: MemoryBudget;
  /** For the log records that long queries have loaded. The search semaphore bounds those of other queries. */
  readonly recordBudget = new MemoryBudget(2 * limits.joinedRecordBytesMax);
  /** Returns the caches, which are discarded after each deletion. */
  readonly getCaches: () => {
    readonly rebuiltWindows: RebuiltWindowCache;
    readonly localDuplicates: LocalDuplicateResolver;
    readonly edgeTables: EdgeTableCache;
  };

  constructor(node: RaftNode) {
    const { platform, filteredLog } = node.context;
    const { clock } = platform;
    this.lookupReadSemaphore = new DiskReadSemaphore(clock, node.context.limits.concurrentLookupReadsMax);
    this.searchReadSemaphore = new DiskReadSemaphore(clock, limits.concurrentSearchReadsMax);
    this.searchSemaphore = new Semaphore({
      clock,
      permits: limits.searchesAtOnce,
      reservedPermits: limits.reservedSearchesAtOnce,
      timeoutMessage: 'too many searches are running on this node: retry later or try another node',
    });
    this.archiveSearchSemaphore = new Semaphore({
      clock,
      permits: 1,
      timeoutMessage: 'another archive search is running on this node: retry later or try another node',
    });
    this.mapJoinSemaphore = new Semaphore({
      clock,
      permits: limits.searchesAtOnce,
      timeoutMessage: 'too many service maps are being computed on this node: retry later or try another node',
    });
    this.longQueries = new LongQueryScheduler(clock);
    this.throttle = new QueryThrottle(platform);
    this.memoryBudget = new MemoryBudget(node.context.limits.queryMemoryBytes);
    this.getCaches = filteredLog.memoizeUntilDeletion(() => ({
      rebuiltWindows: new RebuiltWindowCache(platform),
      localDuplicates: new LocalDuplicateResolver(),
      edgeTables: new EdgeTableCache(),
    }));
    // On an idle node, the caches would otherwise keep names from deleted traces until the next read.
    filteredLog.addPurgeListener(() => void this.getCaches());
  }
}
