/**
 * Deletion on a node: finds the traces in the log and the archive, and commits a tombstone that hides them on every
 * node. Any data that either step could not reach is reported as a gap (docs/deletion.md).
 */
import type { FileFault } from '../../common/archive-faults.ts';
import { createBugError, QuorateError } from '../../common/errors.ts';
import type { Deletion, DeletionGap } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { includePlaceholders } from '../../query/language/record-condition.ts';
import type { TimeRangeNs } from '../../query/time-range.ts';
import type { SearchService } from '../../service/searches.ts';
import { findTracesToDelete } from '../../service/deletion/traces-to-delete.ts';
import type { ApiOptions } from '../api-options.ts';
import type { DeletionBackend } from './deletion-backend.ts';
import {
  backupsGap,
  findArchiveGaps,
  findBarrierGaps,
  findFileGaps,
  findNodeGaps,
  findTimeGaps,
} from './location-gaps.ts';
import { DeletionSearchPlan } from './search-plan.ts';

type Options = Pick<ApiOptions, 'archive' | 'cluster' | 'deletions' | 'redaction' | 'store'>;

export function createNodeDeletionBackend({ archive, cluster, store, deletions, redaction }: Options): DeletionBackend {
  const listDeletions = (): Deletion[] =>
    deletions.completedDeletions
      .map(({ index, ...deletion }) => ({
        ...deletion,
        nodes: deletions.getNodeStatuses(deletion.deletion),
        archive: archive.getPurgeProgress(index),
      }))
      .toReversed();
  /**
   * A search reads only the archive files whose log entries have expired. Returns the faults of the remaining files,
   * which a deletion must rewrite too.
   */
  const listUnsearchedFaults = (): readonly FileFault[] => {
    const { trimmedTo } = cluster.status.retention;
    const unsearchedFiles = archive.files.filter(({ first: firstIndex }) => firstIndex > trimmedTo);
    return archive.integrity.faults.filter((fault) =>
      unsearchedFiles.some(({ name }) => fault.name.includes(`/${name}.`)),
    );
  };
  return {
    async *find({ query, time }, _client, signal) {
      const { searches } = store.getScopedReadApi({ services: null });
      const barrier = await deletions.prepareSearch();
      // Until the file list is fully loaded, the status may count only some of the files.
      await archive.loadFiles();
      const { hasArchive } = await searches.estimateArchiveSearch(time);
      const { files: fileCount = 0, holdsBack: blocksRetention = false } = archive.status ?? {};
      if (!hasArchive && fileCount > 0 && blocksRetention)
        throw new QuorateError(
          'conflict',
          'this node cannot search the archive, which may contain matching traces: use a node that runs with --archive',
        );
      const plan = new DeletionSearchPlan(query, redaction);
      const gaps = [
        ...(await probeForeignHashes(plan, time, searches)),
        ...findBarrierGaps(barrier),
        ...findArchiveGaps(archive.status),
      ];
      const undrainedPeers = barrier.undrainedMembers.filter((id) => id !== store.id);
      for await (const { skippedFiles, hasExpired, ...batch } of findTracesToDelete(
        searches,
        { query: { ...plan.query, traces: includePlaceholders(plan.query.traces) }, time },
        signal,
      ))
        yield {
          ...batch,
          uncopied: undrainedPeers,
          gaps: [...plan.gaps, ...gaps, ...findFileGaps(skippedFiles), ...findTimeGaps(time, hasExpired), backupsGap],
        };
    },
    deleteTraces: async (request) => {
      const deletionNumber = await deletions.deleteTraces(request);
      const index = deletions.completedDeletions.find(({ deletion }) => deletion === deletionNumber)?.index;
      const recordedDeletion = listDeletions().find(({ deletion }) => deletion === deletionNumber);
      if (recordedDeletion === undefined || index === undefined)
        throw createBugError(`deletion ${deletionNumber} is not in the log`);
      // The operator may have just restored a file, and be repeating the deletion as its result advised.
      await archive.integrity.recheckNow(listUnsearchedFaults());
      const gaps = [
        ...findNodeGaps(recordedDeletion.nodes, deletions.listLaggingNodes(index)),
        ...findArchiveGaps(archive.status),
        ...findFileGaps(listUnsearchedFaults()),
        backupsGap,
      ];
      return { ...recordedDeletion, gaps };
    },
    list: async () => listDeletions(),
  };
}

/**
 * Searches the newest spans for values that appear to be hashed, and returns a gap if there are any. This probe is
 * needed because the redaction flags of other nodes and earlier runs are not recorded.
 */
async function probeForeignHashes(
  { foreignHashProbe: probe }: DeletionSearchPlan,
  time: TimeRangeNs,
  searches: Pick<SearchService, 'readPage'>,
): Promise<DeletionGap[]> {
  if (probe === null) return [];
  const { traces } = await searches.readPage(
    { query: probe.query, time, limit: 1, after: null, timeBudgetMs: limits.searchWorkMs },
    null,
  );
  return traces.length === 0 ? [] : [probe.gap];
}
