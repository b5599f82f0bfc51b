/** The estimate that precedes a search, an aggregation or an export of the archive. */
import { formatBytes, pluralize } from '../../../common/format.ts';
import { fetchArchiveScanEstimate, type SearchParameters } from '../../client/trace-pages.ts';
import { CommandError } from '../../command.ts';

/** Reports how much will be read, so that the user can still cancel. */
export async function printArchiveScanEstimate(url: string, parameters: SearchParameters): Promise<void> {
  const { hasArchive, files: fileCount, bytes, sizeHidden } = await fetchArchiveScanEstimate(url, parameters);
  if (!hasArchive) throw new CommandError('this cluster has no archive: omit --archive');
  if (sizeHidden === true) return void process.stderr.write('Searching the archive.\n');
  process.stderr.write(
    fileCount === 0
      ? 'No archive files need to be searched.\n'
      : `Searching ${pluralize(fileCount, 'archive file')} (up to ${formatBytes(bytes)}).\n`,
  );
}
