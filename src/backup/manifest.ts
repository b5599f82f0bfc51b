/**
 * The manifest of a backup, its pages, and the keys of the objects that they list (rules BK1 and BK2 in
 * docs/protocol.md). The manifest lists the newest log files itself, and older ones in immutable pages, so that a run
 * reads and writes about the same amount however old the backup is.
 *
 * In a bucket, a key has the form `files/PAGE/RANDOM.GENERATION.NAME`, and is never reused. Format 1 omitted `PAGE/`.
 * In a directory, the log files and the two lists have plain names, and all other objects are in `metadata/`.
 */
import { hash, randomBytes } from 'node:crypto';
import { decodeJsonRecord, encodeJsonRecord, validateFields } from '../store/record.ts';
import {
  boolean,
  list,
  logIndex,
  nullable,
  oneOf,
  optional,
  type Read,
  shape,
  storedEntryRef,
  string,
  wholeNumber,
} from '../store/shape.ts';
import { UnsupportedFormatError } from '../store/storage-errors.ts';

export const manifestKey = 'quorate-backup.manifest';
export const objectPrefix = 'files/';
export const metadataPrefix = 'metadata/';
const formatVersion = 2;

const layouts = ['bucket', 'directory'] as const;
export type BackupLayout = (typeof layouts)[number];

/** `sha256` is empty if it is unknown. Every entry has its own checksum and hashes. */
const objectFields = { key: string, bytes: wholeNumber, sha256: string };
export const listedObject = shape(objectFields);

const listedFile = shape({
  ...objectFields,
  /** No entry was written later. */
  endTimeMs: wholeNumber,
  hasFilter: boolean,
  /** Absent if it is unknown. */
  hasTrim: optional(boolean),
  /** The node's expiry markers for a log that starts after entry `through`. */
  markers: optional(shape({ ...objectFields, through: wholeNumber })),
});

const pageFields = {
  id: wholeNumber,
  /** When the sizes of its files may be checked again, and how many were wrong in the last check. */
  checkDueMs: wholeNumber,
  damagedCount: wholeNumber,
};
const listedPage = shape({
  ...pageFields,
  object: listedObject,
  fileCount: wholeNumber,
  first: wholeNumber,
  last: wholeNumber,
  endTimeMs: wholeNumber,
});

const gap = shape({
  first: wholeNumber,
  last: wholeNumber,
  /** The entries were written between these times. */
  startMs: wholeNumber,
  endMs: wholeNumber,
  /** `reports`: the entries expired too, but only recorded reports of backups. */
  cause: oneOf(['expired', 'missing', 'reports']),
  foundAtMs: wholeNumber,
  /** Whether an operator has acknowledged the gap with `--accept-loss`. */
  isAccepted: boolean,
});

const stateFields = {
  layout: oneOf(layouts),
  /** Identifies the backup to the cluster. */
  id: string,
  /** Increases by one with each replacement. */
  generation: wholeNumber,
  /** The last entry that was copied, and the cluster that it came from. Null if they are unknown, or there is none. */
  end: nullable(storedEntryRef),
  clusterId: nullable(string),
  /** No entry was written before this time. Null if it is unknown. */
  startMs: nullable(wholeNumber),
  /** The start of the last run that copied all committed entries. */
  copiedAtMs: wholeNumber,
  prunedAtMs: wholeNumber,
  gaps: list(gap),
  deletions: nullable(listedObject),
  /** When the list of deletions was last compared with the cluster's. */
  deletionsAtMs: wholeNumber,
  archive: nullable(listedObject),
  /** Both lists were fetched after this entry was committed. */
  listsThrough: wholeNumber,
  /**
   * The list of deletions only grows, so the progress of a purge is a number of its parts. Each range starts after the
   * previous one. Later files have not been purged.
   */
  purged: list(shape({ through: wholeNumber, parts: wholeNumber })),
  /** The number of parts whose traces are gone from all files, and from their old versions. */
  completedParts: wholeNumber,
  /** The base of the log for the newest expiry markers. */
  markersBase: nullable(shape({ index: logIndex, timeMs: wholeNumber })),
  /** Keys that are no longer listed, but may still exist. Those in `locked` have only old versions left. */
  obsolete: list(string),
  locked: list(string),
};
const manifestReader = shape({
  ...stateFields,
  /** In log order. The newest files are in `openPage`. */
  pages: list(listedPage),
  openPage: shape({ ...pageFields, files: list(listedFile) }),
});
const pageReader = shape({ files: list(listedFile) });

export type ListedObject = Read<typeof listedObject>;
export type ListedFile = Read<typeof listedFile>;
export type ListedPage = Read<typeof listedPage>;
export type BackupGap = Read<typeof gap>;
export type Manifest = Read<typeof manifestReader>;
/** The manifest without its files. */
export type BackupState = Omit<Manifest, 'pages' | 'openPage'>;

export const createBackupState = (layout: BackupLayout): BackupState => ({
  layout,
  id: randomBytes(8).toString('hex'),
  generation: 0,
  end: null,
  clusterId: null,
  startMs: null,
  copiedAtMs: 0,
  prunedAtMs: 0,
  gaps: [],
  deletions: null,
  deletionsAtMs: 0,
  archive: null,
  listsThrough: 0,
  purged: [],
  completedParts: 0,
  markersBase: null,
  obsolete: [],
  locked: [],
});

/** The schemas drop the additional fields that files have in memory. */
export const encodeManifest = (manifest: Manifest): Uint8Array =>
  encodeJsonRecord({ format: formatVersion, ...manifestReader(manifest) });
export const encodePage = (files: readonly ListedFile[]): Uint8Array => encodeJsonRecord(pageReader({ files }));

/** Throws `CorruptionError`, or `UnsupportedFormatError` if a newer version wrote the manifest. */
export function decodeManifest(bytes: Uint8Array, location: string): Manifest {
  const fields = decodeJsonRecord(bytes, location);
  if (fields['format'] !== formatVersion)
    throw new UnsupportedFormatError(location, `format ${Number(fields['format'])}`);
  return validateFields(manifestReader, fields, location);
}

/** Throws `CorruptionError`. */
export const decodePage = (bytes: Uint8Array, location: string): readonly ListedFile[] =>
  validateFields(pageReader, decodeJsonRecord(bytes, location), location).files;

export const describeObject = (key: string, bytes: Uint8Array): ListedObject => ({
  key,
  bytes: bytes.length,
  sha256: hash('sha256', bytes),
});

export const formatPagePrefix = (pageId: number): string => `${objectPrefix}${String(pageId).padStart(6, '0')}/`;

export const listNames = ['deletions', 'archive'] as const;
export type ListName = (typeof listNames)[number];

/** `generation` is that of the first manifest that may list the object. */
export function createBackupKey(layout: BackupLayout, pageId: number, generation: number, name: string): string {
  const uniqueName = `${randomBytes(8).toString('hex')}.${generation}.${name}`;
  if (layout === 'bucket') return formatPagePrefix(pageId) + uniqueName;
  return name.endsWith('.log') || listNames.some((listName) => listName === name) ? name : metadataPrefix + uniqueName;
}

/** Returns null if the key does not belong to a backup, or is a plain name. */
export function parseBackupKey(key: string): { readonly generation: number; readonly name: string } | null {
  const [, generation, name] = /^(?:files\/(?:\d+\/)?|metadata\/)[\da-f]{16}\.(\d+)\.([^/]+)$/.exec(key) ?? [];
  return name === undefined ? null : { generation: Number(generation), name };
}

export const getObjectName = (key: string): string => parseBackupKey(key)?.name ?? key;

export const toBackupFilterKey = (logKey: string): string =>
  `${logKey.startsWith(objectPrefix) ? '' : metadataPrefix}${logKey}.filter`;

/** The inverse of `toBackupFilterKey`. Returns any other key unchanged. */
export const toOwnerKey = (key: string): string =>
  key.endsWith('.log.filter')
    ? key.slice(key.startsWith(metadataPrefix) ? metadataPrefix.length : 0, -'.filter'.length)
    : key;
