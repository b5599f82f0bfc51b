/**
 * A backup in a bucket (rules BK1 to BK3 in docs/protocol.md). Objects are immutable, and changes take effect only when
 * `commit` replaces the manifest with a conditional write. Reading a backup needs no write access.
 */
import assert from 'node:assert';
import { createHash, hash } from 'node:crypto';
import { createReadStream, createWriteStream } from 'node:fs';
import { buffer } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import type { BucketStore, ObjectRevision } from '../../archive/process/object-store/bucket-store.ts';
import { StoreUnreachableError } from '../../archive/process/object-store/object-store.ts';
import { MiB } from '../../common/units.ts';
import type { Entry } from '../../raft/types.ts';
import type { TraceSet } from '../../store/blocks/trace-removal.ts';
import { decodeDeletions, type DeletionList, encodeDeletions } from '../../store/log/deletion-list.ts';
import { decodeJournal } from '../../store/log/journal-chain.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import { CommandError, printWarning } from '../command.ts';
import { type BackupFile, formatBackupFileName, parseBackupFileName, sortBackupFiles } from '../offline/backup-file.ts';
import {
  BackupChangedError,
  BackupGapError,
  type BackupStore,
  type CheckedRange,
  forEachConcurrently,
  type NewBackupFile,
} from './backup-store.ts';
import { assertConditionalWrites, assertUnusedPrefix } from './bucket-checks.ts';
import { BucketSweeper } from './bucket-sweeper.ts';
import {
  createBackupKey,
  decodeManifest,
  emptyManifest,
  encodeManifest,
  type ListedLog,
  type ListedObject,
  listRequiredKeys,
  type Manifest,
  manifestKey,
  objectPrefix,
  parseBackupKey,
  toBackupFilterKey,
} from './manifest.ts';
import { hasAnyFingerprint, TraceFilterBuilder } from './trace-filter.ts';

const readChunkBytes = 8 * MiB;
/** The flag with which a restore can do without each list. */
const restoreFlags = { deletions: '--deletions FILE', archive: '--accept-loss' };
type ListName = keyof typeof restoreFlags;

const getName = ({ key }: ListedObject): string => parseBackupKey(key)?.name ?? key;

export class BucketBackup implements BackupStore {
  readonly location: string;
  readonly #bucket: BucketStore;
  #committed = emptyManifest;
  /** Null if the bucket has no manifest. */
  #revision: ObjectRevision | null = null;
  /** The next manifest. Its log files are in `#logs`, by name. */
  #draft: Omit<Manifest, 'logs'> = emptyManifest;
  #logs = new Map<string, ListedLog>();
  #uncommittedKeys: string[] = [];
  #isCommitInDoubt = false;
  #replacedKeys: string[] = [];
  /** Checked by every run, so that the error lasts as long as the object is missing. */
  #missingKey: string | undefined;
  /** Spares later runs of this process the download of an unchanged list. */
  readonly #listCache = new Map<ListName, { readonly key: string; readonly bytes: Uint8Array }>();
  #isStoreChecked = false;

  constructor(bucket: BucketStore) {
    this.location = bucket.name;
    this.#bucket = bucket;
  }

  get completedParts(): number {
    return this.#draft.completedParts;
  }

  async load(): Promise<void> {
    [this.#committed, this.#revision] = await this.#fetchManifest();
    this.#resetDraft();
  }

  #resetDraft(): void {
    this.#draft = this.#committed;
    this.#logs = new Map(this.#committed.logs.map((log) => [getName(log), log]));
  }

  listFiles(): readonly BackupFile[] {
    const files = Array.from(this.#logs.keys(), (name) => {
      const range = parseBackupFileName(name);
      if (range === null) throw new CorruptionError(manifestKey, `${name} is not the name of a log file`);
      return { ...range, name, read: () => this.#stream(this.#getLog(name)) };
    });
    return sortBackupFiles(files);
  }

  async readDeletions(isOptional = false): Promise<DeletionList | null> {
    const bytes = await this.#readList('deletions', isOptional);
    return bytes && { ...decodeDeletions(bytes, `the deletions in ${this.location}`), atMs: this.#draft.deletionsAtMs };
  }

  async readJournal(isOptional = false): Promise<readonly Entry[]> {
    const bytes = await this.#readList('archive', isOptional);
    return bytes === null ? [] : decodeJournal(bytes, `the archive journal in ${this.location}`);
  }

  async mayContain({ name }: BackupFile, traces: TraceSet): Promise<boolean> {
    const { key } = this.#getLog(name);
    const filter = await this.#bucket.readRevision(toBackupFilterKey(key));
    if (filter !== null) return hasAnyFingerprint(filter.bytes, key, traces);
    if (!listRequiredKeys((await this.#fetchManifest())[0]).includes(key)) return true;
    throw new CorruptionError(`the filter of ${key}`, 'it is missing');
  }

  async update<Result>(body: () => Promise<Result>): Promise<Result> {
    await this.load();
    if (this.#revision === null) await assertUnusedPrefix(this.#bucket);
    if (!this.#isStoreChecked) await assertConditionalWrites(this.#bucket);
    this.#isStoreChecked = true;
    [this.#uncommittedKeys, this.#replacedKeys, this.#isCommitInDoubt] = [[], [], false];
    // The manifest comes first, so that files without a manifest always mean that it was lost.
    if (this.#revision === null) await this.commit();
    try {
      return await body();
    } catch (error) {
      // Otherwise, the next run would mistake the uncommitted files of a new backup for lost ones.
      this.#resetDraft();
      // If this fails too, a later sweep removes the objects.
      if (!(error instanceof StoreUnreachableError)) await this.#removeUncommitted().catch(() => undefined);
      throw error;
    }
  }

  async addFile({ chunks, check }: NewBackupFile): Promise<CheckedRange | null> {
    const path = await this.#bucket.createTempPath();
    const removeTempFile = (): void => this.#bucket.removeTempFilesSync();
    process.on('exit', removeTempFile);
    try {
      await pipeline(chunks, createWriteStream(path, { mode: 0o600, highWaterMark: MiB }));
      const read = (): AsyncIterable<Uint8Array> => createReadStream(path, { highWaterMark: MiB });
      const filter = new TraceFilterBuilder();
      const range = await check(read, (entry) => filter.add(entry));
      if (range === null) return null;
      const { md5, ...content } = await hashChunks(read());
      const name = formatBackupFileName(range);
      const key = this.#allocateKey(name, this.#logs.get(name));
      await this.#bucket.putFile(key, { path, md5, ...content });
      await this.#bucket.putBytes(toBackupFilterKey(key), filter.finish(key));
      this.#logs.set(name, { key, ...content, endTimeMs: Math.ceil(range.endTimeMs), purgedParts: 0 });
      return range;
    } finally {
      process.off('exit', removeTempFile);
      removeTempFile();
    }
  }

  async writeDeletions(list: DeletionList): Promise<void> {
    const existingList = await this.readDeletions(true);
    if (existingList === null) {
      // A list that replaces a damaged one may number its parts differently.
      for (const file of this.listFiles()) this.setPurgedParts(file, 0);
      this.#draft = { ...this.#draft, completedParts: 0 };
    }
    if (existingList?.parts.length !== list.parts.length) await this.#writeList('deletions', encodeDeletions(list));
    this.#draft = { ...this.#draft, deletionsAtMs: Math.floor(list.atMs) };
  }

  async writeJournal(bytes: Uint8Array): Promise<void> {
    if (this.#draft.archive?.sha256 !== hash('sha256', bytes) || (await this.#readList('archive', true)) === null)
      await this.#writeList('archive', bytes);
  }

  getPurgedParts({ name }: BackupFile): number {
    return this.#getLog(name).purgedParts;
  }

  setPurgedParts({ name }: BackupFile, purgedParts: number): void {
    this.#logs.set(name, { ...this.#getLog(name), purgedParts });
  }

  async readEndTimeMs({ name }: BackupFile): Promise<number> {
    return this.#getLog(name).endTimeMs;
  }

  async removeFiles(files: readonly BackupFile[]): Promise<void> {
    for (const { name } of files) {
      this.#replacedKeys.push(this.#getLog(name).key);
      this.#logs.delete(name);
    }
  }

  async commit(): Promise<void> {
    const manifest = { ...this.#draft, logs: [...this.#logs.values()], generation: this.#committed.generation + 1 };
    const [bytes, previousRevision] = [encodeManifest(manifest), this.#revision];
    this.#isCommitInDoubt = true;
    let revision = await this.#bucket.putIf(manifestKey, bytes, previousRevision?.etag ?? null);
    if (revision === null) {
      // If a response is lost, the retry conflicts with the first attempt.
      const current = await this.#bucket.readRevision(manifestKey);
      if (current === null || Buffer.compare(current.bytes, bytes) !== 0)
        throw new CommandError(
          `another \`quorate backup\` is writing to ${this.location}: run only one process for each prefix`,
        );
      revision = current;
    }
    [this.#committed, this.#revision, this.#uncommittedKeys, this.#isCommitInDoubt] = [manifest, revision, [], false];
    if (previousRevision !== null) await this.#bucket.tryRemoveRevision(manifestKey, previousRevision);
  }

  async cleanUp(purgedParts: number): Promise<void> {
    const sweeper = new BucketSweeper(this.#bucket, this.#committed);
    await forEachConcurrently(this.#replacedKeys, async (key) => void (await sweeper.sweep(key)));
    // An interrupted run may have left a deleted trace under any key.
    const isCompletingDeletion = purgedParts > this.completedParts;
    const prefix = isCompletingDeletion ? objectPrefix : sweeper.selectShard();
    const missingKeys = sweeper.selectMissingKeys(prefix, await sweeper.sweep(prefix));
    if (purgedParts !== this.completedParts) {
      this.#draft = { ...this.#draft, completedParts: purgedParts };
      await this.commit();
    }
    if (this.#missingKey !== undefined) missingKeys.push(...(await sweeper.findMissingKeys(this.#missingKey)));
    [this.#missingKey] = missingKeys;
    if (this.#missingKey === undefined) return;
    // The next run then reads the lists, and recreates a missing one.
    this.#listCache.clear();
    throw new BackupGapError(
      `${this.#missingKey} is missing from ${this.location}: check the bucket's lifecycle rules, and recover the object or start a new backup in an empty prefix`,
    );
  }

  async #fetchManifest(): Promise<[Manifest, ObjectRevision | null]> {
    const object = await this.#bucket.readRevision(manifestKey);
    return [object === null ? emptyManifest : decodeManifest(object.bytes, `${this.location}/${manifestKey}`), object];
  }

  #getLog(name: string): ListedLog {
    const log = this.#logs.get(name);
    assert(log !== undefined, `${name} is not in the manifest`);
    return log;
  }

  #allocateKey(name: string, replacedObject: ListedObject | null = null): string {
    const key = createBackupKey(this.#committed.generation + 1, name);
    this.#uncommittedKeys.push(key);
    if (replacedObject !== null) this.#replacedKeys.push(replacedObject.key);
    return key;
  }

  async #removeUncommitted(): Promise<void> {
    if (this.#uncommittedKeys.length === 0) return;
    // Unless a manifest that lists the objects has been sent, none ever will.
    const manifest = this.#isCommitInDoubt
      ? (await this.#fetchManifest())[0]
      : { ...emptyManifest, generation: Number.MAX_SAFE_INTEGER };
    const sweeper = new BucketSweeper(this.#bucket, manifest);
    for (const key of this.#uncommittedKeys) await sweeper.sweep(key);
  }

  async *#stream(object: ListedObject): AsyncGenerator<Uint8Array, void, undefined> {
    const { key, bytes, sha256 } = object;
    const digest = createHash('sha256');
    for (let offset = 0; offset < bytes; offset += readChunkBytes) {
      const chunk = await this.#bucket.read(key, offset, offset + readChunkBytes);
      if (chunk === null) {
        const [manifest] = await this.#fetchManifest();
        if (listRequiredKeys(manifest).includes(key)) throw new CorruptionError(key, 'the object is missing');
        const rewrittenLog = manifest.logs.find((log) => getName(log) === getName(object));
        if (rewrittenLog === undefined || offset > 0) throw new BackupChangedError(getName(object));
        yield* this.#stream(rewrittenLog);
        return;
      }
      digest.update(chunk);
      yield chunk;
    }
    if (digest.digest('hex') !== sha256) throw new CorruptionError(key, 'its hash differs from the manifest');
  }

  async #readList(name: ListName, isOptional: boolean): Promise<Uint8Array | null> {
    const [object, cached] = [this.#draft[name], this.#listCache.get(name)];
    if (object === null) return null;
    if (cached?.key === object.key) return cached.bytes;
    try {
      const bytes = await buffer(this.#stream(object));
      this.#listCache.set(name, { key: object.key, bytes });
      return bytes;
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      if (!isOptional)
        throw new CommandError(
          `${error.message}; run or restart \`quorate backup\` to recreate it (if the cluster is gone, restore with ${restoreFlags[name]})`,
          { cause: error },
        );
      printWarning(`${error.message}; continuing without it`);
      return null;
    }
  }

  async #writeList(name: ListName, bytes: Uint8Array): Promise<void> {
    const key = this.#allocateKey(name, this.#draft[name]);
    await this.#bucket.putBytes(key, bytes);
    this.#draft = { ...this.#draft, [name]: { key, bytes: bytes.length, sha256: hash('sha256', bytes) } };
    this.#listCache.set(name, { key, bytes });
  }
}

async function hashChunks(chunks: AsyncIterable<Uint8Array>): Promise<{ bytes: number; sha256: string; md5: string }> {
  const [sha256, md5] = [createHash('sha256'), createHash('md5')];
  let bytes = 0;
  for await (const chunk of chunks) {
    sha256.update(chunk);
    md5.update(chunk);
    bytes += chunk.length;
  }
  return { bytes, sha256: sha256.digest('hex'), md5: md5.digest('hex') };
}
