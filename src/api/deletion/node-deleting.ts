/**
 * How a node deletes traces: it finds them in its log and in the archive, and the log hides them from all. Whatever either step could
 * not reach is reported as a gap (docs/deletion.md).
 */
import type { FileFault } from '../../common/archive-faults.ts';
import { bug, QuorateError } from '../../common/errors.ts';
import type { Deletion, DeletionGap } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import type { TimeRangeNs } from '../../query/time-range.ts';
import type { Searches } from '../../service/searches.ts';
import { tracesToDelete } from '../../service/deletion/traces-to-delete.ts';
import type { ApiOptions } from '../api-options.ts';
import type { Deleting } from './deleting.ts';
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

export function nodeDeleting({ archive, cluster, store, deletions, redaction }: Options): Deleting {
  const all = (): Deletion[] =>
    deletions.all
      .map(({ index, ...deletion }) => ({
        ...deletion,
        nodes: deletions.nodesOf(deletion.deletion),
        archive: archive.getPurgeProgress(index),
      }))
      .toReversed();
  /** A search reads only the files whose entries have expired, but the others have to be rewritten, too. */
  const listUnsearchedFaults = (): readonly FileFault[] => {
    const { trimmedTo } = cluster.status.retention;
    const unsearched = archive.files.filter(({ first }) => first > trimmedTo);
    return archive.integrity.faults.filter((fault) => unsearched.some(({ name }) => fault.name.includes(`/${name}.`)));
  };
  return {
    async *find({ query, time }, _client, signal) {
      const { searches } = store.readsFor(null);
      const barrier = await deletions.prepareSearch();
      // Until then, the status may count only a part of the files.
      await archive.whole();
      const { hasArchive } = await searches.reach(time);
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
      const uncopied = barrier.uncopied.filter((id) => id !== store.id);
      for await (const { skippedFiles, hasExpired, ...part } of tracesToDelete(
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
    erase: async (order) => {
      const number = await deletions.erase(order);
      const index = deletions.all.find(({ deletion }) => deletion === number)?.index;
      const found = all().find(({ deletion }) => deletion === number);
      if (found === undefined || index === undefined) throw bug(`deletion ${number} is not in the log`);
      // The operator may just have restored a file, and be repeating the deletion as its result advised.
      await archive.integrity.recheckNow(listUnsearchedFaults());
      const gaps = [
        ...findNodeGaps(found.nodes, deletions.nodesBehind(index)),
        ...findArchiveGaps(archive.status),
        ...findFileGaps(listUnsearchedFaults()),
        backupsGap,
      ];
      return { ...found, gaps };
    },
    all: async () => all(),
  };
}

/** Searches one page of the newest spans in the log: the flags of other nodes and of earlier runs are not recorded anywhere. */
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
