/**
 * Gives each node its own wall clock, using Debian's `faketime`. The wall clock can jump while the node runs, without
 * affecting the monotonic clock.
 */
import { mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Searches for libfaketime, whose path depends on the machine's architecture. */
function findLibrary(): string {
  const libraryPath = readdirSync('/usr/lib').flatMap((directory) => {
    const path = `/usr/lib/${directory}/faketime`;
    return listDirectoryOrEmpty(path).includes('libfaketimeMT.so.1') ? [`${path}/libfaketimeMT.so.1`] : [];
  })[0];
  if (libraryPath === undefined) throw new Error('libfaketime is not installed: run `make tools`');
  return libraryPath;
}

function listDirectoryOrEmpty(directory: string): string[] {
  try {
    return readdirSync(directory);
  } catch {
    return [];
  }
}

export class FakeClocks {
  readonly #directory = mkdtempSync(join(tmpdir(), 'quorate-clocks-'));
  readonly #libraryPath = findLibrary();

  /** Returns the command prefix for starting a node. The node's clock is correct until `setOffset` is called. */
  readonly wrapper = (id: string): readonly string[] => {
    this.setOffset(id, '+0');
    return [
      'env',
      `LD_PRELOAD=${this.#libraryPath}`,
      `FAKETIME_TIMESTAMP_FILE=${join(this.#directory, id)}`,
      'FAKETIME_NO_CACHE=1',
      'FAKETIME_DONT_FAKE_MONOTONIC=1',
      'NO_FAKE_STAT=1',
    ];
  };

  /** Sets the node's clock offset, such as `+8d`. Takes effect immediately on a running node. */
  setOffset(id: string, offset: string): void {
    const path = join(this.#directory, id);
    writeFileSync(`${path}.new`, offset);
    renameSync(`${path}.new`, path);
  }

  remove(): void {
    rmSync(this.#directory, { recursive: true });
  }
}
