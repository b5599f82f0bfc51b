/**
 * Changes a backup (rules BK1 to BK3 in docs/protocol.md). Changes take effect when `commit` replaces the manifest, and
 * an object is removed only after a manifest without it has been committed.
 */
import { StoreUnreachableError } from '../object-store/object-store.ts';
import type { Entry } from '../raft/types.ts';
import { type BackupFile, type BackupFileRange, formatBackupFileName } from '../recovery/backup-file.ts';
import { type DeletionList, encodeDeletions } from '../store/log/deletion-list.ts';
import { BackupError } from './backup-error.ts';
import { BackupReader } from './backup-reader.ts';
import { formatNewBackupHint } from './backup-store.ts';
import { removeObject, selectUnlistedKeys } from './backup-sweeper.ts';
import { type CatalogFile, type Page, toCatalogFile } from './file-catalog.ts';
import {
  type BackupState,
  createBackupKey,
  describeObject,
  encodeManifest,
  encodePage,
  type ListedObject,
  type ListName,
  toBackupFilterKey,
} from './manifest.ts';
import { TraceFilterBuilder } from './trace-filter.ts';

export interface NewBackupFile {
  readonly chunks: AsyncIterable<Uint8Array>;
  /** Reads the written file back, and passes each entry to `visit`. Returns null to discard the file. */
  readonly check: (read: BackupFile['read'], visit: (entry: Entry) => void) => Promise<BackupFileRange | null>;
}

export class BackupWriter extends BackupReader {
  #uncommittedKeys: string[] = [];
  #isCommitInDoubt = false;
  /** The generation that this process last committed, unless an update has failed since. */
  #cleanGeneration: number | null = null;

  /** Loads or creates the backup, and runs `body`, which may call the other methods. */
  update<Result>(body: () => Promise<Result>): Promise<Result> {
    return this.store.withWriteAccess(async () => {
      const cleanGeneration = this.#cleanGeneration;
      [this.#cleanGeneration, this.#uncommittedKeys, this.#isCommitInDoubt] = [null, [], false];
      await this.load(cleanGeneration);
      if (this.state.layout !== this.store.layout)
        throw new BackupError(
          `${this.location} is a copy of a backup in a ${this.state.layout}, which can be restored and verified here, but not continued: copy it to a ${this.state.layout}, or ${formatNewBackupHint(this.location)}`,
        );
      await this.store.checkWritable(this.revision !== null);
      // The manifest comes first, so that files without a manifest mean that it was lost.
      if (this.revision === null && this.catalog.range === null) await this.commit();
      try {
        const result = await body();
        // A lost file may come back at any time.
        const awaitsFile = this.state.gaps.some(({ cause, isAccepted }) => cause === 'missing' && !isAccepted);
        this.#cleanGeneration = awaitsFile ? null : this.state.generation;
        return result;
      } catch (error) {
        // If this fails too, a later sweep removes the objects.
        if (!(error instanceof StoreUnreachableError)) await this.#removeUncommitted().catch(() => undefined);
        throw error;
      }
    });
  }

  change(fields: Partial<BackupState>): void {
    this.state = { ...this.state, ...fields };
  }

  /** Returns null if `check` has discarded the file. */
  async appendFile(newFile: NewBackupFile): Promise<CatalogFile | null> {
    const file = await this.#writeFile(this.catalog.prepareAppend(), newFile);
    if (file === null) return null;
    this.catalog.append(file);
    this.change({ end: { index: file.last, hash: file.hash } });
    return file;
  }

  /** Replaces a file with one of the same range. Returns false if `check` has discarded it. */
  async replaceFile(page: Page, oldFile: CatalogFile, newFile: NewBackupFile): Promise<boolean> {
    const file = await this.#writeFile(page, newFile);
    if (file === null) return false;
    await this.editFile(page, { ...oldFile, ...file });
    if (file.key !== oldFile.key) this.#discard(oldFile);
    return true;
  }

  /** Returns false if `check` has discarded the file. */
  async addFileInGap(range: BackupFileRange, newFile: NewBackupFile): Promise<boolean> {
    const file = await this.#writeFile(this.catalog.findPage(range.first), newFile);
    if (file !== null) await this.fillGap(file);
    return file !== null;
  }

  /** Lists `file` in place of the one with the same name. */
  async editFile(page: Page, file: CatalogFile): Promise<void> {
    this.catalog.setFiles(
      page,
      (await this.readPage(page)).map((other) => (other.name === file.name ? file : other)),
    );
  }

  async removeFiles(page: Page, files: readonly CatalogFile[]): Promise<void> {
    const names = new Set(files.map(({ name }) => name));
    this.catalog.setFiles(
      page,
      (await this.readPage(page)).filter(({ name }) => !names.has(name)),
    );
    this.#discard(...files.flatMap((file) => [file, file.markers]), page.fileCount === 0 ? page.object : null);
  }

  /** Attaches a snapshot of a node's expiry markers to the newest file. */
  async writeMarkers(through: number, bytes: Uint8Array): Promise<void> {
    const page = this.catalog.pages.at(-1);
    const file = page && (await this.readPage(page)).at(-1);
    if (page === undefined || file === undefined) return;
    const object = await this.#writeObject(page, `${file.first}.markers`, bytes);
    await this.editFile(page, { ...file, markers: { ...object, through } });
    this.#discard(file.markers);
  }

  async writeDeletions(list: DeletionList): Promise<void> {
    const existingList = await this.readDeletions(true);
    // A list that the manifest does not know may number its parts differently.
    const isKnown = existingList !== null && (await this.isListCurrent('deletions'));
    if (!isKnown) this.change({ purged: [], completedParts: 0 });
    // A list that 1.0.0 marked as clean does not cover the new files, but a reader without the manifest would trust it.
    if (!isKnown || existingList.isClean || existingList.parts.length !== list.parts.length)
      await this.#writeList('deletions', encodeDeletions(list));
    this.change({ deletionsAtMs: Math.floor(list.atMs) });
  }

  async writeJournal(bytes: Uint8Array): Promise<void> {
    const isUnchanged = this.state.archive?.sha256 === describeObject('archive', bytes).sha256;
    if (!isUnchanged || !(await this.isListCurrent('archive'))) await this.#writeList('archive', bytes);
  }

  async commit(): Promise<void> {
    for (const page of this.catalog.closedPages) {
      if (page.getFiles === null) continue;
      this.#discard(page.object);
      page.object = await this.#writeObject(page, 'page', encodePage(page.getFiles()));
      page.getFiles = null;
    }
    const state = { ...this.state, generation: this.state.generation + 1 };
    const bytes = encodeManifest({ ...state, ...this.catalog.toManifest() });
    this.#isCommitInDoubt = true;
    this.revision = await this.store.replaceManifest(bytes, this.revision);
    [this.state, this.#uncommittedKeys, this.#isCommitInDoubt] = [state, [], false];
  }

  async #writeFile(page: Page, { chunks, check }: NewBackupFile): Promise<CatalogFile | null> {
    const filter = new TraceFilterBuilder();
    let [endTimeMs, hasTrim] = [0, false];
    const object = await this.store.writeFile(chunks, async (read) => {
      const range = await check(read, (entry) => {
        filter.add(entry);
        endTimeMs = Math.ceil(entry.timeMs);
        hasTrim ||= entry.kind === 'trim';
      });
      return range && this.#allocateKey(page, formatBackupFileName(range));
    });
    if (object === null) return null;
    await this.store.writeBytes(toBackupFilterKey(object.key), filter.finish(object.key));
    return toCatalogFile({ ...object, endTimeMs, hasTrim, hasFilter: true });
  }

  async #writeObject(page: Page, name: string, bytes: Uint8Array): Promise<ListedObject> {
    const key = this.#allocateKey(page, name);
    await this.store.writeBytes(key, bytes);
    return describeObject(key, bytes);
  }

  async #writeList(name: ListName, bytes: Uint8Array): Promise<void> {
    const [oldObject, object] = [this.state[name], await this.#writeObject(this.catalog.openPage, name, bytes)];
    this.change({ [name]: object });
    if (oldObject?.key !== object.key) this.#discard(oldObject);
  }

  #allocateKey({ id }: Page, name: string): string {
    const key = createBackupKey(this.state.layout, id, this.state.generation + 1, name);
    // The next run lists a plain name that it finds.
    if (key !== name) this.#uncommittedKeys.push(key);
    return key;
  }

  #discard(...objects: readonly (ListedObject | null | undefined)[]): void {
    const keys = objects.flatMap((object) => object?.key ?? []);
    if (keys.length > 0) this.change({ obsolete: [...this.state.obsolete, ...keys] });
  }

  async #removeUncommitted(): Promise<void> {
    let keys = this.#uncommittedKeys;
    // Unless a manifest that lists the objects has been sent, none ever will.
    if (keys.length > 0 && this.#isCommitInDoubt) {
      const current = new BackupReader(this.store);
      await current.load();
      keys = keys.filter(await selectUnlistedKeys(current));
    }
    for (const key of keys) await removeObject(this.store, key);
  }
}
