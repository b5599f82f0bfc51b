/** Converts Node.js and LevelDB errors into `DiskError`s with actionable messages. */
import { lstatSync } from 'node:fs';
import { DiskError, type DiskErrorCode } from '../disk-error.ts';

/**
 * @param path the data directory or file that was being accessed, as the operator specified it
 * @param flag the flag that specified the path
 */
export function toDiskError(error: unknown, path: string, flag = '--data'): DiskError {
  if (error instanceof DiskError) return error;
  const { code, message } = findRootCause(error);
  const create = (diskCode: DiskErrorCode, text: string): DiskError => new DiskError(diskCode, text, error);
  switch (code) {
    case 'LEVEL_LOCKED':
      return create(
        'locked',
        `the data directory ${path} is in use by another process: stop that process, or choose another --data`,
      );
    case 'EACCES':
    case 'EPERM':
    case 'EROFS': {
      const file = code === 'EROFS' ? null : findInaccessibleFile(message, path);
      return create(
        'permission',
        file === null
          ? `no permission to write to ${path}: grant this user write access, or choose another ${flag}`
          : `no permission to open ${file}: make this user the owner of everything in ${path}`,
      );
    }
    case 'ENOTDIR':
      return create(
        'not-a-directory',
        `${path} or one of its parents is not a directory: move the file that is in the way, or choose another ${flag}`,
      );
    case 'EEXIST':
    case 'EISDIR':
      return create(
        'not-a-directory',
        `${path} is not a directory: move the file that is in the way, or choose another ${flag}`,
      );
    case 'ENOSPC':
    case 'EDQUOT':
      return create('full', `no space left on the disk that holds ${path}: free up space and try again`);
    case 'EMFILE':
    case 'ENFILE':
      return create(
        'resources',
        `too many open files while accessing ${path}: raise the limit with \`ulimit -n 65536\` and try again`,
      );
    case 'LEVEL_CORRUPTION':
      return create(
        'damaged',
        `${path} is corrupt (${message}): run \`quorate verify\` on it, or start this node with ${flag} set to an empty directory`,
      );
    default:
      return create('io', `I/O error on ${path} (${message}): check the disk and try again, or use an empty ${flag}`);
  }
}

/** Returns the file below `directory` that an error of Node.js or LevelDB names, unless it was about to be created. */
function findInaccessibleFile(message: string, directory: string): string | null {
  const [file] = new RegExp(`${RegExp.escape(directory)}/[^':]+`).exec(message) ?? [];
  if (file === undefined) return null;
  try {
    return lstatSync(file, { throwIfNoEntry: false }) === undefined ? null : file;
  } catch {
    return file;
  }
}

/** Runs `call`, which accesses `path`, and converts its errors into `DiskError`s. */
export async function withDiskErrors<Result>(path: string, call: () => Promise<Result>): Promise<Result> {
  try {
    return await call();
  } catch (error) {
    throw toDiskError(error, path);
  }
}

/** A `catch` handler that swallows ENOENT and rethrows any other error. */
export function ignoreNotFound(error: unknown): undefined {
  if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
}

/** Returns the innermost error code and message. LevelDB reports the errno only in the message. */
function findRootCause(error: unknown): { code: string; message: string } {
  let code = '';
  let message = String(error);
  for (let cause = error; cause instanceof Error; cause = cause.cause) {
    message = cause.message;
    if ('code' in cause && typeof cause.code === 'string') code = cause.code;
  }
  if (code === 'LEVEL_IO_ERROR') {
    for (const [description, errno] of errnosByDescription)
      if (message.includes(description)) return { code: errno, message };
  }
  return { code, message };
}

const errnosByDescription: readonly (readonly [description: string, errno: string])[] = [
  ['No space left on device', 'ENOSPC'],
  ['Disk quota exceeded', 'EDQUOT'],
  ['Permission denied', 'EACCES'],
  ['Operation not permitted', 'EPERM'],
  ['Read-only file system', 'EROFS'],
  ['Not a directory', 'ENOTDIR'],
  ['Is a directory', 'EISDIR'],
  ['Too many open files', 'EMFILE'],
];
