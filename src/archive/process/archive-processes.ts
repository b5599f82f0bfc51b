/** Sets up the child processes that write and search the archive, and cleans their directories under `--data`. */
import { readdirSync, statSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { ArchiveOptions } from '../archiver.ts';
import { ReadingProcess, searchDirectoryName } from './reading-process.ts';
import { createWritingProcess } from './writing-process.ts';
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';

export interface ArchiveProcessConfig {
  readonly location: string;
  readonly everyMs: number;
  readonly keep: ArchiveOptions['settings']['keep'];
  readonly proofs?: boolean;
  readonly duckdb: string | null;
}

/** Returns the directory for new files that have not been uploaded yet. */
const toDraftDirectory = (dataDir: string): string => join(dataDir, 'archive-drafts');
const toReaderDirectory = (dataDir: string): string => join(dataDir, 'archive');
const toSearchDirectory = (dataDir: string): string => join(toReaderDirectory(dataDir), searchDirectoryName);

export function createArchiveOptions(
  { location, everyMs, keep, proofs = false }: ArchiveProcessConfig,
  dataDir: string,
  logger: Logger,
): ArchiveOptions {
  const directory = toDraftDirectory(dataDir);
  return {
    location,
    settings: { everyMs, keep, ...(proofs ? { proofs } : {}) },
    worker: createWritingProcess({ location, directory, onCrash: () => void clearTempDirectory(directory, logger) }),
  };
}

export const createArchiveReader = (config: ArchiveProcessConfig, dataDir: string, logger: Logger): ReadingProcess =>
  new ReadingProcess({
    ...config,
    directory: toReaderDirectory(dataDir),
    onCrash: () => void clearTempDirectory(toSearchDirectory(dataDir), logger),
  });

/**
 * Removes the temporary files from before a restart. Call this only once the store is open, which guarantees that no
 * other node uses the directory.
 */
export async function removeTemporaryArchiveFiles(dataDir: string, logger: Logger): Promise<void> {
  for (const path of [toDraftDirectory(dataDir), toSearchDirectory(dataDir)]) await clearTempDirectory(path, logger);
}

/**
 * Removes the files that a killed process left behind, because they hold spans that a deletion would not reach. The
 * directory is listed synchronously, so the files of a process that starts after this call are kept.
 */
async function clearTempDirectory(path: string, logger: Logger): Promise<void> {
  try {
    if (statSync(path, { throwIfNoEntry: false }) === undefined) return;
    for (const name of readdirSync(path)) await rm(join(path, name), { recursive: true, force: true });
  } catch (error) {
    logger.warn(
      { path, error: toError(error).message },
      'failed to clear a temporary directory that may contain spans; delete its contents manually',
    );
  }
}
