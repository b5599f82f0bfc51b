/** Surveys the archive's location, and reports what a take-over would do. This is read-only, and works on any node. */
import { QuorateError } from '../../common/errors.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import type { RaftNode } from '../../replication/raft-node.ts';
import { isSameLineage } from '../../raft/cluster-id.ts';
import { getClusterEpoch } from '../../store/epoch.ts';
import { decodeArchiveRecord, type Hold, type SkippedFile } from '../../store/log/archive-record.ts';
import { hasTrace } from '../../store/tombstone-set.ts';
import { type AdoptionPlan, planAdoption } from './adoption-plan.ts';
import { getAppliedArchiveState } from '../archive-state.ts';
import { type CompliancePlan, planCompliance } from './compliance-plan.ts';
import { divergedMessage } from '../divergence-guard.ts';
import { parseHeldTrace, parseRevision, toStem } from '../file-name.ts';
import { getAddedFiles, listLiveFiles } from '../live-files.ts';
import type { LocationSurvey } from '../location-control.ts';
import { isBehindArchive } from '../ownership.ts';
import { formatTenantSuffix, selectTraceHolds } from '../../store/log/hold-list.ts';

export interface TakeOverPlan extends AdoptionPlan, CompliancePlan {
  /** Problems that the take-over cannot resolve, other than skipped files. */
  readonly warnings: readonly string[];
  /** Why a held trace may lose spans, which requires --accept-loss. Null if none can. */
  readonly holdConflict: string | null;
}

/**
 * `from` is the previous owner of the location, and `inPlace` keeps adopted files from being renamed. Rejects with
 * `unavailable` while the archive journal or the tombstone journal is incomplete on this node.
 */
export async function planTakeOver(
  node: RaftNode,
  survey: LocationSurvey,
  { from: previousOwner, inPlace }: { readonly from: string | null; readonly inPlace: boolean },
): Promise<TakeOverPlan> {
  const { archiveJournal, log, platform } = node.context;
  const group = node.requireGroup();
  const clusterId = log.clusterId ?? '';
  const archive = getAppliedArchiveState(node);
  if (archive !== null) await archiveJournal.loadThrough(archive);
  const abandonedJournal = await archiveJournal.findAbandonedJournal();
  if (group.tombstoneTracker.isRebuilding)
    throw new QuorateError('unavailable', 'this node is still loading the list of deleted traces: retry');
  const { entries, holds } = archiveJournal;
  const nowMs = platform.clock.nowMs();
  const adoptionPlan = planAdoption({
    entries,
    survey,
    abandonedRecords: (abandonedJournal?.entries ?? []).flatMap(({ index, payload }) =>
      getAddedFiles({ ...decodeArchiveRecord(payload), index }),
    ),
    epoch: getClusterEpoch(clusterId),
    hadOtherOwner: previousOwner !== clusterId,
    shouldRename: !inPlace && !survey.hasState,
    nowMs,
  });
  const inheritance = entries.findLast((entry) => entry.what === 'inherit');
  const hasTakenOver = entries.some(({ what }) => what === 'taken-over');
  const compliancePlan = planCompliance({
    publishedStates: survey.publishedStates,
    holds,
    // Holds on deleted traces are reported only by the first take-over, because an abandoned journal never changes.
    abandonedHolds: (abandonedJournal?.holds ?? []).filter(
      (hold) => !hasTakenOver || !hasTrace(group.tombstones, hold),
    ),
    newFileNames: adoptionPlan.adoptions.filter(({ replaces }) => replaces === null).map(({ name }) => name),
    tombstones: group.tombstones,
    // The terms and indexes of a log that has diverged do not show which published holds it has.
    inheritedLogEnds: entries.flatMap((entry) =>
      entry.what === 'inherit' && entry.holdsAsOf !== undefined && !isBehindArchive(entries, entry.cluster)
        ? [{ epoch: getClusterEpoch(entry.cluster), ...entry.holdsAsOf }]
        : [],
    ),
    inheritedAtMs: inheritance === undefined || isBehindArchive(entries, inheritance.cluster) ? 0 : inheritance.atMs,
    nowMs,
  });
  const warnings = [
    ...compliancePlan.conflicts.map(
      (hold) =>
        `the previous cluster deleted trace ${hold.traceId}${formatTenantSuffix(hold)}, but this cluster holds it for ${JSON.stringify(hold.ticket)}, so it is not deleted here`,
    ),
    ...compliancePlan.lostHolds.map(
      (hold) => `${formatLostHold(hold)}, so the hold is dropped and the trace is purged from the archive`,
    ),
    ...survey.unreadableStateFiles.map(
      ({ name, reason }) =>
        `${name} is corrupt (${reason}), so the holds, deletions or checksums in it are not applied: restore the object, or remove it to accept their loss`,
    ),
  ];
  const plan = { ...adoptionPlan, ...compliancePlan, warnings };
  return { ...plan, holdConflict: findHoldConflict(plan, survey, holds) };
}

function findHoldConflict(
  plan: AdoptionPlan & CompliancePlan,
  survey: LocationSurvey,
  ownHolds: readonly Hold[],
): string | null {
  const [lostHold] = plan.lostHolds;
  if (lostHold !== undefined)
    return `${formatLostHold(lostHold)}: restore the backup again to keep the trace, or use --accept-loss to purge it (without --yes, this lists all affected holds)`;
  const corruptList = survey.unreadableStateFiles.find(({ name }) => name.includes('-holds-'));
  if (corruptList !== undefined)
    return `the list of legal holds in ${corruptList.name} is corrupt, so held traces could expire: restore the object, or place the holds again and use --accept-loss`;
  const holds = [...ownHolds, ...plan.addedHolds].filter((hold) => !plan.endedHolds.includes(hold));
  // A skipped revision still has the traces.
  const skippedStems = new Set(plan.skippedFiles.map(({ name }) => toStem(name)));
  const missingFile = [...plan.missingFiles, ...plan.missingNewFiles].find(({ name }) => {
    const trace = parseHeldTrace(name);
    if (skippedStems.has(toStem(name))) return false;
    return (trace === null ? holds : selectTraceHolds(holds, trace)).length > 0;
  });
  return missingFile === undefined
    ? null
    : `archive file ${missingFile.name} is missing, and may contain held traces: restore it, check --archive, or use --accept-loss to drop all missing files`;
}

const formatLostHold = (hold: Hold): string =>
  `the previous cluster holds trace ${hold.traceId}${formatTenantSuffix(hold)} for ${JSON.stringify(hold.ticket)}, but this cluster has deleted it`;

/** The response of `GET /api/v1/cluster/archive/take-over`. */
export interface TakeOverPreview {
  /** The cluster that owns the location now, or null if the location has no ownership marker. */
  readonly owner: string | null;
  readonly isOwner: boolean;
  /** Why a take-over would be rejected, or null. */
  readonly refusal: string | null;
  /** False if no cluster has published its holds and deletions in the location, as with Quorate 0.6.0 and older. */
  readonly hasState: boolean;
  readonly newFiles: readonly string[];
  readonly rewrittenFiles: readonly string[];
  /** Number of new or rewritten files without a recorded checksum. */
  readonly unverifiedFiles: number;
  readonly renamedFiles: number;
  readonly removedFiles: readonly string[];
  readonly missingFiles: readonly string[];
  readonly skippedFiles: readonly SkippedFile[];
  readonly addedHolds: readonly Hold[];
  readonly endedHolds: readonly Hold[];
  readonly deletedTraces: number;
  readonly warnings: readonly string[];
  /** The unresolved problems of the last completed take-over, or null if there was none. */
  readonly last: { readonly skippedFiles: readonly SkippedFile[]; readonly warnings: readonly string[] } | null;
}

export interface TakeOverOptions {
  readonly inPlace: boolean;
  readonly acceptLoss: boolean;
}

export async function previewTakeOver(
  node: RaftNode,
  survey: LocationSurvey,
  { inPlace, acceptLoss }: TakeOverOptions,
): Promise<TakeOverPreview> {
  const { archiveJournal, log } = node.context;
  const ownerId = survey.owner?.cluster ?? null;
  const plan = await planTakeOver(node, survey, { from: ownerId, inPlace });
  const { adoptions, addedHolds, endedHolds, warnings } = plan;
  const getNames = (files: readonly { readonly name: string }[]): readonly string[] => files.map(({ name }) => name);
  const lastTakeOver = archiveJournal.entries.findLast((entry) => entry.what === 'taken-over');
  return {
    owner: ownerId,
    isOwner: ownerId === log.clusterId,
    refusal: findRejectionReason(node, survey, plan, acceptLoss),
    hasState: survey.hasState,
    newFiles: getNames(adoptions.filter(({ replaces }) => replaces === null)),
    rewrittenFiles: getNames(
      adoptions.filter(
        ({ name, replaces }) => replaces !== null && parseRevision(replaces.name) !== parseRevision(name),
      ),
    ),
    unverifiedFiles: adoptions.filter(({ record }) => record === null).length,
    renamedFiles: adoptions.filter(({ renameTo }) => renameTo !== null).length,
    removedFiles: getNames(plan.removedFiles),
    missingFiles: getNames([...plan.missingFiles, ...plan.missingNewFiles]),
    skippedFiles: plan.skippedFiles,
    addedHolds,
    endedHolds,
    deletedTraces: plan.deletions.reduce((sum, { traceIds }) => sum + traceIds.length / traceIdBytes, 0),
    warnings,
    last: lastTakeOver === undefined ? null : { skippedFiles: lastTakeOver.skipped, warnings: lastTakeOver.warnings },
  };
}

function findRejectionReason(
  node: RaftNode,
  { owner, names }: LocationSurvey,
  plan: TakeOverPlan,
  acceptLoss: boolean,
): string | null {
  const { archiveJournal, log } = node.context;
  // Both copies of the cluster name their files alike, so a take-over requires a new cluster ID.
  if (isBehindArchive(archiveJournal.entries, log.clusterId)) return divergedMessage;
  if (owner?.writer === 'command')
    return 'this location was written by `quorate archive write` and cannot be taken over: choose another location for --archive';
  if (owner !== null && !isSameLineage(owner.cluster, log.clusterId ?? ''))
    return `the archive belongs to unrelated cluster ${owner.cluster}: check --archive`;
  if (acceptLoss) return null;
  if (owner !== null || plan.lostHolds.length > 0) return plan.holdConflict;
  if (plan.missingFiles.length > 0)
    return `the location has no quorate-archive.json and is missing ${plan.missingFiles.length} of the archived files: mount its disk, check --archive, or use --accept-loss to drop these files`;
  if (names.length > 0 && listLiveFiles(archiveJournal.entries).length === 0)
    return 'the location has no quorate-archive.json, so its files may belong to an unrelated cluster: check --archive, then use --accept-loss to adopt them';
  return plan.holdConflict;
}
