/**
 * `quorate archive`: shows the progress of the archive. The subcommands `skip` and `stop` abandon data that cannot be
 * archived.
 */
import { archiveChangeSettings, archiveWriteSettings, connectionSettings } from '../../../config/command-flags.ts';
import { getManualPagePath } from '../../../common/program-files.ts';
import { archiveTakeOver } from './archive-take-over.ts';
import { archiveAccept } from './archive-accept.ts';
import { formatArchiveStatus, fetchArchiveStatus } from './archive-status.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { fetchJson } from '../../client/fetch-json.ts';

const archiveWrite = defineCommand({
  command: 'write',
  describe: 'Add the new spans of a running cluster to an archive',
  settings: archiveWriteSettings,
  run: async ({ url, to: location }) => {
    // Loaded on demand, because every command imports this file.
    const { addNewSpans } = await import('./archive-new-spans.ts');
    await addNewSpans(url, location);
  },
});

const archiveSkip = defineCommand({
  command: 'skip',
  describe: 'Give up the next file, if it cannot be written: its spans expire without being archived',
  settings: archiveChangeSettings,
  run: ({ url, yes: isConfirmed }) =>
    applyArchiveChange(url, isConfirmed, 'skip', {
      previewMessage:
        'This gives up the oldest file that is due: its spans will expire, and will not be in the archive.',
      successMessage: 'The file was given up. The archive goes on after it.',
    }),
});

const archiveStop = defineCommand({
  command: 'stop',
  describe: 'End the archive: spans expire again without being archived. Its files stay',
  settings: archiveChangeSettings,
  run: ({ url, yes: isConfirmed }) =>
    applyArchiveChange(url, isConfirmed, 'stop', {
      previewMessage: 'This ends the archive: spans that are not in it yet will expire. The files in it stay.',
      successMessage: 'The archive has ended. A node that is started with --archive begins it again.',
    }),
});

export const archiveCommand = defineCommand({
  command: 'archive',
  describe: 'Show how far the archive is: Parquet files, which DuckDB, ClickHouse and others read',
  settings: connectionSettings,
  epilogue: `${getManualPagePath('archive')} explains the archive.`,
  subcommands: [archiveWrite, archiveAccept, archiveSkip, archiveStop, archiveTakeOver],
  run: async ({ url }) => {
    const status = await fetchArchiveStatus(url);
    process.stdout.write(
      status === null
        ? 'There is no archive. Start all nodes with --archive DIR or --archive s3://BUCKET/PREFIX to begin one.\n'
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
  const status = await fetchArchiveStatus(url);
  if (status === null) throw new CommandError('There is no archive.');
  if (!isConfirmed) {
    process.stdout.write(
      `${formatArchiveStatus(status)}\n\n${previewMessage} Nothing was changed: add --yes to do it.\n`,
    );
    return;
  }
  await fetchJson(url, '/api/v1/cluster/archive', { body: { what: action, archivedTo: status.archivedTo } });
  process.stdout.write(`${successMessage}\n`);
}
