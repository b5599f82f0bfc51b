/** `quorate deletions`: shows who deleted what, and which disks still hold the data. */
import type { Deletion } from '../../../common/api-types.ts';
import { formatTraceCount } from '../../../common/deletion-preview.ts';
import { describePurge, listUnpurgedLocations, uncoveredCopiesNote } from '../../../common/purge-status.ts';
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

const otherCellsNote =
  'This status does not cover other cells, which number their deletions separately. Run `quorate deletions` to check all cells.';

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

function formatUnpurgedLocations(deletion: Deletion): string {
  const locations = listUnpurgedLocations(deletion);
  if (locations.length > 0) return sanitizeForTerminal(locations.join(', '));
  return deletion.backups.length === 0 ? 'nowhere (no backup is tracked)' : 'nowhere';
}

function formatDeletion(deletion: Deletion): string {
  const { traces, spans, by, ticket, atMs, cell } = deletion;
  const cellSuffix = cell === undefined ? '' : ` in cell ${sanitizeForTerminal(cell)}`;
  const attribution = `${by === null ? '' : ` by ${sanitizeForTerminal(by)}`} on ${formatLocalTime(atMs).slice(0, 16)}${ticket === null ? '' : ` (${sanitizeForTerminal(ticket)})`}`;
  const locations = describePurge(deletion, formatShortTime);
  const width = Math.max(0, ...locations.map(({ name }) => name.length));
  return [
    `${formatTraceCount(traces, spans)}${formatInTenantPhrase(deletion)}, deleted${attribution} and no longer readable${cellSuffix}.`,
    ...locations.map(({ name, status }) => sanitizeForTerminal(`${name.padEnd(width)}  ${status}`)),
    ...(cell === undefined ? [] : [otherCellsNote]),
    uncoveredCopiesNote,
  ].join('\n');
}
