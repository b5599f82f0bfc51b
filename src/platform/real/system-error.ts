/** Turns an error of Node.js or LevelDB into a DiskError: one sentence that says what to do. */
import { DiskError } from '../disk-error.ts';

/**
 * @param path what was being opened or written, as the operator knows it: the data directory or a file in it
 * @param flag the flag that named it
 */
export function toDiskError(error: unknown, path: string, flag = '--data'): DiskError {
  if (error instanceof DiskError) return error;
  const { code, message } = rootOf(error);
  switch (code) {
    case 'LEVEL_LOCKED':
      return new DiskError('locked', lockedSentence(path), error);
    case 'EACCES':
    case 'EPERM':
    case 'EROFS':
      return new DiskError(
        'permission',
        `this user cannot write to ${path}: give it write access, or choose another ${flag}`,
        error,
      );
    case 'ENOTDIR':
      return new DiskError(
        'not-a-directory',
        `${path} is a file, or in one, but a directory is needed there: move the file, or choose another ${flag}`,
        error,
      );
    case 'EEXIST':
    case 'EISDIR':
      return new DiskError(
        'not-a-directory',
        `${path} is a file, but a directory is needed there: move the file, or choose another ${flag}`,
        error,
      );
    case 'ENOSPC':
    case 'EDQUOT':
      return new DiskError('full', `the disk that holds ${path} is full: free disk space, then start again`, error);
    case 'EMFILE':
    case 'ENFILE':
      return new DiskError(
        'resources',
        `this process may not open more files (${path}): raise the limit with \`ulimit -n 65536\`, then start again`,
        error,
      );
    case 'LEVEL_CORRUPTION':
      return new DiskError(
        'damaged',
        `${path} is damaged (${message}); run \`quorate verify\` on it, or start this node with an empty ${flag}`,
        error,
      );
    default:
      return new DiskError(
        'io',
        `the disk that holds ${path} failed (${message}): check the disk, then start again, or use an empty ${flag}`,
        error,
      );
  }
}

/** Runs `call`, which works in `path`. Its errors become a DiskError. */
export async function orDiskError<Result>(path: string, call: () => Promise<Result>): Promise<Result> {
  try {
    return await call();
  } catch (error) {
    throw toDiskError(error, path);
  }
}

/** For files that need not be there. */
export function ignoreAbsent(error: unknown): undefined {
  if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
}

function lockedSentence(path: string): string {
  return `the data directory ${path} is in use by another process: stop that process, or choose another --data`;
}

/** The innermost error that has a code. LevelDB names the errno only in words. */
function rootOf(error: unknown): { code: string; message: string } {
  let code = '';
  let message = String(error);
  for (let at = error; at instanceof Error; at = at.cause) {
    message = at.message;
    if ('code' in at && typeof at.code === 'string') code = at.code;
  }
  if (code === 'LEVEL_IO_ERROR') {
    for (const [words, errno] of levelErrors) if (message.includes(words)) return { code: errno, message };
  }
  return { code, message };
}

const levelErrors: readonly (readonly [words: string, errno: string])[] = [
  ['No space left on device', 'ENOSPC'],
  ['Disk quota exceeded', 'EDQUOT'],
  ['Permission denied', 'EACCES'],
  ['Operation not permitted', 'EPERM'],
  ['Read-only file system', 'EROFS'],
  ['Not a directory', 'ENOTDIR'],
  ['Is a directory', 'EISDIR'],
  ['Too many open files', 'EMFILE'],
];
