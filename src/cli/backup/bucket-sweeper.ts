/**
 * Removes the objects that no manifest will ever list, with all of their versions (rule BK2 in docs/protocol.md). This
 * is safe with any committed manifest, however old, so a paused writer cannot remove its replacement's files.
 */
import type { BucketStore } from '../../archive/process/object-store/bucket-store.ts';
import { ObjectStoreError } from '../../archive/process/object-store/object-store.ts';
import { forEachConcurrently } from './backup-store.ts';
import { listRequiredKeys, type Manifest, manifestKey, objectPrefix, parseBackupKey } from './manifest.ts';

/** With their filters, this many log files fit into one page of a listing. */
const logsPerShardMax = 400;

export class BucketSweeper {
  readonly #bucket: BucketStore;
  readonly #generation: number;
  readonly #requiredKeys: ReadonlySet<string>;

  constructor(bucket: BucketStore, manifest: Manifest) {
    this.#bucket = bucket;
    this.#generation = manifest.generation;
    this.#requiredKeys = new Set(listRequiredKeys(manifest));
  }

  /** Returns a prefix that takes one request to list. Consecutive generations cycle through all such prefixes. */
  selectShard(): string {
    let digits = 0;
    while (this.#requiredKeys.size > logsPerShardMax * 16 ** digits) digits += 1;
    return objectPrefix + (digits === 0 ? '' : this.#generation.toString(16).padStart(digits, '0').slice(-digits));
  }

  /** Returns the keys under `prefix` that a restore needs, but the bucket lacks. */
  async findMissingKeys(prefix: string): Promise<string[]> {
    return this.selectMissingKeys(prefix, await this.#listKeys(prefix));
  }

  selectMissingKeys(prefix: string, storedKeys: ReadonlySet<string>): string[] {
    return [...this.#requiredKeys].filter((key) => key.startsWith(prefix) && !storedKeys.has(key));
  }

  /** Returns the keys that were under `prefix`. Rejects if a version of an obsolete log file remains. */
  async sweep(prefix: string): Promise<ReadonlySet<string>> {
    const storedKeys = await this.#listKeys(prefix);
    await forEachConcurrently(
      [...storedKeys].filter((key) => this.#isObsolete(key)),
      (key) => this.#bucket.remove(key),
    );
    const otherKeys = new Set<string>();
    const isObsoleteLog = async (key: string): Promise<boolean> => {
      if (!this.#isObsolete(key)) return false;
      if (key.endsWith('.log')) return true;
      otherKeys.add(key);
      return false;
    };
    await this.#bucket.removeVersions(isObsoleteLog, manifestKey, prefix);
    // Lists and filters contain no spans, so those under Object Lock can wait for a later sweep.
    if (otherKeys.size > 0)
      await this.#bucket
        .removeVersions(async (key) => otherKeys.has(key), manifestKey, prefix)
        .catch((error: unknown) => {
          if (!(error instanceof ObjectStoreError)) throw error;
        });
    return storedKeys;
  }

  async #listKeys(prefix: string): Promise<ReadonlySet<string>> {
    const keys = new Set<string>();
    for await (const { key } of this.#bucket.list(prefix)) keys.add(key);
    return keys;
  }

  #isObsolete(key: string): boolean {
    const generation = parseBackupKey(key)?.generation ?? Infinity;
    return generation <= this.#generation && !this.#requiredKeys.has(key.replace(/\.filter$/, ''));
  }
}
