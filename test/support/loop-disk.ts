/**
 * A dedicated ext4 file system on a loop device, which can be frozen while a node runs. While it is frozen, writes and
 * syncs block without an error, as on a hung disk, and cached data stays readable. Requires root, mkfs.ext4, mount and
 * fsfreeze.
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** The image file is sparse. */
const imageBytes = 1024 ** 3;

export class LoopDisk {
  readonly #mountPoint: string;
  #isFrozen = false;

  /** Creates the image and mounts it at `directory/name`. */
  constructor(directory: string, name: string) {
    const imageFile = join(directory, `${name}.ext4`);
    writeFileSync(imageFile, '');
    truncateSync(imageFile, imageBytes);
    this.#mountPoint = join(directory, name);
    mkdirSync(this.#mountPoint);
    runCommand('mkfs.ext4', '-q', '-F', imageFile);
    runCommand('mount', '-o', 'loop', imageFile, this.#mountPoint);
  }

  get dataDir(): string {
    return join(this.#mountPoint, 'data');
  }

  freeze(): void {
    runCommand('fsfreeze', '--freeze', this.#mountPoint);
    this.#isFrozen = true;
  }

  /** Does nothing if the disk is not frozen. */
  thaw(): void {
    if (!this.#isFrozen) return;
    runCommand('fsfreeze', '--unfreeze', this.#mountPoint);
    this.#isFrozen = false;
  }

  /** Unmounts the file system. All processes that use it must have exited. */
  unmount(): void {
    this.thaw();
    runCommand('umount', this.#mountPoint);
  }
}

/** Throws with the command's stderr if it fails. */
function runCommand(command: string, ...args: readonly string[]): void {
  execFileSync(command, args, { stdio: ['ignore', 'ignore', 'pipe'] });
}
