/**
 * The `archive` file of a backup, which lists the archived files and the legal holds. Trimming drops these entries from
 * the Raft log, so the log files of a backup may lack them.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { syncDirectory } from '../../../platform/real/slot-file.ts';
import { toDiskError, ignoreNotFound } from '../../../platform/real/system-error.ts';
import type { Entry } from '../../../raft/types.ts';
import { CorruptionError } from '../../../store/storage-errors.ts';
import { decodeJournal } from '../../../store/log/journal-chain.ts';
import { fetchClusterStatus } from '../../client/cluster-api.ts';
import { CommandError } from '../../command.ts';
import { fetchResponse, hasErrorCode } from '../../client/fetch-json.ts';
import { writeFileAtomically } from '../../files.ts';

const fileName = 'archive';

/** Replaces the file with the node's archive journal. Writes nothing if there is no archive, or the node is too old. */
export async function backUpJournal(url: string, directory: string): Promise<void> {
  const response = await fetchResponse(url, '/api/v1/cluster/archive/journal', {
    accept: 'application/octet-stream',
  }).catch((error: unknown) => {
    if (hasErrorCode(error, 'no-such-path')) return null;
    throw error;
  });
  if (response === null) {
    if ((await fetchClusterStatus(url)).archive != null)
      process.stdout.write(
        'This node runs Quorate 0.6.0 or earlier, so the backup may be missing legal holds and the list of archived files. Upgrade the node and back up again.\n',
      );
    return;
  }
  if (decodeJournal(response.body, `the archive journal from ${url}`).length === 0) return;
  try {
    await writeFileAtomically(join(directory, fileName), response.body);
    await syncDirectory(directory);
  } catch (error) {
    throw toDiskError(error, directory, '--to');
  }
}

/** Returns no entries if the backup has no such file. Throws `CommandError` if the file is corrupt. */
export async function readBackupJournal(directory: string): Promise<readonly Entry[]> {
  const path = join(directory, fileName);
  const bytes = await readFile(path).catch(ignoreNotFound);
  try {
    return bytes === undefined ? [] : decodeJournal(bytes, path);
  } catch (error) {
    if (!(error instanceof CorruptionError)) throw error;
    throw new CommandError(
      `${error.message}; delete the file, and the next \`quorate backup\` will recreate it (a restore without it reports what is missing)`,
    );
  }
}
