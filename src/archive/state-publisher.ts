/**
 * Mirrors the holds, the deletions and the file records into the archive's location whenever they change. A cluster
 * that is restored from an older backup reads them from there when it takes over the archive. A failure to publish
 * delays no other work.
 */
import { toError } from '../common/errors.ts';
import { Backoff } from '../platform/backoff.ts';
import type { LogGroup } from '../replication/log-group.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { limits } from '../common/limits.ts';
import { getClusterEpoch } from '../store/epoch.ts';
import { encodeDeletions } from '../store/log/deletion-list.ts';
import { groupCompleteDeletions } from '../store/log/tombstone-record.ts';
import type { DivergenceGuard } from './divergence-guard.ts';
import { FileRecordPublisher } from './file-record-publisher.ts';
import { listLiveFiles } from './live-files.ts';
import type { LocationControl, PublishedState } from './location-control.ts';
import { hasEverListedFiles } from './ownership.ts';

/** An instance lives only as long as this node remains the leader. */
export class StatePublisher {
  readonly #node: RaftNode;
  readonly #control: LocationControl;
  readonly #guard: DivergenceGuard;
  readonly #fileRecords: FileRecordPublisher;
  /** For each kind of state, the log index of the version that was last published. */
  readonly #publishedIndexes = new Map<PublishedState['kind'], number>();
  #retryAtMs = 0;
  readonly #backoff = new Backoff(limits.archiveRetryMs, limits.archiveRetryMsMax);
  #failureMessage: string | null = null;

  constructor(node: RaftNode, control: LocationControl, guard: DivergenceGuard) {
    this.#guard = guard;
    this.#node = node;
    this.#control = control;
    this.#fileRecords = new FileRecordPublisher(control);
  }

  /** The error of the last attempt, or null if it succeeded. */
  get failure(): string | null {
    return this.#failureMessage;
  }

  /** Whether the location lists the live files as of the journal entry at `index`. */
  hasPublishedFiles(index: number): boolean {
    return this.#publishedIndexes.get('files') === index;
  }

  /** Call this only while the cluster owns the archive, and after the journal is loaded. Never rejects. */
  async publish(group: LogGroup): Promise<void> {
    const { logger, platform } = this.#node.context;
    if (group.tombstoneTracker.isRebuilding) return;
    if (platform.clock.monotonicMs() < this.#retryAtMs) return;
    try {
      await this.#publishChanges(group);
      this.#failureMessage = null;
      this.#backoff.reset();
    } catch (error) {
      const { message } = toError(error);
      if (message !== this.#failureMessage) logger.warn({ error: message }, 'failed to publish state to the archive');
      this.#failureMessage = message;
      this.#retryAtMs = platform.clock.monotonicMs() + this.#backoff.nextDelayMs();
    }
  }

  async #publishChanges({ tombstones, metadata, replica }: LogGroup): Promise<void> {
    const { tombstoneJournal, archiveJournal, log } = this.#node.context;
    const { entries, holds, holdsEntries } = archiveJournal;
    const clusterId = log.clusterId ?? '';
    const epoch = getClusterEpoch(clusterId);
    // A new location stays untouched until there is something to store. It may only seem new to an old snapshot.
    if (holdsEntries.length === 0 && tombstones.isEmpty && !hasEverListedFiles(entries)) {
      if (!this.#guard.hasPassed) await this.#guard.check();
      return;
    }
    const publishIfChanged = async (
      kind: PublishedState['kind'],
      index: number,
      buildState: () => PublishedState,
    ): Promise<void> => {
      if (this.#publishedIndexes.get(kind) === index) return;
      await this.#guard.check();
      const state = buildState();
      await (state.kind === 'files'
        ? this.#fileRecords.publish(epoch, state.files)
        : this.#control.publish({ epoch, state }));
      this.#publishedIndexes.set(kind, index);
    };
    const asOf = { epoch, term: replica.status.term, index: holdsEntries.at(-1)?.index ?? 0 };
    await publishIfChanged('holds', asOf.index, () => ({ kind: 'holds', holds, asOf }));
    if (metadata.current.erased !== undefined) {
      const deletions = await tombstoneJournal.loadThrough(metadata.current.erased);
      const { index = 0, atMs = 0 } = deletions.at(-1) ?? {};
      await publishIfChanged('deletions', index, () => ({
        kind: 'deletions',
        list: encodeDeletions({ clusterId, atMs, parts: groupCompleteDeletions(deletions).flat() }),
      }));
    }
    const files = listLiveFiles(entries);
    await publishIfChanged('files', entries.at(-1)?.index ?? 0, () => ({ kind: 'files', files }));
  }
}
