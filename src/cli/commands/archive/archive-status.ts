/** What commands say of the archive. */
import { describeFault, deduplicateFaults } from '../../../common/archive-faults.ts';
import type { ArchiveStatus } from '../../../archive/archive-status.ts';
import { formatAge } from '../../../config/flag-values.ts';
import { requestCluster, askMember, type ClusterStatus } from '../../client/ask-cluster.ts';
import { repairAdvice } from '../../client/fetch-json.ts';
import { shortTime } from '../../output/local-time.ts';

interface MemberReport {
  readonly url: string;
  readonly status: ClusterStatus;
}

/** The report of the node at `url` first, then those of the other members that respond. */
export async function askAllMembers(url: string, status: ClusterStatus): Promise<readonly MemberReport[]> {
  const others = status.members.map(async ({ id, http }): Promise<MemberReport[]> => {
    if (http === null || id === status.id) return [];
    return askMember({ id, http }, status.clusterId).then(
      (found) => [{ url: http, status: found }],
      () => [],
    );
  });
  return [{ url, status }, ...(await Promise.all(others)).flat()];
}

/** See `mergeArchiveStatus`. */
export async function askArchive(url: string): Promise<ArchiveStatus | null> {
  const status = await requestCluster(url);
  const reports = await askAllMembers(url, status);
  return mergeArchiveStatus(
    status,
    reports.map((report) => report.status),
  );
}

/**
 * The archive as the leader sees it, which alone knows what is due, or as the node of `own` does if the leader did not
 * report. Each node knows only the faults that it has met, so those of all reports are combined.
 */
export function mergeArchiveStatus(own: ClusterStatus, reports: readonly ClusterStatus[]): ArchiveStatus | null {
  const { archive = null } = reports.find(({ id }) => id === own.leader) ?? own;
  if (archive === null) return null;
  const all = [own, ...reports].flatMap((report) => report.archive ?? []);
  const faults = deduplicateFaults(all.flatMap((one) => one.faults ?? []));
  return { ...archive, faults, faultyFiles: Math.max(faults.length, ...all.map((one) => one.faultyFiles ?? 0)) };
}

/** What --archive and its flags are on each node, if they differ; '' if not. `told`: the reports of the nodes that answered. */
export function differencesText(told: ReadonlyMap<string, ClusterStatus>): string {
  const texts = [...told].flatMap(([id, { archive }]) => (archive === undefined ? [] : [[id, settingsText(archive)]]));
  return new Set(texts.map(([, text]) => text)).size < 2
    ? ''
    : `\n--archive differs: ${texts.map((text) => text.join(' ')).join('; ')} (give all nodes the same value: the value of the leader counts)`;
}

function settingsText(archive: ArchiveStatus | null): string {
  if (archive?.place == null || archive.settings === null) return 'has none';
  const { everyMs, keep } = archive.settings;
  const rules = keep.map(({ service, days }) => `${service}=${days}d`).join(',');
  return `${archive.place} every ${formatAge(everyMs)}${rules === '' ? '' : ` keeps ${rules}`}`;
}

export function archiveText(archive: ArchiveStatus): string {
  const { place, files, bytes, spans, sinceMs, holdsBack, alarm, failure } = archive;
  const since = sinceMs === null ? '' : ` since ${shortTime(sinceMs)}`;
  const lines = [
    `${place ?? 'archive'}: ${counted(files, 'file')}, ${bytesText(bytes)}, ${counted(spans, 'span')}${since}`,
    holdsBack ? progressText(archive) : 'Nothing more is archived, and spans expire as if there were no archive.',
  ];
  if (archive.spansPerHour !== null)
    lines.push(`The archive can take about ${counted(roughly(archive.spansPerHour), 'span')} an hour.`);
  if (alarm !== null) lines.push(`ALARM: ${alarm}.`);
  else if (failure !== null) lines.push(`The last try failed, and is repeated: ${failure}`);
  if (archive.versionsWarning != null)
    lines.push(`WARNING: expired files may not be erased: ${archive.versionsWarning}`);
  return [...lines, ...describeFaultyFiles(archive)].join('\n');
}

function describeFaultyFiles({ faults = [], faultyFiles = 0 }: ArchiveStatus): readonly string[] {
  if (faultyFiles === 0) return [];
  const more = faultyFiles - faults.length;
  return [
    ...faults.map((fault) => `ALARM: ${describeFault(fault)}.`),
    ...(more > 0
      ? [`ALARM: ${counted(more, 'more file')} failed verification. \`quorate verify --url\` lists all.`]
      : []),
    repairAdvice,
  ];
}

function progressText({ archivedToMs, nextMs, lagMs }: ArchiveStatus): string {
  const upTo =
    archivedToMs === null ? 'Nothing is archived yet.' : `Archived are spans stored up to ${shortTime(archivedToMs)}.`;
  const next = nextMs === null ? '' : ` The next file is due at ${shortTime(nextMs)}.`;
  return `${upTo}${lagMs > 0 ? ' A file is due now.' : next} Nothing expires before it is archived.`;
}

const counted = (count: number, what: string): string =>
  `${count.toLocaleString('en-GB')} ${what}${count === 1 ? '' : 's'}`;

/** Two digits are enough for a pace. */
const roughly = (value: number): number => Number(value.toPrecision(2));

function bytesText(bytes: number): string {
  const units = ['bytes', 'KB', 'MB', 'GB', 'TB'];
  const step = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(1, bytes)) / 3));
  const value = bytes / 1_000 ** step;
  return `${value.toFixed(step === 0 || value >= 10 ? 0 : 1)} ${units[step]}`;
}
