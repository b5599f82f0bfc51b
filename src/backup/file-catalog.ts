/** The log files of a backup, in log order. Only the open page and the changed pages are in memory. */
import { limits } from '../common/limits.ts';
import { type BackupFileRange, parseBackupFileName } from '../recovery/backup-file.ts';
import { CorruptionError } from '../store/storage-errors.ts';
import { getObjectName, type ListedFile, type ListedObject, type Manifest, manifestKey } from './manifest.ts';

export interface CatalogFile extends ListedFile, BackupFileRange {
  readonly name: string;
}

export interface Page {
  readonly id: number;
  checkDueMs: number;
  damagedCount: number;
  fileCount: number;
  first: number;
  last: number;
  endTimeMs: number;
  /** The stored page, which is outdated unless `getFiles` is null. */
  object: ListedObject | null;
  getFiles: (() => readonly CatalogFile[]) | null;
}

export interface DamagedFile {
  readonly page: Page;
  readonly file: CatalogFile;
  /** A clause, such as "it is missing". */
  readonly problem: string;
}

/** Throws `CorruptionError`. */
export function toCatalogFile(file: ListedFile): CatalogFile {
  const name = getObjectName(file.key);
  const range = parseBackupFileName(name);
  if (range === null) throw new CorruptionError(manifestKey, `${name} is not the name of a log file`);
  return { ...file, ...range, name };
}

const summarize = (files: readonly CatalogFile[]): Pick<Page, 'fileCount' | 'first' | 'last' | 'endTimeMs'> => ({
  fileCount: files.length,
  first: files[0]?.first ?? 0,
  last: files.at(-1)?.last ?? 0,
  endTimeMs: files.at(-1)?.endTimeMs ?? 0,
});

/** `getFiles` may parse the files again for each call, so that they need not stay in memory. */
export const createPage = (id: number, getFiles: () => readonly CatalogFile[] = () => []): Page => ({
  id,
  checkDueMs: 0,
  damagedCount: 0,
  object: null,
  getFiles,
  ...summarize(getFiles()),
});

export class FileCatalog {
  #closedPages: Page[];
  #openPage: Page;

  constructor(closedPages: Page[] = [], openPage = createPage((closedPages.at(-1)?.id ?? 0) + 1)) {
    this.#closedPages = closedPages;
    this.#openPage = openPage;
  }

  static fromManifest({ pages, openPage: { files, ...fields } }: Manifest): FileCatalog {
    const openFiles = files.map(toCatalogFile);
    return new FileCatalog(
      pages.map((page) => ({ ...page, getFiles: null })),
      { ...createPage(fields.id, () => openFiles), ...fields },
    );
  }

  /** All closed pages must have been stored. */
  toManifest(): Pick<Manifest, 'pages' | 'openPage'> {
    return {
      pages: this.#closedPages.map((page) => ({ ...page, object: page.object as ListedObject })),
      openPage: { ...this.#openPage, files: this.#openPage.getFiles?.() ?? [] },
    };
  }

  get closedPages(): readonly Page[] {
    return this.#closedPages;
  }

  get openPage(): Page {
    return this.#openPage;
  }

  /** The pages that have files. */
  get pages(): readonly Page[] {
    return this.#openPage.fileCount === 0 ? this.#closedPages : [...this.#closedPages, this.#openPage];
  }

  /** Null if there are no files. */
  get range(): Pick<Page, 'first' | 'last' | 'endTimeMs'> | null {
    const { pages } = this;
    const [firstPage, lastPage] = [pages[0], pages.at(-1)];
    if (firstPage === undefined || lastPage === undefined) return null;
    return { first: firstPage.first, last: lastPage.last, endTimeMs: lastPage.endTimeMs };
  }

  /** Returns the page for a file that starts at `first`. */
  findPage(first: number): Page {
    return this.#closedPages.find(({ last }) => last >= first) ?? this.#openPage;
  }

  /** Returns the page that gets the next file. */
  prepareAppend(): Page {
    if (this.#openPage.fileCount >= limits.backupFilesPerPage) {
      this.#closedPages = [...this.#closedPages, this.#openPage];
      this.#openPage = createPage(this.#openPage.id + 1);
    }
    return this.#openPage;
  }

  append(file: CatalogFile): void {
    const page = this.prepareAppend();
    this.setFiles(page, [...(page.getFiles?.() ?? []), file]);
  }

  /** Drops a closed page if `files` is empty. */
  setFiles(page: Page, files: readonly CatalogFile[]): void {
    Object.assign(page, summarize(files), { getFiles: () => files });
    if (files.length === 0) this.#closedPages = this.#closedPages.filter((other) => other !== page);
  }
}
