/**
 * Brings the log into the archive: the leader's work, on a node with --archive (docs/archive.md). Each range of the log is in the archive
 * exactly once, whoever leads:
 *
 * - J1: where a file ends depends only on the log (next-files.ts).
 * - J2: an `archive` entry goes on where the newest one ended (`ControlProposer.proposeArchive`). What another leader wrote meanwhile is not
 *   archived again.
 * - J3: nothing expires before it is archived (`expiresUpTo`).
 *
 * Deleted traces are not archived, and they vanish from the files that have them (cleaner.ts).
 *
 * A cluster that has inherited the archive changes nothing in it until it has taken it over (rule J8, take-over.ts).
 *
 * When more than one file is due, followers write some of them (writing-followers.ts).
 *
 * Writes and reads never wait for the place of the archive: while it is away, the log grows.
 */
import { toError } from '../common/errors.ts';
import { hourMs } from '../common/units.ts';
import { Backoff } from '../platform/backoff.ts';
import type { LogGroup } from '../replication/log-group.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { limits } from '../common/limits.ts';
import { Sleeper } from '../platform/timers.ts';
import {
  type ArchiveState,
  asIndex,
  emptyLog,
  type Entry,
  type LogIndex,
  type NodeId,
  toNodeId,
} from '../raft/types.ts';
import { isRecovered, isSameLineage } from '../raft/cluster-epoch.ts';
import { formatLevelOfProofs, formatLevelOfTakeOver } from '../raft/format-level.ts';
import { BlockReader } from '../store/blocks/block-reader.ts';
import { takingTracesOut } from '../store/blocks/without-traces.ts';
import { getClusterEpoch } from '../store/epoch.ts';
import type { TombstoneSet } from '../store/tombstone-set.ts';
import type { ArchivedFile, ArchiveRecord, ArchiveSettings, Hold } from '../store/log/archive-record.ts';
import { NotInLogError } from '../store/log/block-log.ts';
import type { HoldChange } from '../store/log/hold-list.ts';
import { findArchiveSettings } from '../store/log/archive-journal.ts';
import { getArchiveState } from '../store/log/log-metadata.ts';
import { type ArchiveWork, noWork } from './archive-status.ts';
import type { ArchiveReader } from './archive-reader.ts';
import type { ArchiveWorker } from './archive-worker.ts';
import { Cleaner, type CleanerOptions, type CleanStep } from './cleaner.ts';
import { ExpiryPace } from './expiry-pace.ts';
import { traceInName } from './file-name.ts';
import { copiesIn, expiredFiles, filesToDelete, keptFiles, skippedRanges } from './kept-files.ts';
import type { LocationControl } from './location-control.ts';
import { type FileRange, NextFiles } from './next-files.ts';
import { buildClaim, hasNamedFiles, ownershipOf } from './ownership.ts';
import { StatePublisher } from './state-publisher.ts';
import { TakeOver } from './take-over.ts';
import { blocksAround } from './traces-around.ts';
import { WritingFollowers } from './writing-followers.ts';

export interface ArchiveOptions extends Pick<CleanerOptions, 'acceptance'> {
  /** As in --archive, for people. */
  readonly place: string;
  readonly settings: ArchiveSettings;
  /** Without `control`, the location has no owner, and cannot be taken over. */
  readonly worker: ArchiveWorker & { readonly control?: LocationControl };
  /** Knows which files may have a trace; absent: each file is looked into. */
  readonly reader?: ArchiveReader | null;
}

type StepOf<What> = Omit<Extract<ArchiveRecord, { readonly what: What }>, 'epoch' | 'previous' | 'holds' | 'settings'>;

/** What an `archive` entry adds to where it stands. */
export type ArchiveStep =
  | { readonly what: 'begin' | 'stop'; readonly to: LogIndex }
  | {
      readonly what: 'expire';
      readonly to: LogIndex;
      readonly names: readonly string[];
      readonly held: readonly ArchivedFile[];
    }
  | ({ readonly what: 'holds'; readonly to: LogIndex; readonly holdsBack: boolean } & HoldChange)
  | { readonly what: 'skip'; readonly first: LogIndex; readonly to: LogIndex }
  | StepOf<'inherit'>
  | StepOf<'take-over'>
  | CleanStep
  | {
      readonly what: 'files';
      readonly first: LogIndex;
      readonly to: LogIndex;
      readonly files: readonly ArchivedFile[];
    };

export class Archiver {
  readonly #node: RaftNode;
  readonly #options: ArchiveOptions;
  readonly #rest: Sleeper;
  #stopped = false;
  #working: Promise<void> | null = null;
  /** While this node leads. */
  #next: NextFiles | null = null;
  /** `#next` begins after this entry. */
  #archivedTo = emptyLog.index;
  /** Written, and not in the log yet, by their first entries. */
  readonly #written = new Map<LogIndex, readonly ArchivedFile[]>();
  readonly #followers: WritingFollowers;
  /** What this node writes, for itself or for a leader: one file at a time, or its process would need more memory. */
  #writing: Promise<void> | null = null;
  /** The files that had expired by this entry are deleted, and those of ranges that were given up; null: not since this node leads. */
  #expiredTo: LogIndex | null = null;
  #expireAtMs = 0;
  /** The holds at the last look for files that expire. */
  #holds: readonly Hold[] = [];
  #expiryPace = new ExpiryPace();
  /** While this node leads. */
  #cleaner: Cleaner | null = null;
  /** While this node leads. */
  #publisher: StatePublisher | null = null;
  #isOwnerChecked = false;
  /** Files that are due and those with deleted traces take turns. */
  #hasCleaned = false;
  #failure: Error | null = null;
  /** What each node has written while this one led, and how long that took. */
  readonly #paces = new Map<NodeId, { readonly spans: number; readonly tookMs: number }>();
  #failsSinceMs: number | null = null;
  /** For the last file that this node wrote. */
  #tookMs = 0;
  readonly #backoff = new Backoff(limits.archiveRetryMs, limits.archiveRetryMsMax);

  constructor(node: RaftNode, options: ArchiveOptions) {
    this.#node = node;
    this.#options = options;
    this.#rest = new Sleeper(node.parts.platform.clock);
    this.#followers = new WritingFollowers({
      node,
      worker: options.worker,
      written: (range, files, by, tookMs) => this.#keep(range, files, by, tookMs),
    });
    const { journal, log } = node.parts;
    options.worker.control?.guard(() => buildClaim(journal.entries, log.clusterId ?? ''));
  }

  /** Called once the node runs. */
  begin(): void {
    this.#working = this.#work();
  }

  /** The oldest file that could be written; null: none, or this node does not lead. */
  get due(): FileRange | null {
    const { group, parts } = this.#node;
    const archivedTo = (group && getArchiveState(group.facts.current, parts.log.clusterId)?.to) ?? emptyLog.index;
    // The log may have gone on since the last look.
    return this.#next?.ended.find(({ first }) => first > archivedTo) ?? null;
  }

  /** What an operator may give up: the next file, or all up to an entry that no node can give. */
  get skippable(): Pick<FileRange, 'first' | 'last'> | null {
    const { due } = this;
    const next = this.#next?.next;
    if (due !== null || next === undefined || this.#node.parts.entries.getRepairError(next) === null) return due;
    return { first: asIndex(this.#archivedTo + 1), last: next };
  }

  /** An operator has changed something, so it does not wait for its next try. */
  wake(): void {
    this.#backoff.reset();
    this.#rest.wake();
  }

  get work(): ArchiveWork {
    const { due } = this;
    const { log, platform } = this.#node.parts;
    const group = this.#leading;
    if (group === null) return noWork;
    // Without a file that is due, as while the log cannot be read, a failure counts from its beginning.
    const lagMs =
      due === null
        ? platform.clock.monotonicMs() - (this.#failsSinceMs ?? Infinity)
        : group.expiry.entryTimeMs(log.lastTimeMs) - due.dueMs;
    return {
      nextMs: this.#next?.periodEndMs ?? null,
      lagMs: Math.max(0, Math.round(lagMs)),
      failure: this.#failure?.message ?? this.#publisher?.failure ?? null,
      spansPerHour: this.#spansPerHour,
    };
  }

  /** Why deleted traces are still in the archive; null: the last try did not fail, or this node does not lead. */
  get cleaningFailure(): string | null {
    return this.#cleaner?.failure ?? null;
  }

  /** All nodes together that are there now. */
  get #spansPerHour(): number | null {
    const { peers, self } = this.#node.parts;
    const paces = [...this.#paces].flatMap(([node, { spans, tookMs }]) =>
      node === toNodeId(self) || peers.get(node)?.connected === true ? [(spans * hourMs) / tookMs] : [],
    );
    return paces.length === 0 ? null : Math.round(paces.reduce((sum, pace) => sum + pace));
  }

  async #work(): Promise<void> {
    while (!this.#stopped) {
      const restMs = await this.#look().then(
        () => {
          this.#failure = null;
          this.#failsSinceMs = null;
          this.#backoff.reset();
          return this.#node.parts.limits.archiveLookMs;
        },
        (error: unknown) => this.#failed(toError(error)),
      );
      // A node that stops does not wait.
      if (!this.#stopped) await this.#rest.sleep(restMs);
    }
  }

  #failed(error: Error): number {
    const { logger } = this.#node.parts;
    // The next leader sees to it.
    if (this.#stopped || this.#leading === null) return this.#node.parts.limits.archiveLookMs;
    // An operator gave up what was being written, and it has expired.
    if (error instanceof NotInLogError) this.#next = null;
    const isNew = this.#failure?.message !== error.message;
    this.#failure = error;
    this.#failsSinceMs ??= this.#node.parts.platform.clock.monotonicMs();
    if (isNew)
      logger.warn(
        { error: error.message, place: this.#options.place },
        'the archive cannot be written: it is tried again, and nothing expires until then',
      );
    return this.#backoff.next();
  }

  get #leading(): LogGroup | null {
    const { group } = this.#node;
    return group?.replica.status.role === 'leader' ? group : null;
  }

  async #look(): Promise<void> {
    const group = this.#leading;
    if (group === null) {
      this.#next = null;
      this.#written.clear();
      this.#followers.forget();
      this.#expiredTo = null;
      this.#expiryPace = new ExpiryPace();
      this.#cleaner = null;
      this.#publisher = null;
      return;
    }
    const archive = getArchiveState(group.facts.current, this.#node.parts.log.clusterId);
    if (archive?.holdsBack !== true) {
      if (archive !== null) await this.#node.parts.journal.upTo(archive);
      this.#begin(group, archive);
      return;
    }
    const ownership = ownershipOf(await this.#node.parts.journal.upTo(archive));
    if (ownership !== 'owned')
      this.#options.acceptance?.pending?.fail(
        new Error('this cluster has not taken over the archive: run `quorate archive take-over` first'),
      );
    if (ownership === 'taking-over') return this.#takeOver();
    if (ownership === 'owned' && (await this.#inheritIfForeign(group, archive))) return;
    if (ownership === 'owned') await this.#publish(group);
    const next = await this.#findNext(group, archive);
    // The journal may have advanced in the meantime.
    if (ownershipOf(this.#node.parts.journal.entries) !== 'owned') return;
    const [range] = next.ended;
    const dueTo = range?.last ?? asIndex(next.next - 1);
    this.#hasCleaned = (range === undefined || !this.#hasCleaned) && (await this.#clean(group, archive, dueTo));
    if (this.#hasCleaned) return;
    if (range === undefined) {
      this.#endPeriod(group, next);
      await this.#expire(group, archive);
      return;
    }
    for (const first of this.#written.keys()) if (first < range.first) this.#written.delete(first);
    if (!this.#written.has(range.first)) await this.#writeSome(next.ended);
    const files = this.#written.get(range.first);
    // Another leader may have brought the same range into the log meanwhile.
    if (files !== undefined)
      this.#propose(group, archive, { what: 'files', first: range.first, to: range.last, files });
  }

  /**
   * A recovered cluster has no `inherit` entry if 0.6.0 or older recovered it, or if its log ends before the archive began. If the location
   * is its predecessor's, this appends the entry, so that all nodes report the files that they do not know. Returns true in that case.
   */
  async #inheritIfForeign(group: LogGroup, archive: ArchiveState): Promise<boolean> {
    const { control } = this.#options.worker;
    const cluster = this.#node.parts.log.clusterId ?? '';
    const isPossible = isRecovered(cluster) && group.replica.status.formatLevel >= formatLevelOfTakeOver;
    if (control === undefined || this.#isOwnerChecked || !isPossible || !this.#isNew) return false;
    const { owner } = await control.survey({ epoch: this.#epoch });
    if (owner?.writer !== 'nodes' || owner.cluster === cluster || !isSameLineage(owner.cluster, cluster)) {
      this.#isOwnerChecked = true;
      return false;
    }
    // The time 0 marks all holds as this cluster's own.
    this.#propose(group, archive, {
      what: 'inherit',
      to: archive.to,
      cluster: owner.cluster,
      atMs: 0,
      holdsBack: true,
    });
    return true;
  }

  async #takeOver(): Promise<void> {
    const { settings, worker } = this.#options;
    const request = this.#node.parts.journal.entries.findLast((entry) => entry.what === 'take-over');
    if (request === undefined || worker.control === undefined) throw new Error('this archive cannot be taken over');
    // Their backoff and what they know of the location are from before the take-over.
    this.#cleaner = null;
    this.#publisher = null;
    const isStopped = (): boolean => this.#stopped;
    await new TakeOver({ node: this.#node, control: worker.control, settings, isStopped }).run(request);
  }

  async #publish(group: LogGroup): Promise<void> {
    const { control } = this.#options.worker;
    if (control === undefined) return;
    this.#publisher ??= new StatePublisher(this.#node, control);
    await this.#publisher.publish(group);
  }

  /** Returns whether the log says something new now. */
  async #clean(group: LogGroup, archive: ArchiveState, dueTo: LogIndex): Promise<boolean> {
    this.#cleaner ??= new Cleaner({ node: this.#node, ...this.#options });
    const step = await this.#cleaner.work(group, archive, dueTo);
    if (step !== null) this.#propose(group, archive, step);
    return step !== null;
  }

  /** Writes the first file that nobody else writes, while followers write the next ones. */
  async #writeSome(due: readonly FileRange[]): Promise<void> {
    const timeoutMs = Math.max(patienceMsMin, 2 * this.#tookMs);
    const [own, ...others] = due.filter(
      (range) => !this.#written.has(range.first) && !this.#followers.writes(range, timeoutMs),
    );
    // The first file of all shows that the place is right, and a place that is away is tried by one node only.
    if (!this.#isNew && this.#failure === null) this.#followers.ask(others);
    if (own === undefined) return;
    // For the leader before this one.
    await this.#writing;
    if (this.#stopped) return;
    const { platform, self } = this.#node.parts;
    const beganMs = platform.clock.monotonicMs();
    const files = await this.#write(own, due.length > 1);
    this.#tookMs = Math.max(1, platform.clock.monotonicMs() - beganMs);
    this.#keep(own, files, toNodeId(self), this.#tookMs);
  }

  #keep({ first }: FileRange, files: readonly ArchivedFile[], by: NodeId, tookMs: number): void {
    this.#written.set(first, files);
    const before = this.#paces.get(by) ?? { spans: 0, tookMs: 0 };
    const spans = files.reduce((sum, file) => sum + file.spans, before.spans);
    this.#paces.set(by, { spans, tookMs: before.tookMs + tookMs });
  }

  /** Writes files for the leader; null: not now. */
  async help({
    first,
    last,
    seenTo,
  }: Pick<FileRange, 'first' | 'last' | 'seenTo'>): Promise<readonly ArchivedFile[] | null> {
    const { group, parts } = this.#node;
    const archive = group && getArchiveState(group.facts.current, parts.log.clusterId);
    // What is not applied may still change, and what is archived is not written again.
    if (archive === null || group === null || group.replica.status.applied < seenTo || archive.to >= first) return null;
    const settings = findArchiveSettings(await parts.journal.upTo(archive).catch(() => []), first);
    const isFree = !this.#stopped && this.#writing === null && this.#leading === null;
    if (settings === null || !isFree || this.#isNew || ownershipOf(parts.journal.entries) !== 'owned') return null;
    return this.#write({ first, last, seenTo, settings }, true).catch(() => null);
  }

  get #epoch(): string {
    return getClusterEpoch(this.#node.parts.log.clusterId ?? '');
  }

  /** From then on nothing expires before it is archived. What has expired by now is not archived. */
  #begin(group: LogGroup, archive: ArchiveState | null): void {
    const base = group.replica.base.position.index;
    this.#propose(group, archive, { what: 'begin', to: asIndex(Math.max(base, archive?.to ?? 0)) });
  }

  #propose({ replica }: LogGroup, archive: ArchiveState | null, step: ArchiveStep): boolean {
    const { links } = this.#node.parts.journal;
    const { proofs = false, ...settings } = this.#options.settings;
    // Nodes of older versions would write the same files without a hash tree.
    const hasProofs = proofs && replica.status.formatLevel >= formatLevelOfProofs;
    const record: ArchiveRecord = {
      ...step,
      ...links,
      epoch: this.#epoch,
      settings: hasProofs ? { ...settings, proofs } : settings,
    };
    return replica.control.proposeArchive(record, archive?.newest.index ?? emptyLog.index) === 'appended';
  }

  /** Reads what was applied since the last look, and finds the ends of files in it. */
  async #findNext({ replica }: LogGroup, archive: ArchiveState): Promise<NextFiles> {
    const { journal, limits: own, platform } = this.#node.parts;
    // The journal has the settings for files that begin up to here, and not for later ones.
    const { applied } = replica.status;
    await journal.upTo(archive);
    let next = this.#next;
    if (next === null || (this.#archivedTo !== archive.to && !next.archivedTo(archive.to)))
      next = new NextFiles({
        // Entries that expired before they were archived are lost. The rest is not.
        first: asIndex(Math.max(archive.to, replica.base.position.index) + 1),
        settingsAt: (first) => findArchiveSettings(journal.entries, first) ?? this.#options.settings,
        rawBytesMax: own.archiveRawBytesMax,
        aroundMs: own.archiveAroundMs,
        rawBytesOf: ({ payload }) => new BlockReader(payload, platform.codec).rawBytes,
      });
    this.#next = next;
    this.#archivedTo = archive.to;
    while (next.next <= applied && next.ended.length < rangesAhead && !this.#stopped) {
      const some = await this.#read(next.next, applied).catch((error: unknown) => {
        if (next.ended.length === 0) throw error;
        return null;
      });
      // The files before an entry that cannot be read are written first.
      if (some === null) break;
      for (const entry of some) next.take(entry);
      await platform.executor.nextTurn();
    }
    return next;
  }

  /** Whole files expire: first the log says so, then they are deleted. The next leader deletes them again, in case this one dies. */
  async #expire(group: LogGroup, archive: ArchiveState): Promise<void> {
    const { journal, limits: own, platform } = this.#node.parts;
    const { entries } = journal;
    if (this.#expiredTo !== archive.newest.index) {
      const files = filesToDelete(entries, this.#expiredTo);
      if (files.length > 0) await this.#options.worker.remove(files, copiesIn(journal));
      const skipped = skippedRanges(entries);
      if (skipped.length > 0) await this.#options.worker.removeRanges(skipped);
      this.#expiredTo = archive.newest.index;
    }
    const nowMs = platform.clock.monotonicMs();
    const timeMs = this.#expiryPace.timeMs(nowMs, group.expiry.safeTimeMs, () => keptFiles(entries));
    const { holds } = journal;
    // What was released expires at once.
    if (timeMs === null || (nowMs < this.#expireAtMs && this.#holds === holds)) return;
    const { names, held } = await this.#withoutHeld(expiredFiles(journal, timeMs), holds);
    // If the journal has gone on meanwhile, the next look finds it out again (rule J2).
    if (names.length > 0 && !this.#propose(group, archive, { what: 'expire', to: archive.to, names, held })) return;
    this.#holds = holds;
    this.#expireAtMs = held.length < heldAtOnce ? nowMs + own.archiveExpireEveryMs : nowMs;
  }

  /** Copies held traces out of files that expire. A file that cannot be read stays. */
  async #withoutHeld(
    files: readonly ArchivedFile[],
    holds: readonly Hold[],
  ): Promise<{ readonly names: readonly string[]; readonly held: readonly ArchivedFile[] }> {
    const traceIds = [...new Set(holds.map(({ traceId }) => traceId))];
    const names: string[] = [];
    const held: ArchivedFile[] = [];
    for (const file of files) {
      if (held.length >= heldAtOnce || this.#stopped) break;
      try {
        if (traceIds.length > 0 && traceInName(file.name) === null)
          held.push(...(await this.#options.worker.copyTraces(file, traceIds)));
        names.push(file.name);
      } catch (error) {
        const { message } = toError(error);
        this.#node.parts.logger.warn(
          { error: message, file: file.name },
          'a file of the archive does not expire, because held traces cannot be copied out of it',
        );
      }
    }
    return { names, held };
  }

  /** Without new spans, no entry would say that the period is over, or the minute after it. */
  #endPeriod({ expiry, replica }: LogGroup, { next, waitsForMs }: NextFiles): void {
    const { lastTimeMs } = this.#node.parts.log;
    const isQuiet = next > replica.status.last && waitsForMs !== null && lastTimeMs < waitsForMs;
    if (isQuiet && expiry.entryTimeMs(lastTimeMs) >= waitsForMs) replica.control.proposeTime();
  }

  /** The log names no file yet. */
  get #isNew(): boolean {
    return !hasNamedFiles(this.#node.parts.journal.entries);
  }

  #write(range: Omit<FileRange, 'dueMs'>, isUrgent: boolean): Promise<readonly ArchivedFile[]> {
    const { first, last, settings } = range;
    const { erased } = this.#node.requireGroup();
    // A deletion that comes meanwhile counts for the next try, so that equal names stand for equal bytes.
    const shown = erased.asOf(erased.newest);
    const blocks = (from: LogIndex): AsyncGenerator<readonly Entry[]> => this.#blocks(from, last, shown);
    const { keep, proofs = false } = settings;
    const files = this.#options.worker.write({
      cluster: this.#node.parts.log.clusterId ?? '',
      isNew: this.#isNew,
      epoch: this.#epoch,
      first,
      last,
      cleanTo: shown.newest,
      keep,
      proofs,
      isUrgent,
      blocks,
      around: () => this.#around(range, shown),
    });
    const end = (): void => {
      this.#writing = null;
    };
    this.#writing = files.then(end, end);
    return files;
  }

  #around(range: Omit<FileRange, 'dueMs'>, erased: TombstoneSet): AsyncIterable<readonly Entry[]> {
    const { journal, limits: own, log } = this.#node.parts;
    const { facts, index, replica } = this.#node.requireGroup();
    // This writer is late. The minute before the file may have expired, and without it traces would get into other files. The base can be
    // newer than what this node has applied.
    const known = [facts.current, replica.base.facts].map((of) => (of && getArchiveState(of, log.clusterId)?.to) ?? 0);
    if (Math.max(...known) >= range.first)
      throw new NotInLogError(
        `another node has archived the entries from ${range.first} on, or an operator gave them up`,
      );
    return blocksAround(range, {
      aroundMs: own.archiveAroundMs,
      begins: journal.entries.findLast(({ what }) => what === 'begin')?.to ?? emptyLog.index,
      base: replica.base.position.index,
      windows: index.windows,
      read: (from, last) => this.#read(from, last),
      blocks: (from, last) => this.#blocks(from, last, erased),
    });
  }

  /** Waits for the repair of a damaged entry, but not for ever: maybe no node has a copy. */
  async #read(first: LogIndex, last: LogIndex): Promise<readonly Entry[]> {
    const { entries, platform } = this.#node.parts;
    const deadlineMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
    return entries.readRange(first, last, limits.appendBytesMax, deadlineMs).catch((error: unknown) => {
      if (entries.getRepairError(first) === null) throw error;
      throw new Error(
        `log entry ${first} is damaged, and no node has sent a copy: start all nodes, or give up what is not archived up to there with \`quorate archive skip\``,
      );
    });
  }

  /** Entries with spans, without those of deleted traces. */
  async *#blocks(first: LogIndex, last: LogIndex, erased: TombstoneSet): AsyncGenerator<readonly Entry[]> {
    const { codec, executor } = this.#node.parts.platform;
    for (let next = first; next <= last;) {
      const some = await this.#read(next, last);
      // This node has begun to clean its blocks, and another one may not have done so.
      if (this.#node.requireGroup().erased.newest !== erased.newest)
        throw new Error('traces were deleted while a file of the archive was written, so it is written again');
      next = asIndex(next + some.length);
      const blocks: Entry[] = [];
      for (const entry of some.filter(({ kind }) => kind === 'block')) {
        const payload = erased.isEmpty
          ? entry.payload
          : await executor.run(takingTracesOut(entry.payload, erased, codec));
        blocks.push({ ...entry, payload });
      }
      yield blocks;
    }
  }

  async close(): Promise<void> {
    this.#stopped = true;
    this.#rest.wake();
    await this.#options.worker.close();
    await this.#working;
  }
}

/** Files that are known to be due. The rest of a long log is read when their turn comes. */
const rangesAhead = 8;
/** Copies of held traces that one entry names, or a few more. The rest of the files expire at the next look. */
const heldAtOnce = 1_000;
/** A follower has at least this long for a file. */
const patienceMsMin = 10_000;
