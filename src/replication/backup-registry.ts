/**
 * Records the reports of `quorate backup` in the log (rule BK5 in docs/protocol.md). Any node accepts a change, and the
 * leader applies it to the newest list. Retention never consults the list.
 */
import { QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import { asIndex, emptyLog, type KnownBackup } from '../raft/types.ts';
import { type BackupReport, backupReportFields, encodeBackupList } from '../store/log/backup-record.ts';
import { parseJson, validateFields } from '../store/record.ts';
import { boolean, nullable, type Read, shape, string, variants } from '../store/shape.ts';
import { createRefusal } from './membership/leader-requests.ts';
import type { RaftNode } from './raft-node.ts';
import type { MemberChangeResult } from './transport/transport.ts';

const backupChange = variants('what', {
  /** `hasNewData` is false if the run copied nothing but reports. */
  report: { report: shape(backupReportFields), hasNewData: boolean },
  /** Copies of a backup share its ID. Null selects all of them. */
  forget: { id: string, destination: nullable(string) },
});
export type BackupChange = Read<typeof backupChange>;

const waitResult: MemberChangeResult = { outcome: 'waits', sentence: 'the cluster has no ready leader: retry later' };

/** A new backup in the same place replaces the old one. A copy in another place is a backup of its own. */
const isSameBackup = (known: KnownBackup, { id, destination, host }: BackupReport): boolean =>
  known.destination === destination && (known.id === id || known.host === host);

/** Whether the report has no news other than its range's end. */
const isUpToDate = (known: KnownBackup, report: BackupReport): boolean =>
  (['id', 'first', 'purgedDeletion', 'gaps', 'isDiscontinued'] as const).every((key) => known[key] === report[key]);

/**
 * Returns the list after `change`, or null if it stays the same. Each report is itself an entry that the next run
 * copies, so a report without news is recorded only once in a while.
 */
export function planBackupList(
  items: readonly KnownBackup[],
  change: BackupChange,
  stamp: Pick<KnownBackup, 'index' | 'atMs'>,
): readonly KnownBackup[] | null {
  if (change.what === 'forget') {
    const remaining = items.filter(
      ({ id, destination }) => id !== change.id || destination !== (change.destination ?? destination),
    );
    return remaining.length === items.length ? null : remaining;
  }
  const { report, hasNewData } = change;
  const known = items.find((item) => isSameBackup(item, report));
  const isUnchanged =
    known !== undefined &&
    !hasNewData &&
    Math.abs(stamp.atMs - known.atMs) < limits.backupReportIdleMs &&
    isUpToDate(known, report);
  if (isUnchanged) return null;
  return [...items.filter((item) => !isSameBackup(item, report)), { ...report, ...stamp }];
}

export class BackupRegistry {
  readonly #node: RaftNode;

  constructor(node: RaftNode) {
    this.#node = node;
    const { link } = node.context;
    link.register({
      'change-backups': ({ requestId, payload }, sender) => {
        const change = validateFields(backupChange, parseJson(payload, 'backup change'), 'backup change');
        link.send(sender.node, { kind: 'backups-changed', requestId, result: this.#proposeAsLeader(change) });
      },
    });
  }

  /** The backups according to the applied log. */
  get items(): readonly KnownBackup[] {
    return this.#node.group?.metadata.current.backups?.items ?? [];
  }

  /** Resolves once this node has applied the change. Rejects with `too-large` if the list is full. */
  async change(change: BackupChange): Promise<void> {
    const { replica, requestRouter } = this.#node.requireGroup();
    // A deposed leader must not conclude from its own list that there is nothing to change.
    await replica.linearize();
    if (this.#plan(change) === null) return;
    await requestRouter.requestChange<MemberChangeResult>(
      {
        executeLocally: () => this.#proposeAsLeader(change),
        createMessage: (requestId) => ({
          kind: 'change-backups',
          requestId,
          payload: Buffer.from(JSON.stringify(change)),
        }),
        channel: 'bulk',
        noLeaderResult: waitResult,
        timeoutResult: waitResult,
      },
      ({ index }) => replica.status.applied >= index,
      'timed out waiting for the leader: retry',
    );
    // Another leader may have put a different entry at that index. The leader's clock decides about an idle report.
    const isApplied =
      change.what === 'forget'
        ? this.#plan(change) === null
        : this.items.some(
            (known) => isUpToDate(known, change.report) && (!change.hasNewData || known.last >= change.report.last),
          );
    if (!isApplied) throw new QuorateError('unavailable', 'the leader changed during the request: retry');
  }

  #plan(change: BackupChange): readonly KnownBackup[] | null {
    const index = asIndex(this.#node.requireGroup().replica.status.last + 1);
    const atMs = Math.max(0, Math.round(this.#node.context.platform.clock.nowMs()));
    return planBackupList(this.items, change, { index, atMs });
  }

  #proposeAsLeader(change: BackupChange): MemberChangeResult {
    const { group } = this.#node;
    if (group?.replica.status.role !== 'leader' || !group.replica.controlProposer.canProposeBackupList)
      return waitResult;
    const items = this.#plan(change);
    if (items === null)
      return { outcome: 'begun', index: group.metadata.current.backups?.newest.index ?? emptyLog.index };
    if (items.length > limits.backupsMax)
      return createRefusal(
        'too-large',
        `the cluster already knows ${limits.backupsMax} backups: run \`quorate backup forget\` for those that no longer exist`,
      );
    const result = group.replica.controlProposer.proposeBackupList(encodeBackupList(items));
    return result === 'appended' ? { outcome: 'begun', index: group.replica.status.last } : waitResult;
  }
}
