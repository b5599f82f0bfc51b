/** File access that several commands share. */
import { readFileSync } from 'node:fs';
import { rename, rm, writeFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { decodeTextFile } from '../platform/text-file.ts';

/** Returns the path of `name` in the user's state directory, as the XDG Base Directory Specification defines it. */
export const getStatePath = (name: string): string =>
  join(process.env['XDG_STATE_HOME'] || join(homedir(), '.local/state'), 'quorate', name);

export const readTextFile = (path: string): string => decodeTextFile(readFileSync(path), path);

/** Replaces a file, so that neither a concurrent reader nor a crash can observe a partial write. */
export async function writeFileAtomically(path: string, content: string | Uint8Array, mode = 0o666): Promise<void> {
  const temporaryPath = `${path}.new`;
  try {
    await writeFile(temporaryPath, content, { flush: true, mode });
    await rename(temporaryPath, path);
  } catch (error) {
    await rm(temporaryPath, { force: true });
    throw error;
  }
}
