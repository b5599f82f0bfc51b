/** The archive status shown to operators: the `archive` field of `GET /api/v1/cluster`. */
import { formatLongDuration } from '../common/format.ts';
import { limits } from '../common/limits.ts';
import { anyTenant } from '../common/tenants.ts';
import { hourMs } from '../common/units.ts';
import type { LogIndex } from '../raft/types.ts';
import type { ArchiveSettings, KeepRule } from '../store/log/archive-record.ts';
import type { WindowInfo } from '../store/index/window-list.ts';
import type { FileFault } from '../common/archive-faults.ts';
import { noMatchWarning, type QueryRuleStatus } from './query-rule-settings.ts';

/** The part of the status that is available only on the leader. */
export interface ArchiverProgress {
  /** When the next file becomes due, or null if all spans are already archived or due. */
  readonly nextMs: number | null;
  /** How long the oldest due file has been waiting, or 0 if no file is due. */
  readonly lagMs: number;
  /** The error of the last attempt, or null if it succeeded. */
  readonly failure: string | null;
  /** Write throughput in spans per hour of writing time, or null before the first file. */
  readonly spansPerHour: number | null;
}

/** The faults that this node has found since it started. */
export interface IntegrityStatus {
  /** Number of Parquet files and filters that failed verification. */
  readonly faultyFiles: number;
  /** The first few faults. */
  readonly faults: readonly FileFault[];
  /** Why old versions of the most recently deleted files may remain in the bucket, or null. */
  readonly versionsWarning: string | null;
}

export interface ArchiveStatus extends ArchiverProgress, IntegrityStatus {
  /** This node's --archive location, or null if the flag is not set. */
  readonly place: string | null;
  /** This node's --archive-every and --archive-keep, or null without --archive. */
  readonly settings: Pick<ArchiveSettings, 'everyMs' | 'keep' | 'proofs'> | null;
  /** The rules of --archive-rules that are in force. Absent if there are none. */
  readonly queryRules?: readonly QueryRuleStatus[];
  /** True if there are query rules, or `settings` omits another tenant's rule for a service. Gateways then route by trace ID. */
  readonly hasHiddenServiceRules?: boolean;
  /** Whether retention is held back until spans are archived. */
  readonly holdsBack: boolean;
  readonly files: number;
  readonly bytes: number;
  readonly spans: number;
  readonly logRecords: number;
  /** When the first archived span was stored, or null if the archive is empty. */
  readonly sinceMs: number | null;
  /** The log is archived up to this entry. */
  readonly archivedTo: LogIndex;
  /** When the last archived span was stored. */
  readonly archivedToMs: number | null;
  /** A problem and its remedy, for the operator. Null if the archive is healthy. */
  readonly alarm: string | null;
}

/**
 * Removes the retention rules of other tenants, which name those tenants and their services. `grantedTenants` is
 * undefined on a server without tenants.
 */
export function hideOtherTenantsRules<Status extends ArchiveStatus>(
  status: Status,
  grantedTenants: ReadonlySet<string> | undefined,
): Status {
  const { settings } = status;
  if (grantedTenants === undefined || grantedTenants.has(anyTenant)) return status;
  // The matches of a rule for all tenants include those of others.
  const queryRules = status.queryRules?.flatMap((rule) =>
    rule.tenant === anyTenant
      ? {
          ...rule,
          matchedTraces: null,
          ...(rule.warnings && { warnings: rule.warnings.filter((text) => text !== noMatchWarning) }),
        }
      : grantedTenants.has(rule.tenant)
        ? rule
        : [],
  );
  const visibleStatus = { ...status, ...(queryRules && { queryRules }) };
  if (settings === null) return visibleStatus;
  const isVisible = ({ tenant }: KeepRule): boolean => tenant === undefined || grantedTenants.has(tenant);
  return {
    ...visibleStatus,
    settings: { ...settings, keep: settings.keep.filter(isVisible) },
    ...(settings.keep.some((rule) => !isVisible(rule) && rule.service !== '*') && { hasHiddenServiceRules: true }),
  };
}

export const idleProgress: ArchiverProgress = { nextMs: null, lagMs: 0, failure: null, spansPerHour: null };

const missingFlagMessage =
  'the leader is running without --archive, but retention is still waiting for the archive. Start all nodes with the same --archive, or run `quorate archive stop`';

/** Returns the progress that a leader without --archive reports while retention waits for the archive. */
export const createStalledProgress = (lagMs: number): ArchiverProgress => ({
  ...idleProgress,
  lagMs,
  failure: missingFlagMessage,
});

/**
 * Estimates how long the cluster takes to write `remainingBytes` at its recent rate. Returns null if the rate is
 * unknown.
 */
export function estimateTimeToFillMs(
  windows: readonly WindowInfo[],
  nowMs: number,
  remainingBytes: number,
): number | null {
  const recentWindows = windows.filter(({ timeMs }) => timeMs > nowMs - rateLookbackMs);
  const [oldestWindow] = recentWindows;
  const writtenBytes = recentWindows.slice(1).reduce((sum, window) => sum + window.bytes, 0);
  if (oldestWindow === undefined || writtenBytes === 0) return null;
  return (Math.max(0, remainingBytes) * (nowMs - oldestWindow.timeMs)) / writtenBytes;
}

const rateLookbackMs = 6 * hourMs;

/**
 * Returns the alarm for a lagging or stalled archive, or null if there is none. `timeToDiskFullMs` is null if it cannot
 * be estimated.
 */
export function formatArchiveAlarm(
  { lagMs, failure }: ArchiverProgress,
  timeToDiskFullMs: number | null,
): string | null {
  if (lagMs < limits.archiveLagMsMax && failure !== missingFlagMessage) return null;
  const formatMs = (ms: number): string => formatLongDuration(Math.round(ms / 1_000));
  const reason = failure === null ? 'archiving is slower than ingestion' : failure.replace(/\.$/, '');
  const diskWarning =
    timeToDiskFullMs === null ? '' : `, and the leader's disk will be full in about ${formatMs(timeToDiskFullMs)}`;
  if (failure === missingFlagMessage) return `${missingFlagMessage}. Retention is paused until then${diskWarning}`;
  return `the archive is ${formatMs(lagMs)} behind: ${reason}. Retention is paused until it catches up${diskWarning}`;
}
