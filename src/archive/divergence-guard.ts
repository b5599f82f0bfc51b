/**
 * Keeps a cluster that is behind its archive from changing it (rule J9 in docs/protocol.md). A disk snapshot or a clone
 * has the owner's cluster ID, so the ownership marker cannot distinguish it from the owner. The location's contents
 * can: the owner publishes only committed state (state-publisher.ts), so its log accounts for everything that was
 * published under its epoch.
 */
import { traceIdBytes } from '../otlp/constants.ts';
import { asIndex } from '../raft/types.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { getClusterEpoch } from '../store/epoch.ts';
import { decodeArchiveRecord } from '../store/log/archive-record.ts';
import { decodeDeletions } from '../store/log/deletion-list.ts';
import { findMissingHolds, replayHolds } from '../store/log/hold-list.ts';
import { getDeletionTenant } from '../store/log/tombstone-record.ts';
import { toTraceSet } from '../store/tombstone-set.ts';
import { getAppliedArchiveState } from './archive-state.ts';
import type { ArchiveWorker } from './archive-worker.ts';
import { foldJournal } from './journal-memo.ts';
import { getAddedFiles } from './live-files.ts';
import type { LocationControl, PublishedState } from './location-control.ts';

export const divergedMessage =
  "the archive has changes that are missing from this cluster's log, so its data directories are an old snapshot or a clone. If this cluster replaces the original, stop it, run `quorate recover`, restart it, and run `quorate archive take-over`";

const mapHashesByName = foldJournal(
  () => new Map<string, string[]>(),
  (hashesByName, entry) => {
    for (const { name, sha256 } of getAddedFiles(entry)) {
      hashesByName.set(name, [...(hashesByName.get(name) ?? []), sha256]);
    }
  },
);

export class DivergenceGuard {
  readonly #node: RaftNode;
  readonly #control: LocationControl | undefined;
  /** The published objects that the log accounts for. Their keys contain a checksum, so each is read only once. */
  #verifiedKeys: readonly string[] | null = null;
  #hasDiverged = false;

  constructor(node: RaftNode, control: LocationControl | undefined) {
    this.#node = node;
    this.#control = control;
  }

  get hasDiverged(): boolean {
    return this.#hasDiverged;
  }

  get hasPassed(): boolean {
    return this.#control === undefined || this.#verifiedKeys !== null;
  }

  /** Rejects if the cluster is behind its archive, or if that cannot be determined. */
  async check(): Promise<void> {
    if (this.#control === undefined) return;
    if (!this.#hasDiverged && !(await this.#isCurrent(this.#control))) this.#hasDiverged = true;
    if (this.#hasDiverged) throw new Error(divergedMessage);
  }

  /** Returns a worker that runs `check` before each change to the location. */
  protect(worker: ArchiveWorker): ArchiveWorker {
    if (this.#control === undefined) return worker;
    const afterCheck = <Result>(change: () => Promise<Result>): Promise<Result> => this.check().then(change);
    return {
      write: (...args) => afterCheck(() => worker.write(...args)),
      purge: (...args) => afterCheck(() => worker.purge(...args)),
      sweep: (...args) => afterCheck(() => worker.sweep(...args)),
      copyTraces: (...args) => afterCheck(() => worker.copyTraces(...args)),
      remove: (...args) => afterCheck(() => worker.remove(...args)),
      removeRanges: (...args) => afterCheck(() => worker.removeRanges(...args)),
      findSharedTraces: (...args) => worker.findSharedTraces(...args),
      hasFiles: (files) => worker.hasFiles(files),
      close: () => worker.close(),
    };
  }

  async #isCurrent(control: LocationControl): Promise<boolean> {
    const { archiveJournal, log } = this.#node.context;
    const { replica } = this.#node.requireGroup();
    const epoch = getClusterEpoch(log.clusterId ?? '');
    for (let knownKeys = this.#verifiedKeys; ;) {
      const { keys, newStates, lastFileIndex, hasMore } = await control.readOwnState({ epoch, knownKeys });
      if (newStates.length > 0 || lastFileIndex > replica.status.applied) {
        // Catch up first, or a follower or a deposed leader would take its own lag for divergence.
        await replica.linearize();
        const archive = getAppliedArchiveState(this.#node);
        if (archive !== null) await archiveJournal.loadThrough(archive);
        if (lastFileIndex > replica.status.applied) return false;
        for (const state of newStates) if (!(await this.#isInLog(state))) return false;
      }
      knownKeys = keys;
      if (hasMore) continue;
      this.#verifiedKeys = keys;
      return true;
    }
  }

  async #isInLog(state: PublishedState): Promise<boolean> {
    const { archiveJournal, tombstoneJournal } = this.#node.context;
    if (state.kind === 'holds') return this.#areHoldsInLog(state);
    if (state.kind === 'files')
      return state.files.every(
        ({ name, sha256 }) => mapHashesByName(archiveJournal.entries).get(name)?.includes(sha256) === true,
      );
    const { erased } = this.#node.requireGroup().metadata.current;
    const deletedTraces = toTraceSet(erased === undefined ? [] : await tombstoneJournal.loadThrough(erased));
    for (const part of decodeDeletions(state.list, 'published deletion list').parts)
      for (let offset = 0; offset < part.traceIds.length; offset += traceIdBytes)
        if (!deletedTraces.has(part.traceIds, offset, getDeletionTenant(part))) return false;
    return true;
  }

  async #areHoldsInLog({ holds, asOf }: PublishedState & { readonly kind: 'holds' }): Promise<boolean> {
    const { archiveJournal, logReader } = this.#node.context;
    const { holdsEntries } = archiveJournal;
    const index = asIndex(asOf.index);
    if (index >= (holdsEntries[0]?.index ?? 0)) {
      const ownHolds = replayHolds(holdsEntries.filter((entry) => entry.index <= index));
      return ownHolds.length === holds.length && findMissingHolds(ownHolds, holds).length === 0;
    }
    // The journal has dropped that entry for a newer snapshot of the holds. The log has it until it is trimmed, which
    // waits for the archive (rule J3), and therefore for an earlier check.
    if (index <= this.#node.requireGroup().replica.base.position.index) return true;
    const [entry] = await logReader.tryReadRange(index, index, 0);
    const record = entry?.kind === 'archive' ? decodeArchiveRecord(entry.payload) : null;
    return record?.what === 'holds' && findMissingHolds(holds, record.added).length === 0;
  }
}
