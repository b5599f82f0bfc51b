/** Sets up the child processes that write and search the archive, and cleans their directories under `--data`. */
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { ArchiveOptions } from '../archiver.ts';
import { ReadingProcess, searchDirectoryName } from './reading-process.ts';
import { createWritingProcess } from './writing-process.ts';
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { ignoreNotFound } from '../../platform/real/system-error.ts';

export interface ArchiveProcessConfig {
  readonly location: string;
  readonly everyMs: number;
  readonly keep: ArchiveOptions['settings']['keep'];
  readonly proofs?: boolean;
  readonly duckdb: string | null;
}

/** The subdirectory of `--data` for new files that have not been uploaded yet. */
const writerDirectoryName = 'archive-drafts';
const readerDirectoryName = 'archive';

export function createArchiveOptions(
  { location, everyMs, keep, proofs = false }: ArchiveProcessConfig,
  dataDir: string,
): ArchiveOptions {
  return {
    location,
    settings: { everyMs, keep, ...(proofs ? { proofs } : {}) },
    worker: createWritingProcess({ location, directory: join(dataDir, writerDirectoryName) }),
  };
}

export const createArchiveReader = (config: ArchiveProcessConfig, dataDir: string): ReadingProcess =>
  new ReadingProcess({ ...config, directory: join(dataDir, readerDirectoryName) });

/**
 * Removes the temporary files of killed archive processes, because they hold spans that a deletion would not reach.
 * Call this only once the store is open, which guarantees that no other node uses the directory.
 */
export async function removeTemporaryArchiveFiles(dataDir: string, logger: Logger): Promise<void> {
  for (const path of [join(dataDir, writerDirectoryName), join(dataDir, readerDirectoryName, searchDirectoryName)])
    try {
      // Keep the directory itself, because a new writer may be starting.
      for (const name of (await readdir(path).catch(ignoreNotFound)) ?? [])
        await rm(join(path, name), { recursive: true, force: true });
    } catch (error) {
      logger.warn(
        { path, error: toError(error).message },
        'failed to clear a temporary directory that may contain spans; delete its contents manually',
      );
    }
}
