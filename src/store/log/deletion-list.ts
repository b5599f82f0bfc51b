/**
 * All deletions of a cluster outside of it, with the ids of their traces: the file `deletions` of a backup, and what `quorate deletions --export`
 * writes. So a restored cluster deletes them again, also after the `erase` entries have expired.
 *
 *   checksum u32 | length u32 of the header | header in JSON | for each part: length u32 | payload of its `erase` entry
 */
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { CorruptionError, UnsupportedFormatError } from '../damaged.ts';
import { checkedBody, checksumBytes, parseJson, readFields, toDataView, writeChecksum } from '../record.ts';
import { list, logIndex, type ReadersOf, shape, text, wholeNumber, yesOrNo } from '../shape.ts';
import { hashPayload } from './entry.ts';
import { decodeErase, encodeErase, type EraseRecord, finishedDeletions } from './erase-record.ts';

export interface DeletionList {
  readonly clusterId: string;
  /** When a node made the list. */
  readonly atMs: number;
  /** The oldest first. */
  readonly parts: readonly ListedPart[];
}

/** The entry `index` of the cluster that made the list. */
type ListedPart = EraseRecord & { readonly index: LogIndex };

interface Header extends Omit<DeletionList, 'parts'> {
  readonly format: number;
  /** Those of the `erase` entries. */
  readonly indexes: readonly LogIndex[];
  /** In a backup: its files have none of these traces any more. */
  readonly isClean: boolean;
}

const formatVersion = 1;
const header = shape({
  format: wholeNumber,
  clusterId: text,
  atMs: wholeNumber,
  indexes: list(logIndex),
  isClean: yesOrNo,
} satisfies ReadersOf<Header>);
const lengthBytes = 4;

export function encodeDeletions({ parts, ...others }: DeletionList, isClean = false): Uint8Array {
  const head = { ...others, format: formatVersion, isClean, indexes: parts.map(({ index }) => index) };
  const pieces = [Buffer.from(JSON.stringify(head)), ...parts.map(encodeErase)].flatMap((bytes) => {
    const length = Buffer.alloc(lengthBytes);
    length.writeUInt32BE(bytes.length);
    return [length, bytes];
  });
  const record = Buffer.concat([new Uint8Array(checksumBytes), ...pieces]);
  writeChecksum(record);
  return record;
}

/** Throws `DamagedError`, or `UnsupportedFormatError` for the list of a newer version. */
export function decodeDeletions(record: Uint8Array, where: string): DeletionList & Pick<Header, 'isClean'> {
  const pieces: Uint8Array[] = [];
  const body = checkedBody(record, where);
  for (let at = 0; at < body.length;) {
    const end = at + lengthBytes > body.length ? Infinity : at + lengthBytes + toDataView(body).getUint32(at);
    if (end > body.length) throw new CorruptionError(where, 'it is cut');
    pieces.push(body.subarray(at + lengthBytes, end));
    at = end;
  }
  const [first = new Uint8Array(0), ...payloads] = pieces;
  const fields = parseJson(first, where) as { readonly format?: unknown };
  if (typeof fields.format === 'number' && fields.format > formatVersion)
    throw new UnsupportedFormatError(where, `format ${fields.format}`);
  const { indexes, clusterId, atMs, isClean } = readFields(header, fields, where);
  const parts = payloads.map((payload, at) => ({ ...decodeErase(payload), index: indexes[at] ?? asIndex(0) }));
  return { clusterId, atMs, isClean, parts };
}

const nameOf = ({ atMs, traceIds }: EraseRecord): string => `${atMs} ${hashPayload(traceIds)}`;

/** All deletions of these lists, each once: a backup may know later ones than a file, and the other way round. */
export function joinDeletions(lists: readonly DeletionList[]): DeletionList | null {
  const seen = new Set<string>();
  const parts: ListedPart[] = [];
  for (const deletion of lists.flatMap((one) => finishedDeletions(one.parts))) {
    const name = deletion.map(nameOf).join(' ');
    if (seen.has(name)) continue;
    seen.add(name);
    const number = Math.max((parts.at(-1)?.deletion ?? 0) + 1, deletion[0]?.deletion ?? 0);
    parts.push(...deletion.map((part) => ({ ...part, deletion: number })));
  }
  const [newest] = lists.toSorted((a, b) => b.atMs - a.atMs);
  return newest === undefined ? null : { ...newest, parts };
}

/** The list, and the deletions among these `erase` entries that it lacks: a backup adds its files first, and may have been interrupted. */
export function withLaterDeletions(known: DeletionList, entries: readonly ListedPart[]): DeletionList {
  const names = new Set(known.parts.map(nameOf));
  // By their parts: the first ones of a deletion may have expired.
  const later = finishedDeletions(entries).filter((deletion) => !deletion.every((part) => names.has(nameOf(part))));
  return joinDeletions([known, { ...known, parts: later.flat() }]) ?? known;
}
