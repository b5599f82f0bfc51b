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
  #frozen = false;

  /** Creates the image and mounts it at `directory/name`. */
  constructor(directory: string, name: string) {
    const image = join(directory, `${name}.ext4`);
    writeFileSync(image, '');
    truncateSync(image, imageBytes);
    this.#mountPoint = join(directory, name);
    mkdirSync(this.#mountPoint);
    run('mkfs.ext4', '-q', '-F', image);
    run('mount', '-o', 'loop', image, this.#mountPoint);
  }

  /** The path for a node's data directory. */
  get data(): string {
    return join(this.#mountPoint, 'data');
  }

  freeze(): void {
    run('fsfreeze', '--freeze', this.#mountPoint);
    this.#frozen = true;
  }

  /** Does nothing if the disk is not frozen. */
  thaw(): void {
    if (!this.#frozen) return;
    run('fsfreeze', '--unfreeze', this.#mountPoint);
    this.#frozen = false;
  }

  /** All processes that use the disk must have exited. */
  unmount(): void {
    this.thaw();
    run('umount', this.#mountPoint);
  }
}

/** Throws with the command's stderr if it fails. */
function run(command: string, ...args: readonly string[]): void {
  execFileSync(command, args, { stdio: ['ignore', 'ignore', 'pipe'] });
}
