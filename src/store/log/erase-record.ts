/**
 * The payload of an `erase` entry: traces that nobody may see any more. Each names the one before it, so together they are a journal that
 * outlives trims (rule J6). It never holds what was searched for: a list of deleted people would be personal data.
 *
 * Length of the fields u32 | fields in JSON | trace ids, 16 bytes each.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import type { TombstoneState, Entry, LogIndex, EntryRef } from '../../raft/types.ts';
import { CorruptionError } from '../damaged.ts';
import { parseJson, readFields, toDataView } from '../record.ts';
import { logIndex, nullable, type ReadersOf, shape, storedHash, text, wholeNumber, yesOrNo } from '../shape.ts';

export interface EraseRecord {
  /** The `erase` entry before this one; index 0: there is none. */
  readonly previous: EntryRef;
  /** 1, 2, 3 ...: what `quorate deletions 17` names. A deletion of many traces has several parts with the same number. */
  readonly deletion: number;
  /** The traces of a deletion are hidden together, with its last part. Without one, the deletion was given up, and hides nothing. */
  readonly isLast: boolean;
  readonly ticket: string | null;
  readonly by: string | null;
  readonly atMs: number;
  /** The spans of all traces of the deletion, as they were counted before it. */
  readonly spans: number;
  /** 16 bytes each, ascending. */
  readonly traceIds: Uint8Array;
}

const fieldsOf = shape({
  previous: shape({ index: logIndex, hash: storedHash }),
  deletion: wholeNumber,
  isLast: yesOrNo,
  ticket: nullable(text),
  by: nullable(text),
  atMs: wholeNumber,
  spans: wholeNumber,
} satisfies ReadersOf<Omit<EraseRecord, 'traceIds'>>);

const lengthBytes = 4;

/** Throws `ShapeError` for what no node could read: such an entry would stop them all. */
export function encodeErase({ traceIds, ...fields }: EraseRecord): Uint8Array {
  const head = Buffer.from(JSON.stringify(fieldsOf(fields)), 'utf8');
  const payload = new Uint8Array(lengthBytes + head.length + traceIds.length);
  toDataView(payload).setUint32(0, head.length);
  payload.set(head, lengthBytes);
  payload.set(traceIds, lengthBytes + head.length);
  return payload;
}

/** The ids are a view of the payload. Throws `DamagedError` for a payload that no version writes. */
export function decodeErase(payload: Uint8Array): EraseRecord {
  const where = 'an erase entry';
  const idsAt = payload.length < lengthBytes ? Infinity : lengthBytes + toDataView(payload).getUint32(0);
  if (idsAt > payload.length || (payload.length - idsAt) % traceIdBytes !== 0)
    throw new CorruptionError(where, `it has ${payload.length} bytes, which do not end with a trace id`);
  const fields = readFields(fieldsOf, parseJson(payload.subarray(lengthBytes, idsAt), where), where);
  return { ...fields, traceIds: payload.subarray(idsAt) };
}

/** What the log says once this entry is in it. */
export const erasedFactOf = ({ index, hash }: Pick<Entry, 'index' | 'hash'>): TombstoneState => ({
  newest: { index, hash },
});

export type ErasePart = EraseRecord & EntryRef;

/** The deletions that took effect, each with all its parts. `parts`: all `erase` entries. */
export function finishedDeletions<Part extends EraseRecord>(parts: readonly Part[]): readonly (readonly Part[])[] {
  const found: Part[][] = [];
  let open: Part[] = [];
  for (const part of parts) {
    if (open[0]?.deletion !== part.deletion) open = [];
    open.push(part);
    if (!part.isLast) continue;
    found.push(open);
    open = [];
  }
  return found;
}

/** The traces of all deletions that took effect after the entry `after`, up to `upTo`: 16 bytes each. */
export function idsDeleted(
  parts: readonly ErasePart[],
  { after, upTo }: { readonly after: LogIndex; readonly upTo: LogIndex },
): Uint8Array {
  const meant = finishedDeletions(parts).filter((deletion) => {
    const index = deletion.at(-1)?.index ?? 0;
    return index > after && index <= upTo;
  });
  return Buffer.concat(meant.flat().map(({ traceIds }) => traceIds));
}
