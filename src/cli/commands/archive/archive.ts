/** `quorate archive`: how far the archive is. Below it, `skip` and `stop` give up what cannot be archived. */
import { archiveChangeSettings, archiveWriteSettings, connectionSettings } from '../../../config/command-flags.ts';
import { manualPage } from '../../../common/program-files.ts';
import { archiveTakeOver } from './archive-take-over.ts';
import { archiveAccept } from './archive-accept.ts';
import { archiveText, askArchive } from './archive-status.ts';
import { command, CommandError } from '../../command.ts';
import { fetchJson } from '../../client/fetch-json.ts';

const write = command({
  command: 'write',
  describe: 'Add the new spans of a running cluster to an archive',
  settings: archiveWriteSettings,
  run: async ({ url, to }) => {
    // Loaded on demand, because every command imports this file.
    const { addNewSpans } = await import('./archive-new-spans.ts');
    await addNewSpans(url, to);
  },
});

const skip = command({
  command: 'skip',
  describe: 'Give up the next file, if it cannot be written: its spans expire without being archived',
  settings: archiveChangeSettings,
  run: ({ url, yes }) =>
    change(url, yes, 'skip', {
      would: 'This gives up the oldest file that is due: its spans will expire, and will not be in the archive.',
      done: 'The file was given up. The archive goes on after it.',
    }),
});

const stop = command({
  command: 'stop',
  describe: 'End the archive: spans expire again without being archived. Its files stay',
  settings: archiveChangeSettings,
  run: ({ url, yes }) =>
    change(url, yes, 'stop', {
      would: 'This ends the archive: spans that are not in it yet will expire. The files in it stay.',
      done: 'The archive has ended. A node that is started with --archive begins it again.',
    }),
});

export const archive = command({
  command: 'archive',
  describe: 'Show how far the archive is: Parquet files, which DuckDB, ClickHouse and others read',
  settings: connectionSettings,
  epilogue: `${manualPage('archive')} explains the archive.`,
  below: [write, archiveAccept, skip, stop, archiveTakeOver],
  run: async ({ url }) => {
    const status = await askArchive(url);
    process.stdout.write(
      status === null
        ? 'There is no archive. Start all nodes with --archive DIR or --archive s3://BUCKET/PREFIX to begin one.\n'
        : `${archiveText(status)}\n`,
    );
  },
});

async function change(
  url: string,
  yes: boolean,
  what: 'skip' | 'stop',
  { would, done }: { readonly would: string; readonly done: string },
): Promise<void> {
  const status = await askArchive(url);
  if (status === null) throw new CommandError('There is no archive.');
  if (!yes) {
    process.stdout.write(`${archiveText(status)}\n\n${would} Nothing was changed: add --yes to do it.\n`);
    return;
  }
  await fetchJson(url, '/api/v1/cluster/archive', { body: { what, archivedTo: status.archivedTo } });
  process.stdout.write(`${done}\n`);
}
