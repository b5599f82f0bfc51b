/**
 * An export of all of a cluster's deletions with their trace IDs: the `deletions` file of a backup, and the output of
 * `quorate deletions --export`. It lets a restored cluster reapply the deletions even after their `erase` entries have
 * expired.
 *
 *   checksum u32 | header length u32 | header as JSON | for each part: length u32 | payload of its `erase` entry
 */
import { defaultTenant } from '../../common/tenants.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { CorruptionError, UnsupportedFormatError } from '../storage-errors.ts';
import { verifyChecksum, checksumBytes, parseJson, validateFields, toDataView, writeChecksum } from '../record.ts';
import { list, logIndex, optional, type ReadersOf, shape, string, wholeNumber, boolean } from '../shape.ts';
import { hashPayload } from './entry.ts';
import {
  decodeTombstoneRecord,
  encodeTombstoneRecord,
  getDeletionTenant,
  type TombstoneRecord,
  groupCompleteDeletions,
} from './tombstone-record.ts';

export interface DeletionList {
  readonly clusterId: string;
  /** When the list was created. */
  readonly atMs: number;
  /** Set if the list covers only this tenant. Such a list is for gateways, and is not sufficient for a restore. */
  readonly tenant?: string | undefined;
  /** Set if the list omits the parts up to a cursor. Such a list is not sufficient for a restore either. */
  readonly isIncrement?: boolean | undefined;
  /** Oldest first. */
  readonly parts: readonly ListedPart[];
}

/** One part (`erase` entry) of a deletion, with its log index in the cluster that created the list. */
type ListedPart = TombstoneRecord & { readonly index: LogIndex };

interface Header extends Omit<DeletionList, 'parts'> {
  readonly format: number;
  /** The log indexes of the parts. */
  readonly indexes: readonly LogIndex[];
  /** Set only in a backup: true if the listed traces have been purged from the backup's files. */
  readonly isClean: boolean;
}

/**
 * Version 2 has tenants, and version 1 has only the default tenant. Version 3 is an increment, which is sent only to a
 * client that requests one, and is never stored.
 */
const formatVersions = { withoutTenants: 1, withTenants: 2, increment: 3 };
const headerReader = shape({
  format: wholeNumber,
  clusterId: string,
  atMs: wholeNumber,
  tenant: optional(string),
  isIncrement: optional(boolean),
  indexes: list(logIndex),
  isClean: boolean,
} satisfies ReadersOf<Header>);
const lengthBytes = 4;

export function encodeDeletions({ parts, ...fields }: DeletionList, isClean = false): Uint8Array {
  const hasTenants = fields.tenant !== undefined || parts.some((part) => getDeletionTenant(part) !== defaultTenant);
  const listFormat = hasTenants ? formatVersions.withTenants : formatVersions.withoutTenants;
  const format = fields.isIncrement === true ? formatVersions.increment : listFormat;
  const headerFields = { ...fields, format, isClean, indexes: parts.map(({ index }) => index) };
  const chunks = [Buffer.from(JSON.stringify(headerFields)), ...parts.map(encodeTombstoneRecord)].flatMap((bytes) => {
    const length = Buffer.alloc(lengthBytes);
    length.writeUInt32BE(bytes.length);
    return [length, bytes];
  });
  const record = Buffer.concat([new Uint8Array(checksumBytes), ...chunks]);
  writeChecksum(record);
  return record;
}

/** Throws `CorruptionError`, or `UnsupportedFormatError` if a newer version wrote the list. */
export function decodeDeletions(record: Uint8Array, location: string): DeletionList & Pick<Header, 'isClean'> {
  const deletions = decodeDeletionUpdate(record, location);
  if (deletions.isIncrement === true) throw new CorruptionError(location, 'it lists only the deletions after a cursor');
  return deletions;
}

/** Like `decodeDeletions`, but also accepts an increment. */
export function decodeDeletionUpdate(record: Uint8Array, location: string): DeletionList & Pick<Header, 'isClean'> {
  const chunks: Uint8Array[] = [];
  const body = verifyChecksum(record, location);
  for (let offset = 0; offset < body.length;) {
    const end =
      offset + lengthBytes > body.length ? Infinity : offset + lengthBytes + toDataView(body).getUint32(offset);
    if (end > body.length) throw new CorruptionError(location, 'data is truncated');
    chunks.push(body.subarray(offset + lengthBytes, end));
    offset = end;
  }
  const [headerChunk = new Uint8Array(0), ...payloads] = chunks;
  const fields = parseJson(headerChunk, location) as { readonly format?: unknown };
  if (typeof fields.format === 'number' && fields.format > formatVersions.increment)
    throw new UnsupportedFormatError(location, `format ${fields.format}`);
  const { indexes, format: _format, ...header } = validateFields(headerReader, fields, location);
  const parts = payloads.map((payload, i) => ({ ...decodeTombstoneRecord(payload), index: indexes[i] ?? asIndex(0) }));
  return { ...header, parts };
}

/** A part includes the hash of its predecessor, so the cursor also identifies all earlier parts. */
export const formatDeletionCursor = (part: ListedPart): string =>
  `${part.index}-${hashPayload(encodeTombstoneRecord(part))}`;

/**
 * Returns the increment after a cursor, which is empty for `latest`. Returns the whole list if the cursor is not in it,
 * for example after a restore.
 */
export function selectDeletionsAfter(deletions: DeletionList, cursor: string | null): DeletionList {
  if (cursor === 'latest') return { ...deletions, isIncrement: true, parts: [] };
  const [{ parts }, index] = [deletions, Number.parseInt(cursor ?? '', 10)];
  const position = parts.findLastIndex((part) => part.index === index && formatDeletionCursor(part) === cursor);
  return position < 0 ? deletions : { ...deletions, isIncrement: true, parts: parts.slice(position + 1) };
}

const getPartKey = (part: TombstoneRecord): string =>
  `${getDeletionTenant(part)} ${part.atMs} ${hashPayload(part.traceIds)}`;

/**
 * Returns the union of the lists, without duplicates. A backup can contain deletions that an exported file lacks, and
 * vice versa.
 */
export function mergeDeletionLists(lists: readonly DeletionList[]): DeletionList | null {
  const seenKeys = new Set<string>();
  const parts: ListedPart[] = [];
  for (const deletion of lists.flatMap((deletionList) => groupCompleteDeletions(deletionList.parts))) {
    const key = deletion.map(getPartKey).join(' ');
    if (seenKeys.has(key)) continue;
    seenKeys.add(key);
    const deletionNumber = Math.max((parts.at(-1)?.deletion ?? 0) + 1, deletion[0]?.deletion ?? 0);
    parts.push(...deletion.map((part) => ({ ...part, deletion: deletionNumber })));
  }
  const [newestList] = lists.toSorted((a, b) => b.atMs - a.atMs);
  return newestList === undefined ? null : { ...newestList, parts };
}

/**
 * Adds the deletions in `parts` that the list lacks. A backup writes its log files before the list, so the list is
 * stale after an interruption.
 */
export function addMissingDeletions(existingList: DeletionList, parts: readonly ListedPart[]): DeletionList {
  const existingKeys = new Set(existingList.parts.map(getPartKey));
  // Compare individual parts, because the first parts of a deletion may have expired.
  const missingDeletions = groupCompleteDeletions(parts).filter(
    (deletion) => !deletion.every((part) => existingKeys.has(getPartKey(part))),
  );
  return mergeDeletionLists([existingList, { ...existingList, parts: missingDeletions.flat() }]) ?? existingList;
}

/** Returns the number up to which all deletions in `parts` are among `includedParts`, which may be numbered differently. */
export function findLastIncludedDeletion(parts: readonly ListedPart[], includedParts: readonly ListedPart[]): number {
  const includedKeys = new Set(includedParts.map(getPartKey));
  const firstMissing = parts.find((part) => !includedKeys.has(getPartKey(part)));
  return firstMissing === undefined ? (parts.at(-1)?.deletion ?? 0) : firstMissing.deletion - 1;
}
