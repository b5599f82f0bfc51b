/**
 * The payload of an `erase` entry: tombstones for traces that must no longer be visible. Each entry links to its
 * predecessor, so together they form a journal that survives trimming (rule J6 in docs/protocol.md). The query that
 * selected the traces is never stored, because a list of deleted users would itself be personal data.
 *
 *   length of the JSON u32 | fields as JSON | trace IDs, 16 bytes each
 */
import { defaultTenant } from '../../common/tenants.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import type { TombstoneState, Entry, LogIndex, EntryRef } from '../../raft/types.ts';
import { CorruptionError } from '../storage-errors.ts';
import { parseJson, validateFields, toDataView } from '../record.ts';
import { nullable, optional, type ReadersOf, shape, storedEntryRef, string, wholeNumber, boolean } from '../shape.ts';

/** Traces of one tenant. */
export interface TenantTraceIds {
  /** Absent for the default tenant. */
  readonly tenant?: string | undefined;
  /** Concatenated 16-byte IDs. */
  readonly traceIds: Uint8Array;
}

export interface TombstoneRecord extends TenantTraceIds {
  /** The previous `erase` entry. Its index is 0 if there is none. */
  readonly previous: EntryRef;
  /**
   * The deletion's sequence number, starting at 1, as in `quorate deletions 17`. A large deletion has several parts
   * with the same number.
   */
  readonly deletion: number;
  /**
   * A deletion takes effect atomically with its last part. A deletion without a last part was abandoned and hides
   * nothing.
   */
  readonly isLast: boolean;
  readonly ticket: string | null;
  /** The client that requested the deletion. */
  readonly by: string | null;
  readonly atMs: number;
  /** The number of spans in all traces of the deletion, counted before the deletion took effect. */
  readonly spans: number;
  /** Concatenated 16-byte IDs in ascending order. */
  readonly traceIds: Uint8Array;
}

const jsonFields = shape({
  previous: storedEntryRef,
  deletion: wholeNumber,
  isLast: boolean,
  ticket: nullable(string),
  by: nullable(string),
  atMs: wholeNumber,
  spans: wholeNumber,
  tenant: optional(string),
} satisfies ReadersOf<Omit<TombstoneRecord, 'traceIds'>>);

const lengthBytes = 4;

export const getDeletionTenant = ({ tenant = defaultTenant }: Pick<TenantTraceIds, 'tenant'>): string => tenant;

/** Validates the record first and throws `ShapeError`, because an undecodable entry would stop every node. */
export function encodeTombstoneRecord({ traceIds, tenant, ...fields }: TombstoneRecord): Uint8Array {
  const json = Buffer.from(
    JSON.stringify(jsonFields(tenant === defaultTenant ? fields : { ...fields, tenant })),
    'utf8',
  );
  const payload = new Uint8Array(lengthBytes + json.length + traceIds.length);
  toDataView(payload).setUint32(0, json.length);
  payload.set(json, lengthBytes);
  payload.set(traceIds, lengthBytes + json.length);
  return payload;
}

/** The returned `traceIds` is a view of the payload. Throws `CorruptionError` if the payload is malformed. */
export function decodeTombstoneRecord(payload: Uint8Array): TombstoneRecord {
  const location = 'tombstone entry';
  const idsOffset = payload.length < lengthBytes ? Infinity : lengthBytes + toDataView(payload).getUint32(0);
  if (idsOffset > payload.length || (payload.length - idsOffset) % traceIdBytes !== 0)
    throw new CorruptionError(location, `payload of ${payload.length} bytes does not end on a trace ID boundary`);
  const fields = validateFields(jsonFields, parseJson(payload.subarray(lengthBytes, idsOffset), location), location);
  return { ...fields, traceIds: payload.subarray(idsOffset) };
}

/** Returns the tombstone state of the log metadata after this entry. */
export const toTombstoneState = ({ index, hash }: Pick<Entry, 'index' | 'hash'>): TombstoneState => ({
  newest: { index, hash },
});

/** One `erase` entry, which holds all or part of a deletion. */
export type TombstonePart = TombstoneRecord & EntryRef;

/** Groups the `erase` entries in `parts` by deletion, and omits deletions that lack their last part. */
export function groupCompleteDeletions<Part extends TombstoneRecord>(
  parts: readonly Part[],
): readonly (readonly Part[])[] {
  const deletions: Part[][] = [];
  let pendingParts: Part[] = [];
  for (const part of parts) {
    if (pendingParts[0]?.deletion !== part.deletion) pendingParts = [];
    pendingParts.push(part);
    if (!part.isLast) continue;
    deletions.push(pendingParts);
    pendingParts = [];
  }
  return deletions;
}

/** Returns the traces of all deletions that took effect in (afterIndex, lastIndex], grouped by tenant. */
export function collectDeletedIds(
  parts: readonly TombstonePart[],
  { afterIndex, lastIndex }: { readonly afterIndex: LogIndex; readonly lastIndex: LogIndex },
): readonly TenantTraceIds[] {
  const deletionsInRange = groupCompleteDeletions(parts).filter((deletion) => {
    const index = deletion.at(-1)?.index ?? 0;
    return index > afterIndex && index <= lastIndex;
  });
  return Array.from(Map.groupBy(deletionsInRange.flat(), getDeletionTenant), ([tenant, tenantParts]) => ({
    tenant,
    traceIds: Buffer.concat(tenantParts.map(({ traceIds }) => traceIds)),
  }));
}
