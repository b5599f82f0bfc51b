/** Reads a backup, which needs no write access. It may be a copy with the layout of the other kind of store. */
import { createHash, hash as computeHash } from 'node:crypto';
import { hostname } from 'node:os';
import { buffer } from 'node:stream/consumers';
import type { Entry } from '../raft/types.ts';
import type { BackupFile, BackupFileRange } from '../recovery/backup-file.ts';
import type { Fingerprint } from '../store/blocks/fingerprint.ts';
import { decodeMarkerSnapshot } from '../store/index/marker-snapshot.ts';
import { decodeDeletions, type DeletionList } from '../store/log/deletion-list.ts';
import { decodeJournal } from '../store/log/journal-chain.ts';
import { CorruptionError } from '../store/storage-errors.ts';
import { BackupError } from './backup-error.ts';
import { BackupChangedError, type BackupStore, forEachConcurrently, MissingObjectError } from './backup-store.ts';
import { type CatalogFile, FileCatalog, type Page, toCatalogFile } from './file-catalog.ts';
import { decodeLegacyManifest } from './legacy-manifest.ts';
import {
  type BackupState,
  createBackupState,
  decodeManifest,
  decodePage,
  describeObject,
  getObjectName,
  type ListedObject,
  type ListName,
  listNames,
  manifestKey,
  objectPrefix,
  toBackupFilterKey,
} from './manifest.ts';
import { setPurgedParts } from './purge-progress.ts';
import { readFilter } from './trace-filter.ts';
import { describeUnlistedFiles, findLogKeys } from './unlisted-files.ts';

/** The flag with which a restore can do without each list. */
const restoreFlags: Readonly<Record<ListName, string>> = { deletions: '--deletions FILE', archive: '--accept-loss' };

export class BackupReader {
  readonly store: BackupStore;
  readonly location: string;
  state: BackupState;
  catalog = new FileCatalog();
  /** Null if there is no manifest. */
  revision: unknown = null;
  /** Whether the loaded manifest has format 1. */
  isLegacy = false;
  /** Damage to the manifest's pages and to the lists that a reader has worked around. */
  readonly problems = new Set<string>();
  /** Spares later runs of this process the download of an unchanged list. */
  readonly #listCache = new Map<ListName, { readonly key: string; readonly bytes: Uint8Array }>();
  readonly #onWarning: (message: string) => void;

  /** `onWarning` is called when an optional list is skipped because it is damaged. */
  constructor(store: BackupStore, onWarning: (message: string) => void = () => undefined) {
    this.store = store;
    this.#onWarning = onWarning;
    this.location = store.location;
    this.state = createBackupState(store.layout);
  }

  /** Reads the current manifest. A directory is searched for newer files, unless it still has `cleanGeneration`. */
  async load(cleanGeneration: number | null = null): Promise<void> {
    const stored = await this.store.readManifest();
    [this.revision, this.isLegacy] = [stored?.revision ?? null, false];
    this.problems.clear();
    if (stored === null) [this.state, this.catalog] = [createBackupState('directory'), new FileCatalog()];
    else this.#decodeManifest(stored.bytes);
    if (this.state.layout === 'directory' && this.state.generation !== cleanGeneration) await this.#addUnlistedFiles();
    // Every reader of a backup of 1.0.0 must derive the same ID.
    const place = `${this.store.layout === 'directory' ? hostname() : ''} ${this.location}`;
    if (stored === null || this.isLegacy) this.state = { ...this.state, id: computeHash('sha256', place).slice(0, 16) };
    if (stored !== null) return;
    if (this.catalog.range === null) this.state = createBackupState(this.store.layout);
    else await this.#addUnlistedLists();
  }

  #decodeManifest(bytes: Uint8Array): void {
    const location = `${this.location}/${manifestKey}`;
    try {
      const legacy = decodeLegacyManifest(bytes, location);
      if (legacy !== null) {
        [this.state, this.catalog, this.isLegacy] = [legacy.state, legacy.catalog, true];
        return;
      }
      const manifest = decodeManifest(bytes, location);
      const { pages: _pages, openPage: _openPage, ...state } = manifest;
      [this.state, this.catalog] = [state, FileCatalog.fromManifest(manifest)];
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      throw new BackupError(`${error.message}; see "Recover a lost manifest" in backup.md`, { cause: error });
    }
  }

  async #addUnlistedFiles(): Promise<void> {
    const { end, gaps, obsolete } = this.state;
    const isNew = ({ first }: BackupFileRange): boolean => first > (end?.index ?? 0);
    // An operator may have recovered a lost file.
    const isInGap = ({ first, last }: BackupFileRange): boolean =>
      gaps.some((gap) => gap.first <= first && last <= gap.last);
    const keys = await findLogKeys(this.store.listKeys(''), (range) => isNew(range) || isInGap(range), 0);
    const unlisted = await describeUnlistedFiles(
      this.store,
      keys.filter((key) => !obsolete.includes(key)),
    );
    for (const file of unlisted.filter(isInGap)) await this.fillGap(file);
    const files = unlisted.filter(isNew);
    for (const file of files) this.catalog.append(file);
    const lastFile = files.at(-1);
    if (lastFile !== undefined)
      this.state = { ...this.state, end: { index: lastFile.last, hash: lastFile.hash }, clusterId: null };
  }

  /** Lists a file that lies within a gap, and has yet to be purged. */
  async fillGap(file: CatalogFile): Promise<void> {
    const page = this.catalog.findPage(file.first);
    this.catalog.setFiles(
      page,
      [...(await this.readPage(page)), file].toSorted((a, b) => a.first - b.first),
    );
    const gaps = this.state.gaps.flatMap((gap) =>
      gap.last < file.first || gap.first > file.last
        ? gap
        : [
            { ...gap, last: file.first - 1 },
            { ...gap, first: file.last + 1, startMs: file.endTimeMs },
          ].filter(({ first, last }) => first <= last),
    );
    this.state = { ...this.state, gaps, purged: setPurgedParts(this.state.purged, file, 0) };
  }

  /** Without a manifest, the list of deletions records whether the files have been purged. */
  async #addUnlistedLists(): Promise<void> {
    for (const name of listNames) {
      const bytes = await this.#readIfPresent(name);
      if (bytes !== null) this.state = { ...this.state, [name]: describeObject(name, bytes) };
    }
    const list = await this.readDeletions().catch(() => null);
    if (list?.isClean !== true) return;
    const parts = list.parts.length;
    this.state = { ...this.state, completedParts: parts, purged: [{ through: this.state.end?.index ?? 0, parts }] };
  }

  /** A page that is missing or corrupt is rebuilt from the names of its files. */
  async readPage(page: Page): Promise<readonly CatalogFile[]> {
    if (page.getFiles !== null || page.object === null) return page.getFiles?.() ?? [];
    try {
      return decodePage(await buffer(this.stream(page.object)), page.object.key).map(toCatalogFile);
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      this.problems.add(`${error.message}; the names of the log files were used instead`);
      const keys = this.state.layout === 'bucket' ? this.store.listKeys(objectPrefix, true) : this.store.listKeys('');
      const files = await describeUnlistedFiles(
        this.store,
        await findLogKeys(keys, ({ first, last }) => first >= page.first && last <= page.last, this.state.generation),
      );
      this.catalog.setFiles(page, files);
      return files;
    }
  }

  /** Returns all log files in log order. They can have gaps. */
  async listFiles(): Promise<BackupFile[]> {
    const filesByPage: BackupFile[][] = [];
    await forEachConcurrently(this.catalog.pages.entries(), async ([index, page]) => {
      filesByPage[index] = (await this.readPage(page)).map((file) => this.openFile(file));
    });
    return filesByPage.flat();
  }

  openFile(file: CatalogFile): BackupFile {
    const { first, last, hash, name, bytes, endTimeMs, hasTrim, hasFilter, markers } = file;
    return {
      first,
      last,
      hash,
      name,
      bytes,
      endTimeMs,
      hasTrim,
      read: () => this.stream(file),
      readFingerprints: hasFilter ? () => this.#readFingerprints(file) : undefined,
      markers: markers && {
        through: markers.through,
        read: async () => decodeMarkerSnapshot(await buffer(this.stream(markers)), markers.key),
      },
    };
  }

  async #readFingerprints(file: CatalogFile): Promise<Iterable<Fingerprint>> {
    const filter = await this.#readIfPresent(toBackupFilterKey(file.key));
    if (filter !== null) return readFilter(filter, file.key);
    const replacement = await this.#findReplacement(file);
    if (replacement === null) throw new CorruptionError(`the filter of ${file.key}`, 'it is missing');
    return this.#readFingerprints({ ...file, ...replacement });
  }

  /**
   * Returns null if nothing was deleted. Throws BackupError if the list is damaged, unless it `isOptional`: the result
   * is then null too.
   */
  readDeletions(isOptional = false): Promise<(DeletionList & { readonly isClean: boolean }) | null> {
    return this.#readList('deletions', isOptional, (bytes, location) => {
      const list = decodeDeletions(bytes, location);
      return { ...list, atMs: Math.max(list.atMs, this.state.deletionsAtMs) };
    });
  }

  /** Like `readDeletions`. Returns no entries if the cluster has no archive. */
  async readJournal(isOptional = false): Promise<readonly Entry[]> {
    return (await this.#readList('archive', isOptional, decodeJournal)) ?? [];
  }

  /** Whether the list in the store is the one that the manifest names. */
  async isListCurrent(name: ListName): Promise<boolean> {
    const bytes = await this.#readList(name, true, (content) => content);
    return bytes !== null && describeObject(name, bytes).sha256 === this.state[name]?.sha256;
  }

  forgetCachedLists(): void {
    this.#listCache.clear();
  }

  async #readList<List>(
    name: ListName,
    isOptional: boolean,
    decode: (bytes: Uint8Array, location: string) => List,
  ): Promise<List | null> {
    const [object, cached] = [this.state[name], this.#listCache.get(name)];
    try {
      let bytes: Uint8Array | null = null;
      // A directory replaces its lists before its manifest.
      if (this.state.layout === 'directory') bytes = await this.#readIfPresent(name);
      else if (object !== null) {
        bytes = cached?.key === object.key ? cached.bytes : await buffer(this.stream(object));
        this.#listCache.set(name, { key: object.key, bytes });
      }
      if (bytes === null && object !== null)
        throw new CorruptionError(`${this.location}/${name}`, 'the file is missing');
      return bytes && decode(bytes, `${this.location}/${name}`);
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      if (!isOptional)
        throw new BackupError(
          `${error.message}; run or restart \`quorate backup\` to recreate it (if the cluster is gone, restore with ${restoreFlags[name]})`,
          { cause: error },
        );
      if (!this.problems.has(error.message)) this.#onWarning(`${error.message}; continuing without it`);
      this.problems.add(error.message);
      return null;
    }
  }

  #readIfPresent(key: string): Promise<Uint8Array | null> {
    return buffer(this.store.read(key)).catch((error: unknown) => {
      if (error instanceof MissingObjectError) return null;
      throw error;
    });
  }

  /** Throws `CorruptionError`, or `BackupChangedError` if a run has removed the object. */
  async *stream(object: ListedObject): AsyncGenerator<Uint8Array, void, undefined> {
    const { key, bytes, sha256 } = object;
    // A directory rewrites a log file in place, before its manifest.
    const digest = sha256 === '' || !key.includes('/') ? null : createHash('sha256');
    let hasStarted = false;
    try {
      for await (const chunk of this.store.read(key, bytes)) {
        digest?.update(chunk);
        hasStarted = true;
        yield chunk;
      }
    } catch (error) {
      if (!(error instanceof MissingObjectError)) throw error;
      const replacement = await this.#findReplacement(object);
      if (replacement === null) throw new CorruptionError(key, 'the file is missing');
      if (hasStarted) throw new BackupChangedError(getObjectName(key));
      yield* this.stream(replacement);
      return;
    }
    if (digest !== null && digest.digest('hex') !== sha256)
      throw new CorruptionError(key, 'its hash differs from the manifest');
  }

  /**
   * Looks up a missing object in the current manifest. Returns null if that still lists it, or the log file that a purge
   * has replaced it with. Throws `BackupChangedError` otherwise.
   */
  async #findReplacement({ key }: ListedObject): Promise<ListedObject | null> {
    const current = new BackupReader(this.store);
    await current.load(this.state.generation);
    const name = getObjectName(key);
    const isDirectoryWithoutManifest = current.revision === null;
    if (current.state.generation === this.state.generation && !isDirectoryWithoutManifest) return null;
    const objects = [
      current.state.deletions,
      current.state.archive,
      ...current.catalog.pages.map(({ object }) => object),
    ];
    if (objects.some((object) => object?.key === key)) return null;
    // The names of log files and markers start with the first entry of the file.
    const first = Number.parseInt(name, 10);
    const page = current.catalog.pages.find((candidate) => candidate.first <= first && first <= candidate.last);
    const file = page && (await current.readPage(page)).find((candidate) => candidate.first === first);
    if (file?.key === key || file?.markers?.key === key) return null;
    if (file?.name === name) return file;
    throw new BackupChangedError(name);
  }
}
