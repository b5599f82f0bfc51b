/**
 * Carries out a requested take-over of the archive on the leader (rule J8 in docs/protocol.md), in this order:
 *
 *   1. fence the previous owner, so that the location stops changing
 *   2. add the holds, and then the deletions, that the previous owner made after the end of this cluster's inherited
 *      log, so that no adopted file expires or exposes a deleted trace
 *   3. adopt files, and drop absent ones from the journal
 *
 * Every step is derived from the journal and the location, so after a failure or a change of leader the take-over
 * simply runs again.
 */
import { toError } from '../../common/errors.ts';
import type { LogGroup } from '../../replication/log-group.ts';
import type { RaftNode } from '../../replication/raft-node.ts';
import { limits } from '../../common/limits.ts';
import { waitUntil } from '../../platform/timers.ts';
import { type ArchiveState, asIndex, emptyLog, type LogIndex } from '../../raft/types.ts';
import { getClusterEpoch } from '../../store/epoch.ts';
import { hasTrace, toTraceSet } from '../../store/tombstone-set.ts';
import type { ArchivedFile, ArchiveRecord, ArchiveSettings, SkippedFile } from '../../store/log/archive-record.ts';
import { encodeTombstoneRecord } from '../../store/log/tombstone-record.ts';
import { createHoldsUpdate } from '../../store/log/hold-list.ts';
import type { JournalEntry } from '../../store/log/archive-journal.ts';
import { getArchiveState } from '../../store/log/log-metadata.ts';
import { type Adoption, buildAdoptedFile } from './adoption-plan.ts';
import type { InheritedDeletion } from './compliance-plan.ts';
import { parseHeldTraceId } from '../file-name.ts';
import type { LocationControl } from '../location-control.ts';
import { listEpochs } from '../ownership.ts';
import { planTakeOver, type TakeOverPlan } from './take-over-plan.ts';

/**
 * An `archive` record without the fields that `#commitArchiveEntry` adds. `to` is the last archived log index, and
 * defaults to its current value. `isSnapshot` marks a record that lists all holds rather than a change to them.
 */
type TakeOverStep<Variant = ArchiveRecord> = Variant extends ArchiveRecord
  ? Omit<Variant, 'epoch' | 'previous' | 'settings' | 'to'> & { readonly to?: LogIndex; readonly isSnapshot?: boolean }
  : never;

export interface TakeOverDeps {
  readonly node: RaftNode;
  readonly control: LocationControl;
  readonly settings: ArchiveSettings;
  /** Sets `hasTenants` in the settings of a new entry, because the inherited journal may predate the tenants. */
  readonly withTenantFlag: (settings: ArchiveSettings) => ArchiveSettings;
  readonly isStopped: () => boolean;
}

/** Maximum number of files per `adopt` entry. */
const maxFilesPerEntry = 500;
/**
 * Maximum number of files per `adopt` entry that have to be inspected or renamed. This is low because a renamed file
 * cannot be found until its entry is applied.
 */
const maxDownloadsPerEntry = 4;
const pollIntervalMs = 20;

export class TakeOverAttempt {
  readonly #deps: TakeOverDeps;
  readonly #group: LogGroup;
  readonly #term: number;
  readonly #epoch: string;
  readonly #skippedFiles: SkippedFile[] = [];
  readonly #warnings: string[] = [];

  /** An instance covers one attempt, within one term of this leader. */
  constructor(deps: TakeOverDeps) {
    this.#deps = deps;
    this.#group = deps.node.requireGroup();
    this.#term = this.#group.replica.status.term;
    this.#epoch = getClusterEpoch(deps.node.context.log.clusterId ?? '');
  }

  async run(request: JournalEntry & { readonly what: 'take-over' }): Promise<void> {
    const { node, control } = this.#deps;
    const { archiveJournal, log, logger } = node.context;
    const epoch = this.#epoch;
    const previousEpochs = archiveJournal.entries.flatMap((entry) =>
      entry.what === 'inherit' ? [getClusterEpoch(entry.cluster)] : [],
    );
    const epochs = [...previousEpochs, ...listEpochs((await control.survey({ epoch })).names)];
    await control.fence({ cluster: log.clusterId ?? '', from: request.from, epochs });

    const plan = await planTakeOver(node, await control.survey({ epoch }), request);
    // The request was checked before the fence, when both clusters could still change their holds and deletions.
    // The error appears in the cluster status, so it must not name a hold.
    if (request.acceptLoss === false && plan.holdConflict !== null)
      throw new Error(
        'held traces would lose spans: run `quorate archive take-over` for details, and resolve the conflict or add --accept-loss',
      );
    await this.#changeHolds(plan);
    for (const deletion of plan.deletions) await this.#proposeDeletion(deletion);
    await this.#adoptFiles(plan.adoptions);
    await this.#dropAbsentFiles(plan);

    const skipped = [...plan.skippedFiles, ...this.#skippedFiles];
    const warnings = [...plan.warnings, ...this.#warnings];
    await this.#commitArchiveEntry(() => {
      if (archiveJournal.entries.findLast(({ what }) => what === 'take-over')?.index !== request.index)
        throw new Error('the take-over was requested again and will restart');
      return { what: 'taken-over', skipped, warnings };
    });
    const { from, by } = request;
    const adopted = plan.adoptions.length - this.#skippedFiles.length;
    const missing = plan.missingFiles.length + plan.missingNewFiles.length;
    logger.warn({ from, by, adopted, missing, skipped: skipped.length, warnings }, 'took over the archive');
  }

  async #changeHolds({ addedHolds: added, endedHolds: ended }: TakeOverPlan): Promise<void> {
    if (added.length === 0 && ended.length === 0) return;
    const { archiveJournal } = this.#deps.node.context;
    await this.#commitArchiveEntry(() => {
      if (added.some((hold) => hasTrace(this.#group.tombstones, hold)))
        throw new Error('a held trace was deleted during the take-over, which will restart');
      return { what: 'holds', holdsBack: true, ...createHoldsUpdate(archiveJournal.holdsEntries, { added, ended }) };
    });
  }

  async #proposeDeletion(deletion: InheritedDeletion): Promise<void> {
    const { tombstoneJournal, archiveJournal } = this.#deps.node.context;
    const { metadata, replica } = this.#group;
    const traces = toTraceSet([deletion]);
    await this.#appendEntry(async () => {
      const { erased: tombstoneState } = metadata.current;
      const latestTombstone =
        tombstoneState === undefined ? undefined : (await tombstoneJournal.loadThrough(tombstoneState)).at(-1);
      await this.#readJournal();
      if (archiveJournal.holds.some((hold) => hasTrace(traces, hold)))
        throw new Error('a legal hold was placed during the take-over, which will restart');
      const { index, hash } = latestTombstone ?? emptyLog;
      const record = {
        ...deletion,
        previous: { index, hash },
        deletion: (latestTombstone?.deletion ?? 0) + 1,
        isLast: true,
      };
      return replica.controlProposer.proposeTombstone(encodeTombstoneRecord(record)) === 'appended';
    });
  }

  async #adoptFiles(adoptions: readonly Adoption[]): Promise<void> {
    let [names, files, downloadCount] = [[] as string[], [] as ArchivedFile[], 0];
    for (const [index, adoption] of adoptions.entries()) {
      this.#assertStillLeader();
      const file = await this.#adoptFile(adoption);
      if (file !== null) files.push(file);
      if (file !== null && adoption.replaces !== null) names.push(adoption.replaces.name);
      if (adoption.record === null || adoption.renameTo !== null) downloadCount += 1;
      const shouldFlush =
        files.length >= maxFilesPerEntry || downloadCount >= maxDownloadsPerEntry || index === adoptions.length - 1;
      if (!shouldFlush || files.length === 0) continue;
      const step = { what: 'adopt', names, files, holdsBack: true } as const;
      await this.#commitArchiveEntry(() => step);
      [names, files, downloadCount] = [[], [], 0];
    }
  }

  /** Returns null if the file cannot be read, which does not prevent other files from being adopted. */
  async #adoptFile(adoption: Adoption): Promise<ArchivedFile | null> {
    const { node, control, settings } = this.#deps;
    const { record, renameTo } = adoption;
    let { name } = adoption;
    const contents =
      record ??
      (await control.inspect({ name }).catch((error: unknown) => {
        this.#skippedFiles.push({ name, reason: toError(error).message });
        return null;
      }));
    if (contents === null) return null;
    if (renameTo !== null)
      try {
        await control.rename({ from: name, to: renameTo });
        name = renameTo;
      } catch (error) {
        // If the copy succeeded and only the removal of the original failed, the Parquet file may no longer have its
        // old name.
        if ((await control.survey({ epoch: this.#epoch })).names.includes(renameTo)) name = renameTo;
        this.#warnings.push(
          `renaming ${adoption.name} failed, so the previous cluster may still be able to change it: ${toError(error).message}`,
        );
      }
    const periodMs = Math.max(settings.everyMs, node.context.archiveJournal.entries.at(-1)?.settings.everyMs ?? 0);
    const nowMs = Math.round(node.context.platform.clock.nowMs());
    return buildAdoptedFile(adoption, { name, contents, periodMs, nowMs });
  }

  async #dropAbsentFiles({ removedFiles, missingFiles }: TakeOverPlan): Promise<void> {
    const names = [...removedFiles, ...missingFiles].map(({ name }) => name);
    if (names.length === 0) return;
    await this.#commitArchiveEntry(({ to }) => ({
      what: 'adopt',
      names,
      files: [],
      holdsBack: true,
      to: this.#findResumeIndex(to, missingFiles),
    }));
  }

  /**
   * Returns the index after which archiving resumes. If the log still has the spans of missing files, they are archived
   * again.
   */
  #findResumeIndex(archivedThrough: LogIndex, missingFiles: readonly ArchivedFile[]): LogIndex {
    const { entries } = this.#deps.node.context.archiveJournal;
    // Do not rewind past files that this cluster wrote, because the new files would reuse their names.
    if (entries.some(({ what, epoch }) => what === 'files' && epoch === this.#epoch)) return archivedThrough;
    const baseIndex = this.#group.replica.base.position.index;
    return missingFiles
      .filter(({ name, last }) => last > baseIndex && parseHeldTraceId(name) === null)
      .reduce((min, { first }) => asIndex(Math.min(min, Math.max(baseIndex, first - 1))), archivedThrough);
  }

  /**
   * Appends an `archive` entry, which `buildStep` derives from the current journal, so that it continues exactly where
   * the previous entry ended (rule J2).
   */
  #commitArchiveEntry(buildStep: (archive: ArchiveState) => TakeOverStep): Promise<void> {
    const { archiveJournal } = this.#deps.node.context;
    return this.#appendEntry(async () => {
      const archive = await this.#readJournal();
      const settings = this.#deps.withTenantFlag(archiveJournal.entries.at(-1)?.settings ?? this.#deps.settings);
      const { isSnapshot = false, ...step } = buildStep(archive);
      const links = isSnapshot ? { previous: archiveJournal.links.previous } : archiveJournal.links;
      const record = { ...links, epoch: this.#epoch, settings, to: archive.to, ...step };
      return this.#group.replica.controlProposer.proposeArchive(record, archive.newest.index) === 'appended';
    });
  }

  /** Retries `propose` while the replica is busy, and resolves once the entry is applied. */
  async #appendEntry(propose: () => Promise<boolean>): Promise<void> {
    const { clock } = this.#deps.node.context.platform;
    const { replica } = this.#group;
    const deadlineMs = clock.monotonicMs() + limits.writeDeadlineMs;
    for (let isAppended = false; !isAppended;) {
      this.#assertStillLeader();
      isAppended = await propose();
      const { last: lastIndex } = replica.status;
      const notBeforeMs = isAppended ? 0 : clock.monotonicMs() + pollIntervalMs;
      const isReady = (): boolean => replica.status.applied >= lastIndex && clock.monotonicMs() >= notBeforeMs;
      if (!(await waitUntil(clock, isReady, { deadlineMs, pollIntervalMs })))
        throw new Error('timed out waiting for a take-over step to commit');
    }
    this.#assertStillLeader();
  }

  /** Loads the journal through its latest entry, and returns the state as of that entry. */
  async #readJournal(): Promise<ArchiveState> {
    const { archiveJournal, log } = this.#deps.node.context;
    for (;;) {
      const archive = getArchiveState(this.#group.metadata.current, log.clusterId);
      if (archive === null) throw new Error('the log has no archive state');
      if (archiveJournal.hasLoaded(archive)) return archive;
      await archiveJournal.loadThrough(archive);
    }
  }

  #assertStillLeader(): void {
    const { role, term } = this.#group.replica.status;
    if (this.#deps.isStopped() || role !== 'leader' || term !== this.#term)
      throw new Error('this node lost leadership during the take-over');
  }
}
