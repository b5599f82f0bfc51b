/**
 * The manifest of a backup in a bucket, and the keys of the objects that it lists (rules BK1 and BK2 in
 * docs/protocol.md). A key has the form `files/RANDOM.GENERATION.NAME`, where NAME is the name of the same file in a
 * backup directory. Keys are never reused.
 */
import { randomBytes } from 'node:crypto';
import { decodeJsonRecord, encodeJsonRecord, validateFields } from '../../store/record.ts';
import { list, nullable, type Read, shape, string, wholeNumber } from '../../store/shape.ts';
import { UnsupportedFormatError } from '../../store/storage-errors.ts';

export const manifestKey = 'quorate-backup.manifest';
export const objectPrefix = 'files/';
const formatVersion = 1;

const objectFields = { key: string, bytes: wholeNumber, sha256: string };
const listedObject = shape(objectFields);
const listedLog = shape({ ...objectFields, endTimeMs: wholeNumber, purgedParts: wholeNumber });
const manifestReader = shape({
  /** Increases by one with each replacement. */
  generation: wholeNumber,
  /** In log order. */
  logs: list(listedLog),
  deletions: nullable(listedObject),
  /** When the list of deletions was last compared with the cluster's. */
  deletionsAtMs: wholeNumber,
  completedParts: wholeNumber,
  archive: nullable(listedObject),
});

export type ListedObject = Read<typeof listedObject>;
export type ListedLog = Read<typeof listedLog>;
export type Manifest = Read<typeof manifestReader>;

export const emptyManifest: Manifest = {
  generation: 0,
  logs: [],
  deletions: null,
  deletionsAtMs: 0,
  completedParts: 0,
  archive: null,
};

export const encodeManifest = (manifest: Manifest): Uint8Array =>
  encodeJsonRecord({ format: formatVersion, ...manifest });

/** Throws `CorruptionError`, or `UnsupportedFormatError` if a newer version wrote the manifest. */
export function decodeManifest(bytes: Uint8Array, location: string): Manifest {
  const fields = decodeJsonRecord(bytes, location);
  if (fields['format'] !== formatVersion)
    throw new UnsupportedFormatError(location, `format ${Number(fields['format'])}`);
  return validateFields(manifestReader, fields, location);
}

/** `generation` is that of the first manifest that may list the object. */
export const createBackupKey = (generation: number, name: string): string =>
  `${objectPrefix}${randomBytes(8).toString('hex')}.${generation}.${name}`;

/** Returns null if the key does not belong to a backup. */
export function parseBackupKey(key: string): { readonly generation: number; readonly name: string } | null {
  const [, generation, name] = /^files\/[\da-f]{16}\.(\d+)\.([^/]+)$/.exec(key) ?? [];
  return name === undefined ? null : { generation: Number(generation), name };
}

export const toBackupFilterKey = (logKey: string): string => `${logKey}.filter`;

/** Returns the keys of all objects that a restore may need, which excludes the filters. */
export const listRequiredKeys = ({ logs, deletions, archive }: Manifest): string[] =>
  [...logs, deletions, archive].flatMap((object) => object?.key ?? []);
