/**
 * Persists the progress of an import, so that the same command resumes after an interruption. A checkpoint belongs to
 * one source and one cluster ID, so another cluster, or a restored one, receives everything. If the checkpoint is
 * missing or corrupt, the import restarts from the beginning. That only costs time, because resent spans are
 * deduplicated.
 */
import { createHash } from 'node:crypto';
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { getStatePath } from '../files.ts';

const writeIntervalMs = 500;

export class CheckpointFile<Position extends object> {
  readonly #path: string;
  #writtenAtMs = -Infinity;
  #position: Position | null = null;

  /** Nothing is persisted if `clusterId` is null, which means that the cluster did not report it. */
  constructor(sourceName: string, clusterId: string | null) {
    const name = createHash('sha256')
      .update(JSON.stringify([sourceName, clusterId]))
      .digest('hex')
      .slice(0, 32);
    this.#path = clusterId === null ? '' : getStatePath(`imports/${name}.json`);
  }

  read(): Position | null {
    try {
      return JSON.parse(readFileSync(this.#path, 'utf8')) as Position;
    } catch {
      return null;
    }
  }

  /** Records that everything before `position` is acknowledged. Writes to disk are rate-limited. */
  advance(position: Position): void {
    this.#position = position;
    if (performance.now() - this.#writtenAtMs > writeIntervalMs) this.write();
  }

  write(): void {
    if (this.#position === null || this.#path === '') return;
    this.#writtenAtMs = performance.now();
    try {
      mkdirSync(join(this.#path, '..'), { recursive: true });
      writeFileSync(`${this.#path}.new`, JSON.stringify(this.#position));
      renameSync(`${this.#path}.new`, this.#path);
    } catch {
      // Best effort, so that an import also works without a home directory.
    }
  }

  remove(): void {
    this.#position = null;
    if (this.#path !== '') rmSync(this.#path, { force: true });
  }
}
