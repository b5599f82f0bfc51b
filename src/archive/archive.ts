/** The archive of the cluster, as each node knows it from its log. A node with --archive also sees to it (archivist.ts). */
import { toError, QuorateError } from '../common/errors.ts';
import type { LogGroup } from '../replication/log-group.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { limits } from '../common/limits.ts';
import { Sleeper, withTimeout } from '../platform/timers.ts';
import { type ArchiveState, emptyLog, type LogIndex } from '../raft/types.ts';
import type { ArchivedFile, ArchiveSettings, Hold } from '../store/log/archive-record.ts';
import type { JournalEntry } from '../store/log/archive-journal.ts';
import { getArchiveState } from '../store/log/log-metadata.ts';
import type { ArchiveChange, ArchiveChangeResult } from '../replication/transport/transport.ts';
import { beginChange, isLate, noAnswer, noLeader } from './archive-changes.ts';
import { ArchiveIntegrity } from './archive-integrity.ts';
import { abandonedWork, alarmOf, type ArchiveStatus, type ArchiveWork, fullInMs, noWork } from './archive-status.ts';
import { type CleanedArchive, cleanedFor, keptFiles } from './kept-files.ts';
import { encodeFiles } from './writing-followers.ts';
import { type ArchiveOptions, Archiver } from './archivist.ts';
import { type Ownership, ownershipOf } from './ownership.ts';
import { Prover } from './prover.ts';
import { Succession } from './succession.ts';

export interface OwnershipStatus {
  readonly ownership: Ownership;
  /** The cluster reads the files that its log names, but cannot change them, and does not know of newer ones. */
  readonly awaitsTakeOver: boolean;
  /** The number of files that the last take-over could not adopt. Lookups, searches and deletions do not cover them. */
  readonly unadoptedFiles: number;
}

const notTakenOver =
  'this cluster was restored or recovered, and has not taken over its archive: run `quorate archive take-over`';
const inheritedAlarm = `${notTakenOver}. Until then, nothing is archived, unarchived spans do not expire, and deleted traces stay in the archive's files`;

export class Archive {
  readonly integrity: ArchiveIntegrity;
  readonly proofs: Prover;
  readonly succession: Succession;
  readonly #node: RaftNode;
  readonly #archivist: Archiver | null;
  readonly #place: string | null;
  readonly #settings: ArchiveSettings | null;
  readonly #rest: Sleeper;
  #stopped = false;
  #listed: { readonly entries: readonly JournalEntry[]; readonly files: readonly ArchivedFile[] } = {
    entries: [],
    files: [],
  };

  /** `options`: null without --archive. */
  constructor(node: RaftNode, options: ArchiveOptions | null) {
    this.#node = node;
    this.#place = options?.place ?? null;
    this.#settings = options?.settings ?? null;
    this.#rest = new Sleeper(node.parts.platform.clock);
    this.proofs = new Prover(node, () => this.whole(), options?.reader ?? null);
    const { reader = null, worker = null } = options ?? {};
    this.integrity = new ArchiveIntegrity(node, { archive: this, reader, worker });
    this.#archivist = options && new Archiver(node, { ...options, acceptance: this.integrity.acceptance });
    this.succession = new Succession(node, options?.worker.control ?? null, (change) => this.change(change));
    const { link } = node.parts;
    link.answer({
      'write-archive': ({ first, last, seenTo }, { node: leader }) =>
        void (this.#archivist?.help({ first, last, seenTo }) ?? Promise.resolve(null)).then((files) =>
          link.send(leader, { kind: 'archive-written', first, last, payload: encodeFiles(files ?? []) }),
        ),
      'change-archive': ({ requestId, change }, from) =>
        void beginChange(node, this.#archivist, change).then(
          (result) => link.send(from.node, { kind: 'archive-changed', requestId, result }),
          (error: unknown) => node.parts.logger.warn({ error: toError(error).message }, 'the archive was not changed'),
        ),
    });
  }

  /** All files that this node knows of, the oldest first. It may still copy the list, which `whole` waits for. */
  get files(): readonly ArchivedFile[] {
    const { entries } = this.#node.parts.journal;
    if (this.#listed.entries !== entries) this.#listed = { entries, files: keptFiles(entries) };
    return this.#listed.files;
  }

  /** All files that the log names. Rejects with `unavailable` if a part of the list is missing here, and no other node sends it. */
  async whole(): Promise<readonly ArchivedFile[]> {
    const { journal, log } = this.#node.parts;
    const archive = getArchiveState(this.#node.requireGroup().facts.current, log.clusterId);
    if (archive !== null) await journal.upTo(archive);
    return archive === null ? [] : this.files;
  }

  /** What is held, as far as this node knows; see `whole`. */
  get holds(): readonly Hold[] {
    return this.#node.parts.journal.holds;
  }

  /** The newest entry about the archive that this node has applied. */
  get newest(): LogIndex {
    const { group, parts } = this.#node;
    return (group && getArchiveState(group.facts.current, parts.log.clusterId)?.newest.index) ?? emptyLog.index;
  }

  /** null: there never was an archive, and this node runs without --archive. Cheap. */
  get status(): (ArchiveStatus & OwnershipStatus) | null {
    const { group, parts } = this.#node;
    const archive = group === null ? null : getArchiveState(group.facts.current, parts.log.clusterId);
    if (group === null || (archive === null && this.#place === null)) return null;
    const { files } = this;
    const work = this.#workOf(group, archive);
    const { entries } = parts.journal;
    const ownership = ownershipOf(entries);
    const isBlocked = ownership === 'inherited' && this.#archivist !== null;
    const sum = (of: (file: ArchivedFile) => number): number => files.reduce((total, file) => total + of(file), 0);
    return {
      place: this.#place,
      settings: this.#settings,
      holdsBack: archive?.holdsBack ?? false,
      files: files.length,
      bytes: sum(({ bytes, filterBytes }) => bytes + filterBytes),
      spans: sum(({ spans }) => spans),
      sinceMs: files.length === 0 ? null : files.reduce((least, { firstMs }) => Math.min(least, firstMs), Infinity),
      archivedTo: archive?.to ?? (0 as LogIndex),
      archivedToMs: files.length === 0 ? null : files.reduce((most, { lastMs }) => Math.max(most, lastMs), 0),
      ...work,
      ...this.integrity.status,
      ...(isBlocked ? { failure: notTakenOver } : {}),
      alarm: isBlocked ? inheritedAlarm : alarmOf(work, this.#diskFullMs(group)),
      ownership,
      awaitsTakeOver: ownership !== 'owned',
      unadoptedFiles: entries.findLast((entry) => entry.what === 'taken-over')?.skipped.length ?? 0,
    };
  }

  /** How far the deletion has come whose last `erase` entry is this one; null: no file can have its traces. */
  cleaned(erasedTo: LogIndex): (CleanedArchive & { readonly failure: string | null }) | null {
    // While the archive is written, it may have a file that the log does not name yet.
    const unswept = this.status?.holdsBack === true ? { files: 0, left: 0, sinceMs: null } : null;
    const cleaned = cleanedFor(this.#node.parts.journal.entries, erasedTo) ?? unswept;
    const isInherited = ownershipOf(this.#node.parts.journal.entries) === 'inherited';
    const failure = isInherited ? notTakenOver : (this.#archivist?.cleaningFailure ?? null);
    return cleaned && { ...cleaned, failure: cleaned.sinceMs === null ? failure : null };
  }

  #workOf({ expiry, index, replica }: LogGroup, archive: ArchiveState | null): ArchiveWork {
    if (this.#archivist !== null) return this.#archivist.work;
    if (archive?.holdsBack !== true || replica.status.role !== 'leader') return noWork;
    const waitsSinceMs = index.windows.find(({ last }) => last > archive.to)?.timeMs;
    const nowMs = expiry.entryTimeMs(this.#node.parts.log.lastTimeMs);
    return abandonedWork(waitsSinceMs === undefined ? 0 : Math.max(0, Math.round(nowMs - waitsSinceMs)));
  }

  #diskFullMs({ index, expiry }: LogGroup): number | null {
    const { log, space } = this.#node.parts;
    const { freeBytes, lowMarkBytes } = space.status;
    return fullInMs(index.windows, expiry.entryTimeMs(log.lastTimeMs), freeBytes - lowMarkBytes);
  }

  /** Gives up the next file or the archive, or changes what is held. Any node takes this. Rejects with the leader's refusal. */
  change(change: ArchiveChange): Promise<void> {
    // The journal is read from the disk, which may hang.
    return withTimeout(this.#node.parts.platform.clock, this.#change(change), {
      timeoutMs: limits.readDeadlineMs,
      createError: () => new QuorateError('unavailable', isLate),
    });
  }

  async #change(change: ArchiveChange): Promise<void> {
    const group = this.#node.requireGroup();
    await group.requests.change<ArchiveChangeResult>(
      {
        here: () => beginChange(this.#node, this.#archivist, change),
        message: (requestId) => ({ kind: 'change-archive', requestId, change }),
        noLeader,
        noAnswer,
      },
      ({ index }) => group.replica.status.applied >= index,
      isLate,
    );
    // So that `holds` has it, too.
    await this.whole();
  }

  /** Called once the node runs. */
  begin(): void {
    this.#archivist?.begin();
    void this.#warn();
  }

  /** Nothing fills the disk silently: the log of the leader has each alarm once, when it begins. */
  async #warn(): Promise<void> {
    for (let before: string | null = null; !this.#stopped; await this.#rest.sleep(limits.archiveLookMs)) {
      const alarm = this.status?.alarm ?? null;
      if (alarm !== null && before === null) this.#node.parts.logger.warn({}, alarm);
      before = alarm;
    }
  }

  async close(): Promise<void> {
    this.#stopped = true;
    this.#rest.wake();
    this.integrity.close();
    await this.#archivist?.close();
  }
}
