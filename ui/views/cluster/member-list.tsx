/** One row per member, with its log, replication lag and disk. Leadership can be transferred to the selected member. */
import { useLayoutEffect, useRef } from 'preact/hooks';
import { getErrorMessage, postJson } from '../../api.ts';
import type { ClusterInfo, ClusterMember } from '../../cluster-status.ts';
import { formatBytes, formatCount } from '../../format.ts';
import { Card } from '../../shared/layout.tsx';
import { showToast } from '../../shell/clipboard.ts';
import { formatMs } from './cluster-history.ts';
import { describeLag, countMissingEntries, describeRole, getTransferBlocker } from './cluster-summary.ts';

export interface MemberListProps {
  readonly status: ClusterInfo;
  /** Whether `status` is only the last known one, on which the user must not act. */
  readonly isStale: boolean;
  /** Nodes marked as failed in the failure simulator. */
  readonly simulatedDown: ReadonlySet<string>;
  readonly selectedRow: number;
  readonly onSelect: (row: number) => void;
  /** Whether a leadership transfer to the selected member awaits confirmation. */
  readonly isConfirming: boolean;
  readonly onConfirmingChange: (isConfirming: boolean) => void;
}

export function MemberList({
  status,
  isStale,
  simulatedDown,
  selectedRow,
  onSelect,
  isConfirming,
  onConfirmingChange,
}: MemberListProps) {
  const { members, commitIndex, mode } = status;
  const selectedMember = members[selectedRow];
  const canTransferTo = (member: ClusterMember): boolean => !isStale && getTransferBlocker(status, member) === null;
  return (
    <Card title="Members" description={isStale ? 'Last known state' : undefined} isFlush>
      <table class="table members">
        <thead>
          <tr>
            <th class="node">Node</th>
            <th class="role">Role</th>
            <th class="log">Raft log</th>
            <th class="number index">Last index</th>
            <th class="number lag">Replication lag</th>
            <th class="write">
              {mode === 'ap' ? (
                'Unreplicated spans'
              ) : (
                <>
                  Replication latency (<i class="quorum-mark" /> quorum)
                </>
              )}
            </th>
            <th class="number sync">Fsync p50</th>
            <th class="number disk">Disk free</th>
            <th class="actions">
              <span class="spoken">Actions</span>
            </th>
          </tr>
        </thead>
        <tbody>
          {members.map((member, row) => {
            const { id, connected, role, disk, syncP50Ms, lastIndex } = member;
            const { label, tone } = describeRole(member, status);
            const lag = describeLag(member, commitIndex);
            const isLowOnSpace = disk !== null && disk.level !== 'ample';
            return (
              <tr
                key={id}
                class={`${connected ? '' : 'unreachable'} ${simulatedDown.has(id) ? 'simulated' : ''} ${role === 'leader' ? 'leader' : ''}`}
                aria-current={row === selectedRow || undefined}
              >
                <th scope="row" class="node">
                  <button class="bare" title={id} onClick={() => onSelect(row)}>
                    {id}
                  </button>
                </th>
                <td class="role">
                  <span class={`badge ${tone}`}>{label}</span>
                </td>
                <td class="log">
                  <LogBar status={status} member={member} />
                </td>
                <td class="number index">{lastIndex === null ? '–' : formatCount(lastIndex)}</td>
                <td class={`number lag ${(member.behind ?? 0) > 0 ? '' : 'quiet'}`}>{lag || '–'}</td>
                <td class="write">
                  {mode === 'ap' ? (
                    <LocalLogBacklog status={status} member={member} />
                  ) : (
                    <LastWriteLatency status={status} member={member} />
                  )}
                </td>
                <td class="number sync">{syncP50Ms === null || !connected ? '–' : formatMs(syncP50Ms)}</td>
                <td
                  class={`number disk ${isLowOnSpace ? 'warn' : ''}`}
                  title={
                    disk === null ? undefined : `${formatBytes(disk.freeBytes)} of ${formatBytes(disk.totalBytes)}`
                  }
                >
                  {disk === null || disk.totalBytes === 0
                    ? '–'
                    : `${isLowOnSpace ? '⚠ ' : ''}${Math.floor((100 * disk.freeBytes) / disk.totalBytes)}%`}
                </td>
                <td class="actions">
                  {canTransferTo(member) ? (
                    <button
                      onClick={() => {
                        onSelect(row);
                        onConfirmingChange(true);
                      }}
                    >
                      Make leader…
                    </button>
                  ) : null}
                </td>
              </tr>
            );
          })}
        </tbody>
      </table>
      {isConfirming && selectedMember !== undefined && canTransferTo(selectedMember) ? (
        <TransferConfirmation
          key={selectedMember.id}
          id={selectedMember.id}
          onClose={() => onConfirmingChange(false)}
        />
      ) : null}
    </Card>
  );
}

interface MemberCellProps {
  readonly status: ClusterInfo;
  readonly member: ClusterMember;
}

/** Shows how long the last write took to reach this member's disk. The marker is the commit time. */
function LastWriteLatency({ status: { lastWrite }, member }: MemberCellProps) {
  if (lastWrite === null) return <span class="quiet">–</span>;
  const { committedMicros, onDiskMicros } = lastWrite;
  const writeLatencyMicros = onDiskMicros[member.id];
  // Cap the scale, so that one very slow disk does not make the other bars invisible.
  const scaleMicros = Math.max(
    committedMicros,
    Math.min(3 * committedMicros, Math.max(...Object.values(onDiskMicros))),
  );
  const toPercent = (value: number): string => `${Math.min(100, (100 * value) / scaleMicros)}%`;
  return (
    <span class="meter">
      <span>
        <i style={{ width: writeLatencyMicros === undefined ? '0' : toPercent(writeLatencyMicros) }} />
        <u style={{ left: `min(100% - 2px, ${toPercent(committedMicros)})` }} />
      </span>
      <span class="number">
        {writeLatencyMicros !== undefined ? formatMs(writeLatencyMicros / 1_000) : member.connected ? 'Pending' : '–'}
      </span>
    </span>
  );
}

/** In AP mode, shows the acknowledged spans that exist only on this member's disk. */
function LocalLogBacklog({ status: { members }, member: { uncopied: backlog, connected } }: MemberCellProps) {
  const { bytes = 0, ageMs = 0 } = backlog ?? {};
  const scaleBytes = Math.max(1_000_000, ...members.map((peer) => peer.uncopied?.bytes ?? 0));
  return (
    <span class={`meter backlog ${bytes === 0 ? 'quiet' : ''}`}>
      <span>
        <i style={{ width: bytes === 0 ? '0' : `max(2px, ${(100 * bytes) / scaleBytes}%)` }} />
      </span>
      <span class="number">
        {bytes === 0 ? (connected ? 'None' : 'Unknown') : `${formatBytes(bytes)}, ${formatMs(ageMs)}`}
      </span>
    </span>
  );
}

/** Shows the member's log on a scale from the oldest entry on any node to the newest. */
function LogBar({ status: { members, commitIndex }, member }: MemberCellProps) {
  const { firstIndex, lastIndex } = member;
  const oldestIndex = Math.min(...members.map((peer) => peer.firstIndex ?? Infinity));
  const missingCount = countMissingEntries(member, commitIndex);
  if (firstIndex === null || lastIndex === null || missingCount === null) return <span class="log-bar" />;
  const totalEntryCount = Math.max(1, lastIndex + missingCount - oldestIndex + 1);
  return (
    <span class="log-bar" title={`Entries ${formatCount(firstIndex)} to ${formatCount(lastIndex)}`}>
      <i
        style={{
          left: `${(100 * (firstIndex - oldestIndex)) / totalEntryCount}%`,
          // Keep even a single missing entry visible.
          right: missingCount === 0 ? '0' : `max(4px, ${(100 * missingCount) / totalEntryCount}%)`,
        }}
      />
    </span>
  );
}

function TransferConfirmation({ id, onClose }: { readonly id: string; readonly onClose: () => void }) {
  const confirmButton = useRef<HTMLButtonElement>(null);
  // Use a layout effect, because users can press Enter before the next paint.
  useLayoutEffect(() => confirmButton.current?.focus(), []);
  const transfer = async (): Promise<void> => {
    onClose();
    await postJson('/api/v1/cluster/leader', { to: id }).then(
      () => showToast(`${id} is now the leader`),
      (error: unknown) => showToast(getErrorMessage(error)),
    );
  };
  return (
    <div class="toolbar transfer-confirmation" role="group" aria-label={`Transfer leadership to ${id}?`}>
      <span>
        <b>Transfer leadership to {id}?</b> Writes may pause briefly. No data is lost.
      </span>
      <button ref={confirmButton} class="primary" onClick={() => void transfer()}>
        Transfer leadership
      </button>
      <button onClick={onClose}>Cancel</button>
    </div>
  );
}
