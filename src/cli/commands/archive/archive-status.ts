/** Fetches and formats the status of the archive. */
import { noMatchWarning } from '../../../archive/query-rule-settings.ts';
import { formatBytes, formatCount, pluralize } from '../../../common/format.ts';
import { limits } from '../../../common/limits.ts';
import { describeFault, deduplicateFaults } from '../../../common/archive-faults.ts';
import type { ArchiveStatus } from '../../../archive/archive-status.ts';
import { formatDurationFlag } from '../../../config/flag-values.ts';
import { fetchClusterResponse, fetchMemberStatus, type ClusterStatus } from '../../client/cluster-api.ts';
import { archiveRepairHint, reportSkippedCells } from '../../client/fetch-json.ts';
import { formatShortTime } from '../../output/local-time.ts';
import { formatTable } from '../../output/table.ts';
import { formatRowCounts } from '../../../common/row-counts.ts';

interface MemberReport {
  readonly url: string;
  readonly status: ClusterStatus;
}

/** Returns the report of the node at `url`, followed by those of the other members that respond. */
export async function fetchMemberReports(url: string, status: ClusterStatus): Promise<readonly MemberReport[]> {
  const otherReports = status.members.map(async ({ id, http }): Promise<MemberReport[]> => {
    if (http === null || id === status.id) return [];
    return fetchMemberStatus({ id, http }, status.clusterId).then(
      (memberStatus) => [{ url: http, status: memberStatus }],
      () => [],
    );
  });
  return [{ url, status }, ...(await Promise.all(otherReports)).flat()];
}

/**
 * Returns the archive status, merged from the reports of all members, or null if there is no archive. Warns on stderr
 * if the leader's report is missing.
 *
 * Cells that a gateway skipped are reported only if `isReadOnly` is set or there is no archive to change. Reporting
 * them sets exit code 1, which would make a successful change look like a failure.
 */
export async function fetchArchiveStatus(url: string, { isReadOnly = false } = {}): Promise<ArchiveStatus | null> {
  const { status, headers } = await fetchClusterResponse(url);
  const reports = (await fetchMemberReports(url, status)).map((report) => report.status);
  const archive = mergeArchiveStatus(status, reports);
  if (isReadOnly || archive === null) reportSkippedCells(headers);
  if (archive !== null && !reports.some(({ id }) => id === status.leader)) {
    const cause =
      status.leader === null ? `${status.id} has no leader` : `the leader, ${status.leader}, is unreachable`;
    process.stderr.write(
      `Warning: ${cause}, so this status omits pending files, failed writes and the alarm for a lagging archive. Run \`quorate cluster status\` for details.\n`,
    );
  }
  return archive;
}

/**
 * Returns the leader's view of the archive, because only the leader tracks which files are due. Falls back to
 * `queriedStatus` if the leader did not respond. Each node lists only the faulty files that it has encountered, so the
 * lists of all nodes are combined.
 */
export function mergeArchiveStatus(
  queriedStatus: ClusterStatus,
  reports: readonly ClusterStatus[],
): ArchiveStatus | null {
  const { archive } = reports.find(({ id }) => id === queriedStatus.leader) ?? queriedStatus;
  if (archive === null) return null;
  const statuses = [queriedStatus, ...reports].flatMap((report) => report.archive ?? []);
  const faults = deduplicateFaults(statuses.flatMap((status) => status.faults));
  return {
    ...archive,
    faults,
    faultyFiles: Math.max(faults.length, ...statuses.map((status) => status.faultyFiles)),
  };
}

/** Lists the archive settings of each node if they differ, and returns '' otherwise. `reports` is keyed by node ID. */
export function describeArchiveSettingsMismatch(reports: ReadonlyMap<string, ClusterStatus>): string {
  // The reports are in the order in which the nodes responded.
  const sortedReports = [...reports].toSorted(([a], [b]) => a.localeCompare(b));
  const descriptions = sortedReports.map(([id, { archive }]) => [id, formatArchiveSettings(archive)]);
  return new Set(descriptions.map(([, text]) => text)).size < 2
    ? ''
    : `\n--archive differs between nodes: ${descriptions.map((text) => text.join(' ')).join('; ')} (set the same values on all nodes)`;
}

function formatArchiveSettings(archive: ArchiveStatus | null): string {
  if (archive?.place == null || archive.settings === null) return 'not set';
  const { everyMs, keep } = archive.settings;
  const rules = keep
    .map(({ service, days, tenant }) => `${service}=${days}d${tenant === undefined ? '' : `@${tenant}`}`)
    .join(',');
  return `${archive.place} every ${formatDurationFlag(everyMs)}${rules === '' ? '' : ` keeps ${rules}`}`;
}

/** The time to write a smaller file is mostly fixed, and would understate the throughput. */
const minSpansPerMeasuredFile = 10_000;

export function formatArchiveStatus(archive: ArchiveStatus): string {
  const { place, files, bytes, spans, logRecords, sinceMs, holdsBack: isArchiving, alarm, failure } = archive;
  const sinceSuffix = sinceMs === null ? '' : ` since ${formatShortTime(sinceMs)}`;
  const lines = [
    `${place ?? 'archive'}: ${pluralize(files, 'file')}, ${formatBytes(bytes)}, ${formatRowCounts(spans, logRecords)}${sinceSuffix}`,
    isArchiving ? formatProgress(archive) : 'Archiving is stopped. Spans expire without being archived.',
  ];
  if (archive.spansPerHour !== null && spans >= files * minSpansPerMeasuredFile)
    lines.push(`Estimated archive throughput: ${pluralize(roundToTwoDigits(archive.spansPerHour), 'span')} per hour.`);
  if (alarm !== null) lines.push(`ALARM: ${alarm}.`);
  else if (failure !== null) lines.push(`The last attempt failed and will be retried: ${failure}`);
  if (archive.versionsWarning != null)
    lines.push(`WARNING: expired files may not be erased: ${archive.versionsWarning}`);
  if (archive.files > limits.archiveFilesTested)
    lines.push(
      `WARNING: more than ${formatCount(limits.archiveFilesTested)} files can cause elections: increase --archive-every, or add cells`,
    );
  return [...lines, ...describeQueryRules(archive), ...describeFaultyFiles(archive)].join('\n');
}

function describeQueryRules({ queryRules = [] }: ArchiveStatus): readonly string[] {
  if (queryRules.length === 0) return [];
  const rows = queryRules.map(({ name, tenant, query, samplePpm, days, matchedTraces }) => [
    name,
    tenant,
    `${days}d`,
    `${samplePpm / 10_000}%`,
    matchedTraces === null ? '-' : formatCount(matchedTraces),
    query,
  ]);
  const warnings = queryRules.flatMap(({ name, warnings: findings }) =>
    findings.map(
      (finding) =>
        `WARNING: the rule ${name} ${finding === noMatchWarning ? finding.replace(/^It /, '') : `may keep nothing. ${finding}`}`,
    ),
  );
  if (new Set(queryRules.map(({ tenant, name }) => `${tenant}/${name}`)).size < queryRules.length)
    warnings.push(
      'An edited rule applies in both versions until the change is confirmed: see `quorate cluster status`.',
    );
  return ['', formatTable(['RULE', 'TENANT', 'KEEP', 'SAMPLE', 'LAST DAY', 'QUERY'], rows), ...warnings];
}

function describeFaultyFiles({ faults, faultyFiles }: ArchiveStatus): readonly string[] {
  if (faultyFiles === 0) return [];
  const unlistedFileCount = faultyFiles - faults.length;
  return [
    ...faults.map((fault) => `ALARM: ${describeFault(fault)}.`),
    ...(unlistedFileCount > 0
      ? [
          `ALARM: ${pluralize(unlistedFileCount, 'more file')} failed verification. \`quorate verify --url\` lists them all.`,
        ]
      : []),
    archiveRepairHint,
  ];
}

function formatProgress({ archivedToMs, nextMs, lagMs }: ArchiveStatus): string {
  const archivedNote =
    archivedToMs === null
      ? 'Nothing has been archived yet.'
      : `Spans stored up to ${formatShortTime(archivedToMs)} are archived.`;
  const nextFileNote = nextMs === null ? '' : ` The next file is due at ${formatShortTime(nextMs)}.`;
  return `${archivedNote}${lagMs > 0 ? ' A file is due now.' : nextFileNote} Spans do not expire until they are archived.`;
}

/** Two significant digits are enough for an estimated rate. */
const roundToTwoDigits = (value: number): number => Number(value.toPrecision(2));
