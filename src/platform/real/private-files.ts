/**
 * The modes of files and directories that hold spans, which are stored unencrypted. A new data, backup or archive
 * directory is private to its owner. An existing one keeps its mode, because that is how operators share it with a
 * group. If it is *public*, so that every user can enter it, its contents are private instead. The umask applies on top
 * of every mode.
 */
import { type Stats, statSync } from 'node:fs';
import { chmod, lchown, lstat, mkdir, stat } from 'node:fs/promises';
import { dirname } from 'node:path';

export const privateDirectoryMode = 0o700;
export const privateFileMode = 0o600;

export const isPublicDirectory = ({ mode }: Stats): boolean => (mode & 0o001) !== 0;

/**
 * The permission bits that the contents of a public directory may have. The group of a directory with the usual mode 755
 * can be that of all users, so it keeps its access only if it has more than everyone, or is inherited (setgid).
 */
function getPrivateBits({ mode }: Stats): number {
  const isGroupIntended = (mode & 0o2000) !== 0 || ((mode >> 3) & ~mode & 0o007) !== 0;
  return 0o700 | (isGroupIntended ? mode & 0o070 : 0);
}

/**
 * The mode for a new file that the owner and the group of `directory` may read. A backup is often written by one user,
 * and copied or restored by another.
 */
export function chooseFileMode(directory: string): number {
  const stats = statSync(directory);
  if (isPublicDirectory(stats)) return 0o666 & getPrivateBits(stats);
  // Otherwise, the owner of a private directory could not read the files of another writer.
  return stats.uid === process.geteuid?.() ? privateFileMode | (stats.mode & 0o060) : 0o666;
}

/**
 * Closes an entry of a public directory to other users. Root also gives its own entry to the owner of the directory, who
 * could not read it otherwise. Does nothing in a directory that is not public.
 */
export async function makeEntryPrivate(path: string, directory: Stats): Promise<void> {
  if (!isPublicDirectory(directory)) return;
  const stats = await lstat(path).catch(() => null);
  if (stats === null || stats.isSymbolicLink()) return;
  const privateMode = stats.mode & (0o7000 | getPrivateBits(directory));
  // Another user's entry cannot be changed, and some network file systems support neither call.
  if (privateMode !== (stats.mode & 0o7777)) await chmod(path, privateMode).catch(() => undefined);
  if (stats.uid === 0 && directory.uid !== 0) await lchown(path, directory.uid, directory.gid).catch(() => undefined);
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
