/**
 * Describes log files that no manifest lists: those of a directory that Quorate 1.0.0 or an interrupted run wrote, and
 * those of a lost page. Their names and headers supply what the manifest would.
 */
import {
  type BackupFile,
  type BackupFileRange,
  openBackupFile,
  parseBackupFileName,
  readFileBase,
} from '../recovery/backup-file.ts';
import { CorruptionError, ignoreCorruption } from '../store/storage-errors.ts';
import {
  BackupChangedError,
  BackupGapError,
  type BackupStore,
  forEachConcurrently,
  MissingObjectError,
} from './backup-store.ts';
import { type CatalogFile, toCatalogFile } from './file-catalog.ts';
import { getObjectName, objectPrefix, parseBackupKey } from './manifest.ts';

/** Returns the keys of the selected log files. Of several versions of a file, the newest up to `generation` counts. */
export async function findLogKeys(
  keys: AsyncIterable<string>,
  isSelected: (range: BackupFileRange) => boolean,
  generation: number,
): Promise<string[]> {
  const keysByName = new Map<string, string>();
  const getGeneration = (key: string): number => parseBackupKey(key)?.generation ?? 0;
  for await (const key of keys) {
    const name = getObjectName(key);
    const range = parseBackupFileName(name);
    if (range === null || !isSelected(range) || getGeneration(key) > generation) continue;
    if (getGeneration(key) >= getGeneration(keysByName.get(name) ?? key)) keysByName.set(name, key);
  }
  return [...keysByName.values()];
}

/** Returns the files in log order. Rejects if two of them overlap. */
export async function describeUnlistedFiles(store: BackupStore, keys: readonly string[]): Promise<CatalogFile[]> {
  if (keys.length === 0) return [];
  const sizes = await store.readSizes(keys, '');
  const files = keys
    .map((key) =>
      toCatalogFile({
        key,
        bytes: sizes.get(key) ?? 0,
        sha256: '',
        endTimeMs: 0,
        hasFilter: key.startsWith(objectPrefix),
      }),
    )
    .sort((a, b) => a.first - b.first);
  const open = (file: CatalogFile): BackupFile => ({
    ...file,
    markers: undefined,
    async *read() {
      try {
        yield* store.read(file.key, 0);
      } catch (error) {
        throw error instanceof MissingObjectError ? new BackupChangedError(file.name) : error;
      }
    },
  });
  await forEachConcurrently(files.entries(), async ([index, file]) => {
    const nextFile = files[index + 1];
    if (nextFile !== undefined && nextFile.first <= file.last)
      throw new BackupGapError(
        `${nextFile.name} overlaps ${file.name} in ${store.location}: move the file that belongs to another backup`,
      );
    const nextBase =
      nextFile?.first === file.last + 1 ? await readFileBase(open(nextFile)).catch(ignoreCorruption(null)) : null;
    Object.assign(file, { endTimeMs: Math.ceil(nextBase?.timeMs ?? (await readEndTimeMs(open(file)))) });
  });
  return files;
}

/** Returns the time of the last intact entry. */
async function readEndTimeMs(file: BackupFile): Promise<number> {
  let endTimeMs = 0;
  try {
    const { base, entries } = await openBackupFile(file, null);
    endTimeMs = base.timeMs;
    for await (const { timeMs } of entries) endTimeMs = timeMs;
  } catch (error) {
    if (!(error instanceof CorruptionError)) throw error;
  }
  return endTimeMs;
}
