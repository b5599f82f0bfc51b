/** A node whose spans can be expired at will, and backups of it in a directory or a mock bucket. */
import { mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { onTestFinished } from 'vitest';
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';
import { BackupReader } from '../../../src/backup/backup-reader.ts';
import { BackupRun, type BackupRunOptions } from '../../../src/cli/backup/backup-run.ts';
import type { BackupStore } from '../../../src/backup/backup-store.ts';
import { BackupWriter } from '../../../src/backup/backup-writer.ts';
import { BucketBackupStore } from '../../../src/backup/bucket-backup-store.ts';
import { DirectoryBackupStore } from '../../../src/backup/directory-backup-store.ts';
import type { BackupFile } from '../../../src/recovery/backup-file.ts';
import { TestNode } from '../../api/test-node.ts';
import { createBucketEnvironment, MockBucket } from '../../object-store/mock-bucket.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { getJson } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { findStoredKeywords } from '../../support/stored-bytes.ts';
import { type CliResult, runCli } from '../run-quorate.ts';

export async function runBackup(
  backup: BackupWriter,
  url: string,
  options: Partial<BackupRunOptions> = {},
): Promise<BackupRun> {
  const run = new BackupRun(backup, { url, keepMs: null, onProgress: () => undefined, ...options });
  await run.run();
  return run;
}

/** Operations on the objects of a backup, whichever store has them. */
export interface BackupPlace {
  readonly location: string;
  readonly open: () => BackupWriter;
  readonly listKeys: () => string[];
  readonly get: (key: string) => Buffer;
  /** Null removes the object. */
  readonly put: (key: string, bytes: Buffer | null) => void;
  /** Searches old versions too. */
  readonly findKeywords: (...keywords: string[]) => Promise<string[]>;
  readonly quorate: (...args: string[]) => Promise<CliResult>;
}

export async function listFiles({ open }: Pick<BackupPlace, 'open'>): Promise<BackupFile[]> {
  const reader = new BackupReader(open().store);
  await reader.load();
  return reader.listFiles();
}

/** Returns the key of the log file at `position`. */
export async function findLogKey(place: BackupPlace, position: number): Promise<string> {
  const { name = '?' } = (await listFiles(place)).at(position) ?? {};
  return place.listKeys().find((key) => key.endsWith(name)) ?? '';
}

export async function createBucketPlace(prefix = 'site/backup/') {
  const [bucket, location] = [new MockBucket(), `s3://traces/${prefix.slice(0, -1)}`];
  bucket.pageSize = 1_000;
  const store = await bucket.listen(createTestDirectory('scratch'), {}, location);
  onTestFinished(() => bucket.close());
  const place: BackupPlace = {
    location,
    open: () => new BackupWriter(new BucketBackupStore(store)),
    listKeys: () =>
      [...new Set(bucket.versions.map(({ key }) => key))]
        .filter((key) => bucket.get(key) !== null)
        .map((key) => key.slice(prefix.length)),
    get: (key) => bucket.get(prefix + key) ?? Buffer.alloc(0),
    put: (key, bytes) => bucket.put(prefix + key, bytes),
    findKeywords: (...keywords) => {
      const copy = createTestDirectory('versions');
      for (const { id, bytes } of bucket.versions) writeFileSync(join(copy, id), bytes ?? '');
      return findStoredKeywords(copy, keywords);
    },
    quorate: (...args) => runCli(args, createBucketEnvironment(`http://127.0.0.1:${bucket.port}`)),
  };
  const findKey = (suffix: string): string => bucket.versions.find(({ key }) => key.endsWith(suffix))?.key ?? '';
  return { ...place, bucket, store, findKey };
}

export async function createDirectoryPlace(): Promise<BackupPlace> {
  const location = createTestDirectory('backup');
  const store: () => BackupStore = () => new DirectoryBackupStore(location);
  return {
    location,
    open: () => new BackupWriter(store()),
    listKeys: () =>
      readdirSync(location, { recursive: true, encoding: 'utf8' }).filter((key) =>
        statSync(join(location, key)).isFile(),
      ),
    get: (key) => readFileSync(join(location, key)),
    put: (key, bytes) => {
      mkdirSync(dirname(join(location, key)), { recursive: true });
      if (bytes === null) rmSync(join(location, key));
      else writeFileSync(join(location, key), bytes);
    },
    findKeywords: (...keywords) => findStoredKeywords(location, keywords),
    quorate: (...args) => runCli(args),
  };
}

export const places: readonly (readonly [name: string, create: () => Promise<BackupPlace>])[] = [
  ['bucket', createBucketPlace],
  ['directory', createDirectoryPlace],
];

type NodeOptions = Parameters<typeof TestNode.start>[0];

export class ExpiringNode {
  #options: NodeOptions;
  #node: TestNode;

  private constructor(node: TestNode, options: NodeOptions) {
    this.#node = node;
    this.#options = options;
    onTestFinished(() => this.#node.stop());
  }

  static async start(options: NodeOptions = {}, data?: string): Promise<ExpiringNode> {
    return new ExpiringNode(await TestNode.start(options, data), options);
  }

  /** It changes with each call of `expireAll`. */
  get url(): string {
    return this.#node.url;
  }

  fetchStatus(): Promise<ApiResponse<'getClusterStatus'>> {
    return getJson(`${this.url}/api/v1/cluster`);
  }

  /** Lets retention trim all current entries, or all archived ones, and then turns it off again. */
  async expireAll(): Promise<void> {
    const { appliedIndex, archive } = await this.fetchStatus();
    await this.restart(this.#options, 1_000);
    await eventually(
      'a trim',
      async () => (await this.fetchStatus()).retention.trimmedTo >= (archive?.archivedTo ?? appliedIndex),
    );
    await this.restart(this.#options);
  }

  async restart(options: NodeOptions, ageMs: number | null = null): Promise<void> {
    this.#options = options;
    await this.#node.stopAndKeepData();
    this.#node = await TestNode.start(this.#options, this.#node.dataDir, undefined, { ageMs, bytes: null });
  }
}

/** Starts a node on the restored data if the restore succeeds. The node drops the safety policy that it inherits. */
export async function restore(place: BackupPlace, ...flags: string[]): Promise<CliResult & { readonly url: string }> {
  const data = createTestDirectory('restored');
  const result = await place.quorate('restore', '--from', place.location, '--data', data, ...flags);
  const policyConfirmations = /--confirm-policy-change (\S+)/.exec(result.stdout)?.[1]?.split(',') ?? [];
  return { ...result, url: result.code === 0 ? (await ExpiringNode.start({ policyConfirmations }, data)).url : '' };
}
