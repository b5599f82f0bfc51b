/** `quorate cluster status`: shows the nodes, the leader, and each node's replication progress and health. */
import { formatBackupName, listBackupRemarks } from '../../../common/backup-status.ts';
import { describeBrokenLink } from '../../../common/broken-link.ts';
import { formatIsoTime, formatTransferProgress } from '../../../common/format.ts';
import type { RetentionLimits } from '../../../common/limits.ts';
import { formatConfirmation } from '../../../common/safety-policy.ts';
import { connectionSettings } from '../../../config/client-flags.ts';
import { quoteForShell } from '../../../common/shell-words.ts';
import { formatRetentionFlag, formatStorageSize } from '../../../config/flag-values.ts';
import type { RetentionStatus } from '../../../replication/maintenance/expiry.ts';
import type { MemberStatus } from '../../../replication/membership/status.ts';
import { isBacklogReported } from '../../../replication/transport/transport.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import {
  fetchClusterResponse,
  fetchMemberStatus,
  type ClusterStatus,
  WrongNodeError,
} from '../../client/cluster-api.ts';
import { wasSessionWithheld } from '../../client/credentials.ts';
import { ApiRequestError, reportSkippedCells } from '../../client/fetch-json.ts';
import { UnsupportedServerError } from '../../client/server-version.ts';
import { formatDocsCommand } from '../../command.ts';
import { formatTable } from '../../output/table.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';
import { formatArchiveStatus, describeArchiveSettingsMismatch, mergeArchiveStatus } from '../archive/archive-status.ts';
import { formatPacking } from './packing-status.ts';
import { formatUnreplicated } from './unreplicated.ts';

const columnLegend = `Columns:
  APPLIED   last log entry visible to queries on the node
  MATCH     last log entry on the node's disk
  LAG       time since the node last had every committed entry
  WRITE     median disk write latency
  WAIT      median time that a write is queued
  FREE      free disk space ("low": exports are rejected; "full": all writes are rejected)
  LOOP      event loop delay (p99)
  EXPORTS   exports waiting to be stored
  BLOCKS    blocks waiting for a quorum
  PACKING   age at which the node packs its spans (--pack-after), or why it is not packing
  PACKS     number of packs on the node
  SIZE      size of the node's packs
  ORIGINAL  size of the same data before it was packed
  PENDING   size of the data that is eligible for packing but not yet packed
  DONE      percentage of the eligible data that has been packed
See ${formatDocsCommand('troubleshooting')} for details.`;

export const clusterStatusCommand = defineClientCommand({
  command: 'status',
  describe: "Show the cluster's members, leader and node health",
  settings: connectionSettings,
  epilogue: columnLegend,
  run: async ({ url }) => {
    const { status, headers } = await fetchClusterResponse(url);
    reportSkippedCells(headers);
    const { reports, errors, hasWrongNode } = await collectMemberReports(status);
    const errorLines = errors.map((message) => `\n\n${message}`).join('');
    process.stdout.write(`${renderStatus(withLeaderProgress(status, reports), reports)}${errorLines}\n`);
    if (status.leader === null || hasWrongNode) process.exitCode = 1;
  },
});

interface MemberReports {
  readonly reports: ReadonlyMap<string, ClusterStatus>;
  /** A message for each member that is connected but did not respond. */
  readonly errors: readonly string[];
  /** Whether a different node responded at the address of a member. */
  readonly hasWrongNode: boolean;
}

/** Queries all members, because each node reports its own health, and only the leader tracks replication progress. */
async function collectMemberReports(status: ClusterStatus): Promise<MemberReports> {
  const reports = new Map([[status.id, status]]);
  const errors: string[] = [];
  let hasWrongNode = false;
  const collect = async ({ id, http, connected }: MemberStatus): Promise<void> => {
    if (id === status.id || !connected || http === null) return;
    try {
      reports.set(id, await fetchMemberStatus({ id, http }, status.clusterId));
    } catch (error) {
      hasWrongNode ||= error instanceof WrongNodeError;
      // The policy alarm already explains why this node rejects requests.
      if (error instanceof ApiRequestError && status.policy?.conflicts.some(({ node }) => node === id) === true) return;
      errors.push(
        error instanceof WrongNodeError || error instanceof UnsupportedServerError
          ? error.message
          : error instanceof ApiRequestError && wasSessionWithheld(http)
            ? `failed to query ${id}: your session is not sent to ${http}, because the connection is unencrypted; run \`quorate login --url ${quoteForShell(http)}\`, or enable TLS on the nodes`
            : `${id} is connected to ${status.id}, but the request to ${http} failed: if that address is unreachable from this machine, start ${id} with --advertise HOST`,
      );
    }
  };
  await Promise.all(status.members.map(collect));
  return { reports, errors, hasWrongNode };
}

function withLeaderProgress(status: ClusterStatus, reports: ReadonlyMap<string, ClusterStatus>): ClusterStatus {
  const leader = reports.get(status.leader ?? '');
  if (leader === undefined) return status;
  const leaderView = new Map(leader.members.map((member) => [member.id, member]));
  const members = status.members.map((member) => {
    const { matchIndex, lagMs } = leaderView.get(member.id) ?? member;
    return { ...member, matchIndex, lagMs };
  });
  return { ...status, members };
}

function formatState({ connected, ready, recovering, stateTransfer }: MemberStatus): string {
  if (!connected) return 'not connected';
  if (stateTransfer !== undefined) return formatTransferProgress(stateTransfer);
  if (recovering === true) return 'recovering';
  return ready === true ? 'ready' : 'not ready';
}

function formatVoterRole(member: MemberStatus, commitIndex: number): string {
  const { voter, learner, replaces, matchIndex, stateTransfer } = member;
  if (voter) return 'yes';
  if (!learner) return 'no';
  const progress =
    matchIndex === null || commitIndex === 0 || stateTransfer !== undefined
      ? ''
      : `, ${Math.min(100, Math.floor((100 * matchIndex) / commitIndex))}%`;
  return `${replaces === null ? 'learner' : `learner for ${replaces}`}${progress}`;
}

/** Lists the known versions of the nodes, which differ during an upgrade. */
function formatVersions(members: readonly MemberStatus[]): string {
  const versions = members.flatMap(({ id, version }) => (version == null ? [] : [`${id} ${version}`]));
  return versions.length === 0 ? '' : `\n\nversions: ${versions.join(', ')}`;
}

/** Names the members that keep the format level from rising. */
function formatLevelLimits(members: readonly MemberStatus[]): string {
  const lines = members.flatMap(({ id, maxFormatLevel }) =>
    maxFormatLevel === undefined
      ? []
      : `\n${id} keeps the format level at ${maxFormatLevel} with --max-format-level: restart it without the flag to allow a higher level`,
  );
  return lines.join('');
}

/** Lists the spans that exist on only one disk. A disconnected node may have more than it last reported. */
function renderUnreplicated({ mode, members, unsettled: undrainedIds }: ClusterStatus): string {
  const lines = members.flatMap((member) => {
    const { id, voter, connected, uncopied: backlog } = member;
    const text = formatUnreplicated(id, backlog);
    if (text !== null) return [connected ? text : `${text} (at last contact)`];
    if (!voter || (mode !== 'ap' && !undrainedIds.includes(id))) return [];
    if (!connected) return [`${id} may have unreplicated spans, which will be replicated when it reconnects`];
    if (isBacklogReported(member)) return [];
    return [`${id} may have unreplicated spans, which will be replicated once it has started`];
  });
  return lines.length === 0 ? '' : `\n\n${lines.join('\n')}`;
}

/** Lists why other members are not ready, and the broken links. Each node knows some that the others cannot report. */
function renderProblems(status: ClusterStatus, reports: ReadonlyMap<string, ClusterStatus>): string {
  const reasons = status.members.flatMap(({ id, waiting }) => {
    const reason = reports.has(id) ? reports.get(id)?.waiting : waiting;
    return id === status.id || reason == null ? [] : [`${id} is not ready: ${reason}`];
  });
  const links = [...reports.values()].flatMap(({ brokenLinks }) => brokenLinks);
  const linksByEnds = new Map(links.map((link) => [`${link.from} ${link.to}`, link]));
  const linkLines = [...linksByEnds.values()].map((link) => `broken link: ${describeBrokenLink(link)}`).toSorted();
  const lines = [...reasons, ...linkLines].map((line) => sanitizeForTerminal(line));
  return lines.length === 0 ? '' : `\n\n${lines.join('\n')}`;
}

function renderBackups({ backups }: ClusterStatus): string {
  const lines = backups.map((backup) => {
    const { id, destination, first, last, endMs, atMs } = backup;
    const name = destination === undefined ? id : `${id} in ${formatBackupName(backup)}`;
    const range = `entries ${first} to ${last}, last written at ${formatIsoTime(endMs)}, reported at ${formatIsoTime(atMs)}`;
    return sanitizeForTerminal(`backup ${name}: ${[range, ...listBackupRemarks(backup)].join('; ')}`);
  });
  return lines.length === 0 ? '' : `\n\n${lines.join('\n')}`;
}

function renderPolicy({ policy, retentionPolicy, disagreements }: ClusterStatus): string {
  const { settings = [], conflicts = [] } = policy ?? {};
  const recordedRetention = retentionPolicy?.settings.filter(({ version }) => version > 0) ?? [];
  const names = [...settings, ...recordedRetention].map(({ name, version }) => formatConfirmation(name, version));
  const lines = [
    ...(names.length === 0 ? [] : [`safety policy: ${names.join(', ')}`]),
    ...conflicts.map(({ message }) => `policy alarm: ${message}`),
    ...disagreements.map(({ message }) => message),
  ];
  return lines.map((line) => `\n\n${line}`).join('');
}

function renderStatus(status: ClusterStatus, reports: ReadonlyMap<string, ClusterStatus>): string {
  const leader = status.leader === null ? 'no leader' : `leader ${status.leader}`;
  const level = status.formatLevel === null ? '' : `, format level ${status.formatLevel}`;
  const headline = `mode ${status.mode}, ${leader}, term ${status.term}, commit ${status.commitIndex}${level}`;
  const reportedBy = `reported by ${status.id}${status.waiting === null ? '' : `; ${status.id} is not ready: ${status.waiting}`}`;
  const rows = status.members.map((member) => [
    member.id,
    member.role ?? '-',
    formatState(member),
    formatVoterRole(member, status.commitIndex),
    member.peer,
    formatOptional(member.appliedIndex),
    formatOptional(member.matchIndex),
    member.lagMs === null ? '-' : `${member.lagMs} ms`,
  ]);
  const jointSuffix = status.joint ? '; membership change in progress' : '';
  const joinRequestLines = status.applicants.map(
    ({ id, peer }) => `\n${id} at ${peer} is waiting to be added: quorate cluster add ${id}`,
  );
  const table = formatTable(['ID', 'ROLE', 'STATE', 'VOTER', 'PEER', 'APPLIED', 'MATCH', 'LAG'], rows);
  const lastTransfer = status.lastHandOver ?? null;
  const transferSection =
    lastTransfer === null
      ? ''
      : `\n\nlast leadership transfer: ${lastTransfer.from} to ${lastTransfer.to}, ${new Date(lastTransfer.atMs).toISOString()} (${lastTransfer.why})`;
  const health = renderHealth(status.members, reports);
  const packing = formatPacking(status.members.map(({ id }) => ({ id, packing: reports.get(id)?.packing ?? null })));
  const packingSection = packing === null ? '' : `\n\n${packing}`;
  const unreplicated = renderUnreplicated(status);
  const retention = renderRetention(status, reports) + renderAlertRules(reports);
  const archive = mergeArchiveStatus(status, [...reports.values()]);
  const archiveSection =
    archive === null ? '' : `\n\n${formatArchiveStatus(archive)}${describeArchiveSettingsMismatch(reports)}`;
  const details = `${unreplicated}${formatVersions(status.members)}${formatLevelLimits(status.members)}${renderPolicy(status)}${retention}${archiveSection}${renderBackups(status)}${transferSection}${joinRequestLines.join('')}`;
  return `${headline}, ${reportedBy}${jointSuffix}\n\n${table}${renderProblems(status, reports)}\n\n${health}${packingSection}${details}`;
}

const healthHeader = ['ID', 'HTTP', 'TERM', 'WRITE', 'WAIT', 'FREE', 'LOOP', 'EXPORTS', 'BLOCKS'];

/** `reports` holds the status of each node that responded, by node ID. */
function renderHealth(members: ClusterStatus['members'], reports: ReadonlyMap<string, ClusterStatus>): string {
  const rows = members.map(({ id, http }) => {
    const { term, disk, logWrites, queues, eventLoopDelayP99Ms: eventLoopDelayMs } = reports.get(id) ?? {};
    return [
      id,
      http ?? '-',
      formatOptional(term),
      formatMs(logWrites?.syncP50Ms),
      formatMs(logWrites?.queueP50Ms),
      disk === undefined ? '-' : formatFreeSpace(disk),
      formatMs(eventLoopDelayMs),
      formatOptional(queues?.exports),
      formatOptional(queues?.blocks),
    ];
  });
  return formatTable(healthHeader, rows);
}

const formatOptional = (value: number | null | undefined): string => String(value ?? '-');

function formatMs(value: number | undefined): string {
  return value === undefined ? '-' : `${value < 10 ? value.toFixed(1) : value.toFixed(0)} ms`;
}

function formatFreeSpace({ freeBytes, totalBytes, level }: ClusterStatus['disk']): string {
  if (totalBytes === 0) return '-';
  const freeGiB = freeBytes / 2 ** 30;
  const size = freeGiB < 1 ? `${(1_024 * freeGiB).toFixed(0)} MiB` : `${freeGiB.toFixed(freeGiB < 100 ? 1 : 0)} GiB`;
  const levelSuffix = { ample: '', low: ' low', reserve: ' full' }[level] ?? '';
  return `${size} ${Math.floor((100 * freeBytes) / totalBytes)}%${levelSuffix}`;
}

/**
 * Returns the lines about retention and clock alarms, or '' if there are none.
 * @param status that of the node at `--url`
 * @param reports the status of each node that responded, by node ID
 */
function renderRetention(status: ClusterStatus, reports: ReadonlyMap<string, ClusterStatus>): string {
  const { retention, retentionPolicy } = status;
  const inForce =
    retentionPolicy ?? [...reports.values()].find((report) => report.retentionPolicy !== null)?.retentionPolicy;
  const description = inForce == null ? null : formatRetention(inForce);
  const lines: string[] = [];
  if (description !== null && (description !== unlimitedRetention || retention.trimmedTo > 0))
    lines.push(`retention: ${description}${formatExpiry(retention)}`);
  for (const [id, { clockAlarm }] of reports) if (clockAlarm != null) lines.push(`clock alarm on ${id}: ${clockAlarm}`);
  return lines.map((line) => `\n\n${line}`).join('');
}

function renderAlertRules(reports: ReadonlyMap<string, ClusterStatus>): string {
  const digests = [...reports].map(([id, { alertRules }]) => [id, alertRules?.digest ?? 'none'] as const);
  if (new Set(digests.map(([, digest]) => digest)).size <= 1) return '';
  return `\n\nalert rules differ: ${digests.map((pair) => pair.join(' ')).join('; ')} (the leader's rules apply; use the same --alert-rules file on all nodes)`;
}

const unlimitedRetention = 'unlimited';

function formatRetention({ ageMs, bytes }: RetentionLimits): string {
  const parts = [
    ...(ageMs === null ? [] : [formatRetentionFlag(ageMs)]),
    ...(bytes === null ? [] : [formatStorageSize(bytes)]),
  ];
  return parts.length === 0 ? unlimitedRetention : parts.join(', ');
}

function formatExpiry({ trimmedTo: trimmedThrough, trimmedToMs }: RetentionStatus): string {
  if (trimmedThrough === 0 || trimmedToMs === null) return '; nothing has expired';
  return `; spans stored up to ${new Date(trimmedToMs).toISOString()} have expired (log entry ${trimmedThrough})`;
}
