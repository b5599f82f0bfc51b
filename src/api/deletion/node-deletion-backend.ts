/**
 * Deletion on a node: finds the traces in the log and the archive, and commits a tombstone that hides them on every
 * node. Whatever either step could not reach is reported as a gap (docs/deletion.md).
 */
import type { FileFault } from '../../common/archive-faults.ts';
import { bug, QuorateError } from '../../common/errors.ts';
import type { Deletion, DeletionGap } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import type { TimeRangeNs } from '../../query/time-range.ts';
import type { Searches } from '../../service/searches.ts';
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
import { SearchPlan } from './search-plan.ts';

type Options = Pick<ApiOptions, 'archive' | 'cluster' | 'deletions' | 'redaction' | 'store'>;

export function createNodeDeletionBackend({ archive, cluster, store, deletions, redaction }: Options): DeletionBackend {
  const listDeletions = (): Deletion[] =>
    deletions.all
      .map(({ index, ...deletion }) => ({
        ...deletion,
        nodes: deletions.getNodeStatuses(deletion.deletion),
        archive: archive.getPurgeProgress(index),
      }))
      .toReversed();
  /** A search reads only the files whose log entries have expired, but the other files have to be rewritten too. */
  const listUnsearchedFaults = (): readonly FileFault[] => {
    const { trimmedTo } = cluster.status.retention;
    const unsearched = archive.files.filter(({ first }) => first > trimmedTo);
    return archive.integrity.faults.filter((fault) => unsearched.some(({ name }) => fault.name.includes(`/${name}.`)));
  };
  return {
    async *find({ query, time }, _client, signal) {
      const { searches } = store.getScopedReads(null);
      const barrier = await deletions.prepareSearch();
      // Until the file list is fully loaded, the status may count only some of the files.
      await archive.loadFiles();
      const { hasArchive } = await searches.estimateArchiveSearch(time);
      const { files = 0, holdsBack = false } = archive.status ?? {};
      if (!hasArchive && files > 0 && holdsBack)
        throw new QuorateError(
          'conflict',
          'this node cannot read the archive, which may have such traces, too: ask a node that runs with --archive',
        );
      const plan = new SearchPlan(query, redaction);
      const gaps = [
        ...(await probeForeignHashes(plan, time, searches)),
        ...findBarrierGaps(barrier),
        ...findArchiveGaps(archive.status),
      ];
      const uncopied = barrier.undrainedMembers.filter((id) => id !== store.id);
      for await (const { skippedFiles, hasExpired, ...part } of findTracesToDelete(
        searches,
        { query: plan.query, time },
        signal,
      ))
        yield {
          ...part,
          uncopied,
          gaps: [...plan.gaps, ...gaps, ...findFileGaps(skippedFiles), ...findTimeGaps(time, hasExpired), backupsGap],
        };
    },
    deleteTraces: async (request) => {
      const number = await deletions.deleteTraces(request);
      const index = deletions.all.find(({ deletion }) => deletion === number)?.index;
      const recorded = listDeletions().find(({ deletion }) => deletion === number);
      if (recorded === undefined || index === undefined) throw bug(`deletion ${number} is not in the log`);
      // The operator may have just restored a file, and be repeating the deletion as its result advised.
      await archive.integrity.recheckNow(listUnsearchedFaults());
      const gaps = [
        ...findNodeGaps(recorded.nodes, deletions.listLaggingNodes(index)),
        ...findArchiveGaps(archive.status),
        ...findFileGaps(listUnsearchedFaults()),
        backupsGap,
      ];
      return { ...recorded, gaps };
    },
    list: async () => listDeletions(),
  };
}

/**
 * Looks for hashed values in one page of the newest spans, because the redaction flags of other nodes and earlier runs
 * are not recorded.
 */
async function probeForeignHashes(
  { foreignHashProbe: probe }: SearchPlan,
  time: TimeRangeNs,
  searches: Pick<Searches, 'page'>,
): Promise<DeletionGap[]> {
  if (probe === null) return [];
  const { traces } = await searches.page(
    { query: probe.query, time, limit: 1, after: null, workMs: limits.searchWorkMs },
    null,
  );
  return traces.length === 0 ? [] : [probe.gap];
}
