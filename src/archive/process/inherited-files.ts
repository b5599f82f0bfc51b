/**
 * LevelDB 1.20 opens its files without `O_CLOEXEC`, so on Linux a child process inherits them. A file that a purge has
 * removed would then stay on disk, with its deleted spans, for as long as the child runs.
 */
import { closeSync, readdirSync, readlinkSync } from 'node:fs';

const descriptorDirectory = '/proc/self/fd';
const levelDbPathPattern = /\/(?:\d+\.(?:log|ldb|sst|dbtmp)|MANIFEST-\d+|CURRENT|LOCK|LOG)(?: \(deleted\))?$/;
const lastStandardDescriptor = 2;

/** Call this before the process starts any child of its own. */
export function closeInheritedFiles(): void {
  if (process.platform !== 'linux') return;
  for (const descriptor of readdirSync(descriptorDirectory).map(Number))
    try {
      const path = readlinkSync(`${descriptorDirectory}/${descriptor}`);
      if (descriptor > lastStandardDescriptor && levelDbPathPattern.test(path)) closeSync(descriptor);
    } catch {
      // The listing includes the descriptor through which it was read.
    }
}
