/** What operators see of the archive: `archive` in `GET /api/v1/cluster`. */
import { formatLongDuration } from '../common/format.ts';
import { limits } from '../common/limits.ts';
import { hourMs } from '../common/units.ts';
import type { LogIndex } from '../raft/types.ts';
import type { ArchiveSettings } from '../store/log/archive-record.ts';
import type { WindowSeen } from '../store/index/window-list.ts';
import type { FileFault } from '../common/archive-faults.ts';

/** What only the leader knows. */
export interface ArchiveWork {
  /** When the next file ends; null: nothing new is stored. */
  readonly nextMs: number | null;
  /** For how long the oldest file that is due has waited; 0: none is due. */
  readonly lagMs: number;
  /** Why the last try failed; null: it did not. */
  readonly failure: string | null;
  /** How many spans an hour were written while files were written; null: none yet. */
  readonly spansPerHour: number | null;
}

/** What this node has found since it started. Nodes before version 0.7.0 leave it out. */
export interface IntegrityStatus {
  /** Parquet files and filters that failed verification. */
  readonly faultyFiles: number;
  /** The first few of them. */
  readonly faults: readonly FileFault[];
  /** Why old versions of the files that were deleted last may remain in the bucket, or null. */
  readonly versionsWarning: string | null;
}

export interface ArchiveStatus extends ArchiveWork, Partial<IntegrityStatus> {
  /** --archive of this node; null: it runs without. */
  readonly place: string | null;
  /** --archive-every and --archive-keep of this node; null: it runs without --archive. */
  readonly settings: ArchiveSettings | null;
  /** Whether spans wait for the archive before they expire. */
  readonly holdsBack: boolean;
  readonly files: number;
  readonly bytes: number;
  readonly spans: number;
  /** When the first archived span was stored; null: there is none. */
  readonly sinceMs: number | null;
  /** The log is archived up to this entry. */
  readonly archivedTo: LogIndex;
  /** When the last archived span was stored. */
  readonly archivedToMs: number | null;
  /** What an operator should know and do; null: all is well. */
  readonly alarm: string | null;
}

export const noWork: ArchiveWork = { nextMs: null, lagMs: 0, failure: null, spansPerHour: null };

const abandoned =
  'the leader runs without --archive, and the log still waits for the archive. Give all nodes the same --archive, or end the archive with `quorate archive stop`';

/** What a leader without --archive says while spans wait for the archive. */
export const abandonedWork = (lagMs: number): ArchiveWork => ({ ...noWork, lagMs, failure: abandoned });

/** How long the cluster takes to write `bytes` more bytes, at the pace of the last hours; null: not known yet. */
export function fullInMs(windows: readonly WindowSeen[], nowMs: number, bytes: number): number | null {
  const recent = windows.filter(({ timeMs }) => timeMs > nowMs - paceMs);
  const [before] = recent;
  const written = recent.slice(1).reduce((sum, window) => sum + window.bytes, 0);
  if (before === undefined || written === 0) return null;
  return (Math.max(0, bytes) * (nowMs - before.timeMs)) / written;
}

const paceMs = 6 * hourMs;

/** `diskFullMs`: see `fullInMs`. */
export function alarmOf({ lagMs, failure }: ArchiveWork, diskFullMs: number | null): string | null {
  if (lagMs < limits.archiveLagMsMax && failure !== abandoned) return null;
  const format = (ms: number): string => formatLongDuration(Math.round(ms / 1_000));
  const why = failure === null ? 'it is slower than the spans come in' : failure.replace(/\.$/, '');
  const until = diskFullMs === null ? '' : `, and the disk of the leader will be full in about ${format(diskFullMs)}`;
  if (failure === abandoned) return `${abandoned}. Nothing expires until then${until}`;
  return `the archive is ${format(lagMs)} behind: ${why}. Nothing expires until it has caught up${until}`;
}
