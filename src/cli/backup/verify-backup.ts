/** `quorate backup verify`: reads every object of a backup. */
import { formatBytes, pluralize } from '../../common/format.ts';
import { type BackupFile, checkBackupFile, getPreviousFile } from '../../recovery/backup-file.ts';
import { mapAhead, readAhead } from '../../recovery/read-ahead.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import { BackupError } from '../../backup/backup-error.ts';
import { formatGap, listLossyGaps } from '../../backup/backup-gaps.ts';
import type { BackupReader } from '../../backup/backup-reader.ts';
import { BackupChangedError } from '../../backup/backup-store.ts';
import type { BackupProgress } from './progress.ts';

const printLine = (text: string): void => void process.stdout.write(`${text}\n`);

/** Prints the findings, and returns whether there are none. A gap that an operator has accepted is not one. */
export async function verifyBackup(backup: BackupReader, progress: BackupProgress): Promise<boolean> {
  let [bytes, endTimeMs, corruptFileCount, findingCount, fileIndex] = [0, 0, 0, 0, 0];
  const report = (message: string): void => {
    findingCount += 1;
    progress.clear();
    printLine(message);
  };
  const reportError = (error: unknown, remark = ''): void => {
    const isFinding = error instanceof CorruptionError || error instanceof BackupError;
    if (!isFinding || error instanceof BackupChangedError) throw error;
    report(error.message + remark);
  };
  // The lists come first, because a running backup replaces them often.
  await backup.readDeletions().catch(reportError);
  await backup.readJournal().catch(reportError);
  const files = await backup.listFiles();
  for (const problem of backup.problems) report(`${problem}; \`quorate backup\` recreates it`);
  const checkMetadata = async ({ readFingerprints, markers }: BackupFile): Promise<void> => {
    await readFingerprints?.().catch((error: unknown) => reportError(error, '; a restore does not need it'));
    await markers
      ?.read()
      .catch((error: unknown) => reportError(error, '; a restore may not mark all partly expired traces'));
  };
  const metadataChecks = mapAhead(files, checkMetadata, ({ bytes: fileBytes = 0 }) => fileBytes / 16);
  for await (const file of readAhead(files)) {
    progress.show(`verified ${fileIndex} of ${files.length} files, ${formatBytes(bytes)}`);
    try {
      const checkedFile = await checkBackupFile(file, getPreviousFile(files, fileIndex));
      bytes += checkedFile.bytes;
      ({ endTimeMs } = checkedFile);
    } catch (error) {
      reportError(error);
      corruptFileCount += 1;
    }
    await metadataChecks.next();
    fileIndex += 1;
  }
  progress.stop();
  for (const [index, { first, name }] of files.entries()) {
    const missingIndex = (files[index - 1]?.last ?? Infinity) + 1;
    if (missingIndex < first && !backup.state.gaps.some((gap) => gap.first <= missingIndex && missingIndex <= gap.last))
      report(`The backup is incomplete: entries ${missingIndex} to ${first - 1} are missing before ${name}.`);
  }
  const gaps = listLossyGaps(backup.state);
  for (const gap of gaps)
    if (gap.isAccepted) printLine(`Accepted gap: ${formatGap(gap)}.`);
    else
      report(`The backup is incomplete: ${formatGap(gap)}. To acknowledge that, run \`quorate backup --accept-loss\`.`);
  if (corruptFileCount > 0)
    printLine(
      `${corruptFileCount} of ${pluralize(files.length, 'file')} ${corruptFileCount === 1 ? 'is' : 'are'} corrupt. Recover them, or remove them and run \`quorate backup --accept-loss\`, which copies again what the cluster still has.`,
    );
  else if (findingCount === 0)
    printLine(
      `The backup is ${gaps.length === 0 ? 'intact' : 'undamaged apart from its accepted gaps'}: entries ${files[0]?.first} to ${files.at(-1)?.last}, last written at ${new Date(endTimeMs).toISOString()}, ${pluralize(files.length, 'file')}, ${formatBytes(bytes)}.`,
    );
  return findingCount === 0;
}
