/**
 * Serves the requests that transfer an archive to a restored or recovered cluster: copying the journal for a backup,
 * and previewing or requesting a take-over.
 */
import { toError, QuorateError } from '../../common/errors.ts';
import type { RaftNode } from '../../replication/raft-node.ts';
import { getClusterEpoch } from '../../store/epoch.ts';
import { encodeJournal } from '../../store/log/journal-chain.ts';
import { getArchiveState } from '../../store/log/log-metadata.ts';
import type { ArchiveChange } from '../../replication/transport/transport.ts';
import type { LocationControl } from '../location-control.ts';
import { previewTakeOver, type TakeOverOptions, type TakeOverPreview } from './take-over-plan.ts';

export class TakeOverService {
  readonly #node: RaftNode;
  readonly #control: LocationControl | null;
  readonly #submitChange: (change: ArchiveChange) => Promise<void>;

  /** `control` is null without --archive. */
  constructor(node: RaftNode, control: LocationControl | null, submitChange: (change: ArchiveChange) => Promise<void>) {
    this.#node = node;
    this.#control = control;
    this.#submitChange = submitChange;
  }

  /**
   * Returns the journal and the holds in the format of journal-chain.ts. The journal is empty if the cluster never had
   * an archive.
   */
  async copyJournal(): Promise<Uint8Array> {
    const { archiveJournal, log } = this.#node.context;
    const archive = getArchiveState(this.#node.requireGroup().metadata.current, log.clusterId);
    return encodeJournal(archive === null ? [] : await archiveJournal.readStoredEntries(archive));
  }

  /** Rejects with `conflict` without --archive, and with `unavailable` if the location cannot be read. */
  async preview(options: TakeOverOptions): Promise<TakeOverPreview> {
    if (this.#control === null)
      throw new QuorateError(
        'conflict',
        'this node is running without --archive: start all nodes with --archive set to the location to take over',
      );
    await this.#node.requireGroup().replica.linearize();
    const survey = await this.#control
      .survey({ epoch: getClusterEpoch(this.#node.context.log.clusterId ?? '') })
      .catch((error: unknown) => {
        throw new QuorateError('unavailable', toError(error).message);
      });
    return previewTakeOver(this.#node, survey, options);
  }

  /** Resolves once the request is in the log. The leader then carries it out, and the ownership becomes `owned`. */
  async takeOver(options: TakeOverOptions & { readonly by: string }): Promise<void> {
    const { refusal, owner } = await this.preview(options);
    if (refusal !== null) throw new QuorateError('conflict', refusal);
    const { inPlace, acceptLoss, by } = options;
    await this.#submitChange({ what: 'take-over', from: owner, inPlace, by, acceptLoss });
  }
}
