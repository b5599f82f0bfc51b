/** How a node deletes traces: it finds them in its log and in the archive, and the log hides them from all. */
import { bug, QuorateError } from '../../errors.ts';
import type { Deletion } from '../../http-answers.ts';
import { tracesToDelete } from '../../traces/traces-to-delete.ts';
import type { ApiOptions } from '../api-options.ts';
import type { Deleting } from './deleting.ts';

type Options = Pick<ApiOptions, 'archive' | 'cluster' | 'deletions' | 'store'>;

export function nodeDeleting({ archive, cluster, store, deletions }: Options): Deleting {
  const all = (): Deletion[] =>
    deletions.all
      .map(({ index, ...deletion }) => ({
        ...deletion,
        nodes: deletions.nodesOf(deletion.deletion),
        archive: archive.cleaned(index),
      }))
      .toReversed();
  /** Other nodes with spans that this one may not have yet. */
  const uncopied = (): string[] =>
    cluster.status.members.flatMap((member) =>
      member.id !== store.id && (member.uncopied?.spans ?? 0) > 0 ? [member.id] : [],
    );
  return {
    async *find(wanted, _client, signal) {
      const { searches } = store.readsFor(null);
      const { hasArchive } = await searches.reach(wanted.time);
      const { files = 0, holdsBack = false } = archive.status ?? {};
      // No node reads an archive that was given up. The state of the deletion then names its files as not clean.
      if (!hasArchive && files > 0 && holdsBack)
        throw new QuorateError(
          'conflict',
          'this node cannot read the archive, which may have such traces, too: ask a node that runs with --archive',
        );
      for await (const part of tracesToDelete(searches, wanted, signal))
        yield { ...part, uncopied: uncopied(), gaps: [] };
    },
    erase: async (order) => {
      const number = await deletions.erase(order);
      const found = all().find(({ deletion }) => deletion === number);
      if (found === undefined) throw bug(`deletion ${number} is not in the log`);
      return { ...found, gaps: [] };
    },
    all: async () => all(),
  };
}
