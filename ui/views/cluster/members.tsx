/** One row for each member: its log, how far it is behind, and its disk. The chosen one can be made the leader. */
import { useLayoutEffect, useRef } from 'preact/hooks';
import { request } from '../../api.ts';
import type { Cluster, Member } from '../../cluster-status.ts';
import { formatBytes, formatCount } from '../../format.ts';
import { showToast } from '../../shell/clipboard.ts';
import { msText } from './past.ts';
import { lagText, missingOf, roleText, whyNotLead } from './words.ts';

export interface MembersProps {
  readonly now: Cluster;
  /** Nodes that the reader thinks away. */
  readonly gone: ReadonlySet<string>;
  readonly chosen: number;
  readonly onChoose: (row: number) => void;
  /** Whether the chosen node is about to become the leader. */
  readonly isAsking: boolean;
  readonly onAsk: (isAsking: boolean) => void;
}

export function Members({ now, gone, chosen, onChoose, isAsking, onAsk }: MembersProps) {
  const { members, commitIndex, mode } = now;
  const oldest = Math.min(...members.map(({ firstIndex }) => firstIndex ?? Infinity));
  return (
    <>
      <div class="member captions" aria-hidden="true">
        <span />
        <span>log, from the oldest entry kept to the newest</span>
        <span class="number">newest</span>
        <span />
        <span>{mode === 'ap' ? 'waits in its own log, to be copied' : <LastWriteCaption now={now} />}</span>
      </div>
      <ol class="members" aria-label="Members">
        {members.map((member, row) => {
          const { id, connected, role, disk, syncP50Ms, lastIndex } = member;
          const isChosen = row === chosen;
          const isLow = disk !== null && disk.level !== 'ample';
          const freeShare = disk === null || disk.totalBytes === 0 ? null : disk.freeBytes / disk.totalBytes;
          const className = `member ${connected ? '' : 'away'} ${gone.has(id) ? 'lost' : ''} ${role === 'leader' ? 'leads' : ''}`;
          return (
            <li key={id} class={className} {...(isChosen ? { 'aria-current': 'true' as const } : {})}>
              <button class="name" onClick={() => onChoose(row)}>
                <b>{id}</b> {roleText(member, now)}
              </button>
              <LogBar member={member} from={oldest} missing={missingOf(member, commitIndex)} />
              <span class="number newest" title="The newest entry of its log">
                {lastIndex === null ? '' : formatCount(lastIndex)}
              </span>
              <span class={(member.behind ?? 0) > 0 ? '' : 'quiet'}>{lagText(member, commitIndex)}</span>
              {mode === 'ap' ? <OwnLog now={now} member={member} /> : <LastWrite now={now} member={member} />}
              <span class="quiet" title="How long the disk takes to store a write">
                {syncP50Ms === null || !connected ? '' : `sync ${msText(syncP50Ms)}`}
              </span>
              <span class={isLow ? 'warn' : 'quiet'} title={disk === null ? '' : `${formatBytes(disk.freeBytes)} free`}>
                {freeShare === null ? '' : `disk ${Math.floor(100 * freeShare)} % free${isLow ? ' !' : ''}`}
              </span>
              <Lead
                now={now}
                member={member}
                isChosen={isChosen}
                isAsking={isAsking && isChosen}
                onAsk={(isWanted) => {
                  onChoose(row);
                  onAsk(isWanted);
                }}
              />
            </li>
          );
        })}
      </ol>
    </>
  );
}

function LastWriteCaption({ now: { lastWrite } }: { readonly now: Cluster }) {
  if (lastWrite === null) return null;
  return (
    <>
      how soon each disk had the newest write, <b>|</b> most had it
    </>
  );
}

/** How long a write took to the disk of this member. The line, at the same place in all rows, is the majority. */
function LastWrite({ now: { lastWrite }, member }: { readonly now: Cluster; readonly member: Member }) {
  if (lastWrite === null) return <span />;
  const { committedMicros, onDiskMicros } = lastWrite;
  const micros = onDiskMicros[member.id];
  // A very late disk must not make the others too small to see.
  const all = Math.max(committedMicros, Math.min(3 * committedMicros, Math.max(...Object.values(onDiskMicros))));
  const share = (value: number): string => `${Math.min(100, (100 * value) / all)}%`;
  return (
    <span class="write">
      <span class="way">
        <i style={{ width: micros === undefined ? '0' : share(micros) }} />
        <u style={{ left: `min(100% - 2px, ${share(committedMicros)})` }} />
      </span>
      <span class="number">{micros !== undefined ? msText(micros / 1_000) : member.connected ? 'late' : ''}</span>
    </span>
  );
}

/** Mode AP: spans that are acknowledged, and on the disk of this member alone. */
function OwnLog({ now: { members }, member: { uncopied } }: { readonly now: Cluster; readonly member: Member }) {
  const { bytes = 0, ageMs = 0 } = uncopied ?? {};
  const most = Math.max(1_000_000, ...members.map((one) => one.uncopied?.bytes ?? 0));
  return (
    <span class={`write ${bytes === 0 ? 'quiet none' : ''}`}>
      <span class="way own">
        <i style={{ width: bytes === 0 ? '0' : `max(2px, ${(100 * bytes) / most}%)` }} />
      </span>
      <span class="number">{bytes === 0 ? 'nothing' : `${formatBytes(bytes)}, ${msText(ageMs)}`}</span>
    </span>
  );
}

/** From the oldest entry that any node keeps to the newest one. */
function LogBar({
  member: { firstIndex, lastIndex },
  from,
  missing,
}: {
  readonly member: Member;
  readonly from: number;
  readonly missing: number | null;
}) {
  if (firstIndex === null || lastIndex === null || missing === null) return <span class="log" />;
  const length = Math.max(1, lastIndex + missing - from + 1);
  return (
    <span class="log" title={`entries ${formatCount(firstIndex)} to ${formatCount(lastIndex)}`}>
      <i
        style={{
          left: `${(100 * (firstIndex - from)) / length}%`,
          // A single missing entry is seen, too.
          right: missing === 0 ? '0' : `max(4px, ${(100 * missing) / length}%)`,
        }}
      />
    </span>
  );
}

interface LeadProps {
  readonly now: Cluster;
  readonly member: Member;
  readonly isChosen: boolean;
  readonly isAsking: boolean;
  readonly onAsk: (isAsking: boolean) => void;
}

function Lead({ now, member, isChosen, isAsking, onAsk }: LeadProps) {
  const { id } = member;
  const yes = useRef<HTMLButtonElement>(null);
  // At once: people press Enter before the next picture is there.
  useLayoutEffect(() => {
    if (isAsking) yes.current?.focus();
  }, [isAsking]);
  if (whyNotLead(now, member) !== null) return null;
  if (!isAsking)
    return (
      <button class="act" title="Asks first. Nothing gets lost." onClick={() => onAsk(true)}>
        make {id} lead…{isChosen ? <kbd aria-hidden="true">L</kbd> : null}
      </button>
    );
  const lead = async (): Promise<void> => {
    onAsk(false);
    const headers = { 'content-type': 'application/json' };
    const body = JSON.stringify({ to: id });
    await request('/api/v1/cluster/leader', { method: 'POST', headers, body }).then(
      () => showToast(`${id} leads now`),
      (error: unknown) => showToast(error instanceof Error ? error.message : String(error)),
    );
  };
  return (
    <span class="sure" role="group" aria-label={`Make ${id} the leader?`}>
      Writes wait for some milliseconds.{' '}
      <button ref={yes} onClick={() => void lead()}>
        make {id} lead
      </button>{' '}
      <button onClick={() => onAsk(false)}>no</button>
    </span>
  );
}
