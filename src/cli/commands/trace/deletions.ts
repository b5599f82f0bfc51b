/** `quorate deletions`: shows who deleted what, and which disks still hold the data. */
import { formatBackupName } from '../../../common/backup-status.ts';
import { pluralize } from '../../../common/format.ts';
import type { ArchivePurgeStatus, NodePurgeStatus, Deletion } from '../../../common/api-types.ts';
import { connectionSettings, jsonSetting } from '../../../config/client-flags.ts';
import { createFileSetting } from '../../../config/flag-values.ts';
import { defineSettings } from '../../../config/settings.ts';
import { exportDeletions } from '../../backup/cluster-state.ts';
import { CommandError } from '../../command.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { fetchJson, getPartialResult } from '../../client/fetch-json.ts';
import { formatLocalTime, formatShortTime } from '../../output/local-time.ts';
import { formatTable } from '../../output/table.ts';
import { sanitizeForTerminal, formatJsonLine } from '../../output/terminal-text.ts';

/** Lists the copies that operators must delete themselves. */
const uncoveredCopiesNote =
  'Not covered: backups that are not listed (run `quorate backup` again for each), earlier --audit log entries, and copies held by NATS, webhook receivers or users.';
const otherCellsNote =
  'This status does not cover other cells, which number their deletions separately. Run `quorate deletions` to check all cells.';

/** Returns a phrase such as `312 traces with 4,870 spans`. */
export const formatTraceCount = (traceCount: number, spanCount: number | null = null): string =>
  `${pluralize(traceCount, 'trace')}${spanCount === null ? '' : ` with ${pluralize(spanCount, 'span')}`}`;

/** Returns a phrase such as ` in tenant staging`, or nothing for the default tenant. */
export const formatInTenantPhrase = ({ tenant }: Pick<Deletion, 'tenant'>): string =>
  tenant === undefined ? '' : ` in tenant ${sanitizeForTerminal(tenant)}`;

const deletionsSettings = defineSettings({
  export: createFileSetting('Writes the IDs of all deleted traces to a file, for `quorate restore --deletions`.'),
  json: jsonSetting,
  ...connectionSettings,
});

export const deletionsCommand = defineClientCommand({
  command: 'deletions [number]',
  describe: 'List deletions and their purge status',
  args: { number: 'Number of the deletion to show in detail' },
  settings: deletionsSettings,
  run: async ({ url, json, export: exportPath }, argv) => {
    if (exportPath !== null) {
      await exportDeletions(url, exportPath);
      return;
    }
    const deletionNumber = typeof argv['number'] === 'string' ? argv['number'] : null;
    if (deletionNumber !== null && !/^[1-9]\d{0,14}$/.test(deletionNumber))
      throw new CommandError(
        `invalid deletion number ${JSON.stringify(deletionNumber)}: run \`quorate deletions\` to list them`,
      );
    const path = `/api/v1/deletions${deletionNumber === null ? '' : `/${deletionNumber}`}`;
    const notFoundMessage = `deletion ${deletionNumber} not found: run \`quorate deletions\` to list them`;
    const response = (await fetchJson(url, path, { notFoundMessage }).catch((error: unknown) => {
      const { deletions = [] } = getPartialResult<{ readonly deletions: readonly Deletion[] }>(error);
      if (deletionNumber === null && deletions.length > 0)
        process.stdout.write(json ? formatJsonLine({ deletions }) : `${formatDeletionList(deletions)}\n`);
      throw error;
    })) as Deletion | { readonly deletions: readonly Deletion[] };
    const text = 'deletions' in response ? formatDeletionList(response.deletions) : formatDeletion(response);
    process.stdout.write(json ? formatJsonLine(response) : `${text}\n`);
  },
});

function formatDeletionList(deletions: readonly Deletion[]): string {
  if (deletions.length === 0) return 'No deletions found.';
  const hasCells = deletions.some(({ cell }) => cell !== undefined);
  const rows = deletions.map((deletion) => [
    ...(hasCells ? [sanitizeForTerminal(deletion.cell ?? '')] : []),
    String(deletion.deletion),
    formatLocalTime(deletion.atMs).slice(0, 16),
    String(deletion.traces),
    String(deletion.spans),
    sanitizeForTerminal(deletion.by ?? ''),
    sanitizeForTerminal(deletion.ticket ?? ''),
    formatUnpurgedLocations(deletion),
  ]);
  return formatTable(
    [...(hasCells ? ['CELL'] : []), 'NUMBER', 'TIME', 'TRACES', 'SPANS', 'BY', 'TICKET', 'STILL ON DISK'],
    rows,
  );
}

/** Lists the nodes, the archive and the backups that still hold the traces. */
function formatUnpurgedLocations({ nodes, archive, backups }: Deletion): string {
  const unpurgedLocations = nodes.filter(({ state }) => state !== 'clean').map(({ id }) => id);
  if (archive?.sinceMs === null) unpurgedLocations.push('archive');
  for (const backup of backups)
    if (!backup.isPurged) unpurgedLocations.push(`backup ${sanitizeForTerminal(formatBackupName(backup))}`);
  if (unpurgedLocations.length > 0) return unpurgedLocations.join(', ');
  return backups.length === 0 ? 'nowhere (no backup is tracked)' : 'nowhere';
}

function formatDeletion(deletion: Deletion): string {
  const { traces, spans, by, ticket, atMs, nodes, archive, backups, cell } = deletion;
  const cellSuffix = cell === undefined ? '' : ` in cell ${sanitizeForTerminal(cell)}`;
  const attribution = `${by === null ? '' : ` by ${sanitizeForTerminal(by)}`} on ${formatLocalTime(atMs).slice(0, 16)}${ticket === null ? '' : ` (${sanitizeForTerminal(ticket)})`}`;
  const locations = groupByPurgeState(nodes);
  if (archive !== null) locations.push(['archive', formatArchivePurge(archive)]);
  for (const backup of backups) {
    const state = backup.isPurged ? 'purged' : 'waiting for `quorate backup` to purge it';
    locations.push(['backup', `${sanitizeForTerminal(formatBackupName(backup))}: ${state}`]);
  }
  const width = Math.max(0, ...locations.map(([name]) => name.length));
  return [
    `${formatTraceCount(traces, spans)}${formatInTenantPhrase(deletion)}, deleted${attribution} and no longer readable${cellSuffix}.`,
    ...locations.map(([name, text]) => `${name.padEnd(width)}  ${text}`),
    ...(cell === undefined ? [] : [otherCellsNote]),
    uncoveredCopiesNote,
  ].join('\n');
}

/**
 * Keyed by the purge state in the API response: `clean` is purged, `cleaning` is in progress, and `away` is
 * unreachable.
 */
const stateFormatters = {
  clean: (time: string) => `purged${time && ` at ${time}`}`,
  cleaning: () => 'purge in progress',
  away: (time: string) => `down${time && ` since ${time}`}: the data is still on disk`,
} as const;

/** Returns one line for each group of nodes with the same purge status. */
function groupByPurgeState(nodes: readonly NodePurgeStatus[]): [names: string, text: string][] {
  const idsByText = new Map<string, string[]>();
  for (const { id, state, sinceMs } of nodes) {
    const text = stateFormatters[state](sinceMs === null ? '' : formatShortTime(sinceMs));
    idsByText.set(text, [...(idsByText.get(text) ?? []), id]);
  }
  return [...idsByText].map(([text, ids]) => [ids.join(', '), text]);
}

function formatArchivePurge({ files, left: remainingFileCount, sinceMs, failure }: ArchivePurgeStatus): string {
  const failureNote = failure === null ? '' : `. The purge is currently blocked: ${sanitizeForTerminal(failure)}`;
  if (remainingFileCount > 0) return `${pluralize(remainingFileCount, 'file')} left to rewrite${failureNote}`;
  return sinceMs === null
    ? `purge in progress${failureNote}`
    : `${files === 0 ? '' : `${pluralize(files, 'file')}, `}purged at ${formatShortTime(sinceMs)}`;
}
