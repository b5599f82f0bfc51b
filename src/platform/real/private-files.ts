/**
 * The modes of files and directories that hold spans, which are stored unencrypted. A new data, backup or archive
 * directory is private to its owner. An existing one keeps its mode, because that is how operators share it. The umask
 * applies on top of every mode.
 */
import { statSync } from 'node:fs';
import { mkdir, stat } from 'node:fs/promises';
import { dirname } from 'node:path';

export const privateDirectoryMode = 0o700;
export const privateFileMode = 0o600;

/**
 * The mode for a new file that everyone with access to `directory` may read. A backup is often written by one user, and
 * copied or restored by another.
 */
export function chooseFileMode(directory: string): number {
  const { mode, uid } = statSync(directory);
  // Otherwise, root would write files that the owner of a private directory cannot read.
  return uid === process.geteuid?.() ? privateFileMode | (mode & 0o066) : 0o666;
}

/** Creates a private directory unless it exists. Missing parents get the usual mode, because others may share them. */
export async function createPrivateDirectory(path: string): Promise<void> {
  await mkdir(dirname(path), { recursive: true });
  await mkdir(path, { recursive: true, mode: privateDirectoryMode });
}

/**
 * Creates a directory within a data directory, and any missing parents, unless it exists. It is closed to other users
 * even if its parent is not, but keeps the parent's access for the group, which the `fsGroup` of Kubernetes relies on.
 */
export async function createDataSubdirectory(path: string): Promise<void> {
  const parentMode = (await stat(dirname(path)).catch(() => null))?.mode ?? 0;
  await mkdir(path, { recursive: true, mode: privateDirectoryMode | (parentMode & 0o070) });
}
