/**
 * `quorate archive`: shows the progress of the archive. The subcommands `skip` and `stop` abandon data that cannot be
 * archived.
 */
import { parseDestination } from '../../../config/archive-flags.ts';
import { connectionSettings } from '../../../config/client-flags.ts';
import { defineSettings } from '../../../config/settings.ts';
import { archiveTakeOver } from './archive-take-over.ts';
import { archiveAccept } from './archive-accept.ts';
import { archiveFiles } from './archive-files.ts';
import { formatArchiveStatus, fetchArchiveStatus } from './archive-status.ts';
import { CommandError, formatDocsCommand } from '../../command.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { fetchJson } from '../../client/fetch-json.ts';
import { rejectTenantSelection } from '../../client/tenant-selection.ts';
import { archiveChangeSettings } from './change-settings.ts';

const archiveWriteSettings = defineSettings({
  to: {
    kind: 'scalar',
    placeholder: 'DIR|s3://BUCKET/PREFIX',
    description: 'Archive location. If it already contains archive files, only new spans are added.',
    parse: parseDestination,
    requiredHint: 'DIR or s3://BUCKET/PREFIX, the archive location',
  },
  ...connectionSettings,
});

const archiveWrite = defineClientCommand({
  command: 'write',
  describe: 'Export new spans from a running cluster to an archive',
  settings: archiveWriteSettings,
  run: async ({ url, to: location }) => {
    rejectTenantSelection('archive');
    // Loaded on demand, because every command imports this file.
    const { archiveNewSpans } = await import('./archive-new-spans.ts');
    await archiveNewSpans(url, location);
  },
});

const archiveSkip = defineClientCommand({
  command: 'skip',
  describe: 'Skip a pending archive file that cannot be written; its spans expire without being archived',
  settings: archiveChangeSettings,
  run: ({ url, yes }) =>
    applyArchiveChange(url, yes, 'skip', {
      previewMessage: 'This skips the oldest pending file. Its spans will expire without being archived.',
      successMessage: 'Skipped the file. Archiving continues with the next one.',
    }),
});

const archiveStop = defineClientCommand({
  command: 'stop',
  describe: 'Stop archiving; existing files are kept, but unarchived spans are lost when they expire',
  settings: archiveChangeSettings,
  run: ({ url, yes }) =>
    applyArchiveChange(url, yes, 'stop', {
      previewMessage: 'This stops archiving. Spans that have not been archived will expire. Existing files are kept.',
      successMessage: 'Archiving stopped. It resumes when a node is started with --archive.',
    }),
});

export const archiveCommand = defineClientCommand({
  command: 'archive',
  describe: 'Show the status of the Parquet archive, or manage it',
  settings: connectionSettings,
  epilogue: `The archive consists of Parquet files that DuckDB, ClickHouse and other tools can read. See ${formatDocsCommand('retention')} for details.`,
  subcommands: [archiveFiles, archiveWrite, archiveAccept, archiveSkip, archiveStop, archiveTakeOver],
  run: async ({ url }) => {
    const status = await fetchArchiveStatus(url, { isReadOnly: true });
    process.stdout.write(
      status === null
        ? 'No archive is configured. To enable one, start all nodes with --archive DIR or --archive s3://BUCKET/PREFIX.\n'
        : `${formatArchiveStatus(status)}\n`,
    );
  },
});

async function applyArchiveChange(
  url: string,
  isConfirmed: boolean,
  action: 'skip' | 'stop',
  { previewMessage, successMessage }: { readonly previewMessage: string; readonly successMessage: string },
): Promise<void> {
  const status = await fetchArchiveStatus(url, { isReadOnly: !isConfirmed });
  if (status === null) throw new CommandError('no archive is configured');
  if (!isConfirmed) {
    process.stdout.write(
      `${formatArchiveStatus(status)}\n\n${previewMessage} Nothing was changed. Add --yes to proceed.\n`,
    );
    return;
  }
  await fetchJson(url, '/api/v1/cluster/archive', { body: { what: action, archivedTo: status.archivedTo } });
  process.stdout.write(`${successMessage}\n`);
}
