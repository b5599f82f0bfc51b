/** One row per member, with its log, replication lag and disk. Leadership can be transferred to the selected member. */
import { useLayoutEffect, useRef } from 'preact/hooks';
import { sendRequest } from '../../api.ts';
import type { ClusterInfo, ClusterMember } from '../../cluster-status.ts';
import { formatBytes, formatCount } from '../../format.ts';
import { showToast } from '../../shell/clipboard.ts';
import { formatMs } from './cluster-history.ts';
import { describeLag, countMissingEntries, describeRole, getTransferBlocker } from './cluster-summary.ts';

export interface MemberListProps {
  readonly status: ClusterInfo;
  /** Nodes marked as failed in the what-if tool. */
  readonly simulatedDown: ReadonlySet<string>;
  readonly selectedRow: number;
  readonly onSelect: (row: number) => void;
  /** Whether a leadership transfer to the selected member awaits confirmation. */
  readonly isConfirming: boolean;
  readonly onConfirmingChange: (isConfirming: boolean) => void;
}

export function MemberList({
  status,
  simulatedDown,
  selectedRow,
  onSelect,
  isConfirming,
  onConfirmingChange,
}: MemberListProps) {
  const { members, commitIndex, mode } = status;
  const oldestIndex = Math.min(...members.map(({ firstIndex }) => firstIndex ?? Infinity));
  return (
    <>
      <div class="member captions" aria-hidden="true">
        <span />
        <span>log, from the oldest entry kept to the newest</span>
        <span class="number">newest</span>
        <span />
        <span>{mode === 'ap' ? 'waits in its own log, to be copied' : <LastWriteCaption status={status} />}</span>
      </div>
      <ol class="members" aria-label="Members">
        {members.map((member, row) => {
          const { id, connected, role, disk, syncP50Ms, lastIndex } = member;
          const isSelected = row === selectedRow;
          const isLowOnSpace = disk !== null && disk.level !== 'ample';
          const freeFraction = disk === null || disk.totalBytes === 0 ? null : disk.freeBytes / disk.totalBytes;
          const className = `member ${connected ? '' : 'away'} ${simulatedDown.has(id) ? 'lost' : ''} ${role === 'leader' ? 'leads' : ''}`;
          return (
            <li key={id} class={className} {...(isSelected ? { 'aria-current': 'true' as const } : {})}>
              <button class="name" onClick={() => onSelect(row)}>
                <b>{id}</b> {describeRole(member, status)}
              </button>
              <LogBar
                member={member}
                oldestIndex={oldestIndex}
                missingCount={countMissingEntries(member, commitIndex)}
              />
              <span class="number newest" title="The newest entry of its log">
                {lastIndex === null ? '' : formatCount(lastIndex)}
              </span>
              <span class={(member.behind ?? 0) > 0 ? '' : 'quiet'}>{describeLag(member, commitIndex)}</span>
              {mode === 'ap' ? (
                <LocalLogBacklog status={status} member={member} />
              ) : (
                <LastWrite status={status} member={member} />
              )}
              <span class="quiet" title="How long the disk takes to store a write">
                {syncP50Ms === null || !connected ? '' : `sync ${formatMs(syncP50Ms)}`}
              </span>
              <span
                class={isLowOnSpace ? 'warn' : 'quiet'}
                title={disk === null ? '' : `${formatBytes(disk.freeBytes)} free`}
              >
                {freeFraction === null
                  ? ''
                  : `disk ${Math.floor(100 * freeFraction)} % free${isLowOnSpace ? ' !' : ''}`}
              </span>
              <TransferLeadershipButton
                status={status}
                member={member}
                isSelected={isSelected}
                isConfirming={isConfirming && isSelected}
                onConfirmingChange={(shouldConfirm) => {
                  onSelect(row);
                  onConfirmingChange(shouldConfirm);
                }}
              />
            </li>
          );
        })}
      </ol>
    </>
  );
}

function LastWriteCaption({ status: { lastWrite } }: { readonly status: ClusterInfo }) {
  if (lastWrite === null) return null;
  return (
    <>
      how soon each disk had the newest write, <b>|</b> most had it
    </>
  );
}

/**
 * Shows how long the last write took to reach this member's disk. The marker, aligned across rows, is the commit time.
 */
function LastWrite({
  status: { lastWrite },
  member,
}: {
  readonly status: ClusterInfo;
  readonly member: ClusterMember;
}) {
  if (lastWrite === null) return <span />;
  const { committedMicros, onDiskMicros } = lastWrite;
  const writeLatencyMicros = onDiskMicros[member.id];
  // Cap the scale, so that one very slow disk does not make the other bars invisible.
  const scaleMicros = Math.max(
    committedMicros,
    Math.min(3 * committedMicros, Math.max(...Object.values(onDiskMicros))),
  );
  const toPercent = (value: number): string => `${Math.min(100, (100 * value) / scaleMicros)}%`;
  return (
    <span class="write">
      <span class="way">
        <i style={{ width: writeLatencyMicros === undefined ? '0' : toPercent(writeLatencyMicros) }} />
        <u style={{ left: `min(100% - 2px, ${toPercent(committedMicros)})` }} />
      </span>
      <span class="number">
        {writeLatencyMicros !== undefined ? formatMs(writeLatencyMicros / 1_000) : member.connected ? 'late' : ''}
      </span>
    </span>
  );
}

/** In AP mode, shows the acknowledged spans that exist only on this member's disk. */
function LocalLogBacklog({
  status: { members },
  member: { uncopied: backlog },
}: {
  readonly status: ClusterInfo;
  readonly member: ClusterMember;
}) {
  const { bytes = 0, ageMs = 0 } = backlog ?? {};
  const scaleBytes = Math.max(1_000_000, ...members.map((peer) => peer.uncopied?.bytes ?? 0));
  return (
    <span class={`write ${bytes === 0 ? 'quiet none' : ''}`}>
      <span class="way own">
        <i style={{ width: bytes === 0 ? '0' : `max(2px, ${(100 * bytes) / scaleBytes}%)` }} />
      </span>
      <span class="number">{bytes === 0 ? 'nothing' : `${formatBytes(bytes)}, ${formatMs(ageMs)}`}</span>
    </span>
  );
}

/** Shows the member's log on a scale from the oldest entry on any node to the newest. */
function LogBar({
  member: { firstIndex, lastIndex },
  oldestIndex,
  missingCount,
}: {
  readonly member: ClusterMember;
  readonly oldestIndex: number;
  readonly missingCount: number | null;
}) {
  if (firstIndex === null || lastIndex === null || missingCount === null) return <span class="log" />;
  const totalEntryCount = Math.max(1, lastIndex + missingCount - oldestIndex + 1);
  return (
    <span class="log" title={`entries ${formatCount(firstIndex)} to ${formatCount(lastIndex)}`}>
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

interface TransferLeadershipProps {
  readonly status: ClusterInfo;
  readonly member: ClusterMember;
  readonly isSelected: boolean;
  readonly isConfirming: boolean;
  readonly onConfirmingChange: (isConfirming: boolean) => void;
}

function TransferLeadershipButton({
  status,
  member,
  isSelected,
  isConfirming,
  onConfirmingChange,
}: TransferLeadershipProps) {
  const { id } = member;
  const confirmButton = useRef<HTMLButtonElement>(null);
  // Use a layout effect, because users can press Enter before the next paint.
  useLayoutEffect(() => {
    if (isConfirming) confirmButton.current?.focus();
  }, [isConfirming]);
  if (getTransferBlocker(status, member) !== null) return null;
  if (!isConfirming)
    return (
      <button class="act" title="Asks first. Nothing gets lost." onClick={() => onConfirmingChange(true)}>
        make {id} lead…{isSelected ? <kbd aria-hidden="true">L</kbd> : null}
      </button>
    );
  const transfer = async (): Promise<void> => {
    onConfirmingChange(false);
    const headers = { 'content-type': 'application/json' };
    const body = JSON.stringify({ to: id });
    await sendRequest('/api/v1/cluster/leader', { method: 'POST', headers, body }).then(
      () => showToast(`${id} leads now`),
      (error: unknown) => showToast(error instanceof Error ? error.message : String(error)),
    );
  };
  return (
    <span class="sure" role="group" aria-label={`Make ${id} the leader?`}>
      Writes wait for some milliseconds.{' '}
      <button ref={confirmButton} onClick={() => void transfer()}>
        make {id} lead
      </button>{' '}
      <button onClick={() => onConfirmingChange(false)}>no</button>
    </span>
  );
}
