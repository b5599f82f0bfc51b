/**
 * The deleted traces of all tenants, built from the `erase` entries that this node has applied. A deletion is written
 * as one or more such entries (its parts), and leaves one tombstone for each trace.
 *
 * A trace is identified by its tenant and its ID. Fingerprints cover only the ID, so they can rule a block out, but a
 * match may be another tenant's trace.
 */
import { defaultTenant } from '../common/tenants.ts';
import { asIndex, emptyLog, type LogIndex } from '../raft/types.ts';
import type { Fingerprint } from './blocks/fingerprint.ts';
import type { TraceSet } from './blocks/trace-removal.ts';
import { getDeletionTenant, type TenantTraceIds } from './log/tombstone-record.ts';
import { type DeletedTraceIds, type DeletionPart, TombstoneTable } from './tombstone-table.ts';

const fingerprintsPerYield = 4_096;

export class TombstoneSet implements TraceSet {
  readonly #idsByTenant: ReadonlyMap<string, DeletedTraceIds>;
  readonly #defaultIds: DeletedTraceIds;
  /** The union over all tenants except `default`, so that the cost of a lookup does not depend on their number. */
  readonly #nonDefaultIds: DeletedTraceIds;

  protected constructor(
    idsByTenant: ReadonlyMap<string, DeletedTraceIds>,
    defaultIds: DeletedTraceIds,
    nonDefaultIds: DeletedTraceIds,
  ) {
    this.#idsByTenant = idsByTenant;
    this.#defaultIds = defaultIds;
    this.#nonDefaultIds = nonDefaultIds;
  }

  get isEmpty(): boolean {
    return this.#defaultIds.isEmpty && this.#nonDefaultIds.isEmpty;
  }

  /** The number of deleted traces. An ID counts once for each tenant that has deleted it. */
  get size(): number {
    return this.#idsByTenant.values().reduce((sum, { size }) => sum + size, 0);
  }

  /** The index of the `erase` entry that completed the newest deletion in any tenant, or 0 if there is none. */
  get newestIndex(): LogIndex {
    return asIndex(Math.max(this.#defaultIds.newestIndex, this.#nonDefaultIds.newestIndex));
  }

  /** Like `newestIndex`, for these tenants. Null stands for all of them. */
  getNewestIndex(tenants: Iterable<string> | null): LogIndex {
    if (tenants === null) return this.newestIndex;
    return asIndex(Math.max(0, ...Array.from(tenants, (tenant) => this.forTenant(tenant)?.newestIndex ?? 0)));
  }

  /** Returns null if the tenant has deleted nothing. */
  forTenant(tenant: string): DeletedTraceIds | null {
    const ids = this.#idsByTenant.get(tenant);
    return ids === undefined || ids.isEmpty ? null : ids;
  }

  has(traceId: Uint8Array, offset: number, tenant: string): boolean {
    return this.#idsByTenant.get(tenant)?.has(traceId, offset) ?? false;
  }

  hasFingerprint(fingerprint: Fingerprint): boolean {
    return (
      this.#defaultIds.hasFingerprint(fingerprint) ||
      (!this.#nonDefaultIds.isEmpty && this.#nonDefaultIds.hasFingerprint(fingerprint))
    );
  }

  /** Returns the tenants that have deleted a trace with this ID. */
  listTenants(traceId: Uint8Array): string[] {
    if (!this.#nonDefaultIds.has(traceId)) return this.#defaultIds.has(traceId) ? [defaultTenant] : [];
    return [...this.#idsByTenant].filter(([, ids]) => ids.has(traceId)).map(([tenant]) => tenant);
  }

  /** Yields the fingerprints of the traces whose deletion took effect after `index`, once for each tenant. */
  *fingerprintsAfter(index: LogIndex): Generator<Fingerprint, void, void> {
    for (const ids of this.#idsByTenant.values()) yield* ids.fingerprintsAfter(index);
  }

  /** Returns one checksum for each tenant with deletions, which does not depend on their order. Yields periodically. */
  *sumByTenant(): Generator<void, string[], void> {
    const checksums: string[] = [];
    for (const [tenant, ids] of this.#idsByTenant) {
      let [count, sum] = [0, 0n];
      for (const fingerprint of ids.fingerprintsAfter(emptyLog.index)) {
        sum += BigInt(fingerprint);
        if ((count += 1) % fingerprintsPerYield === 0) yield;
      }
      if (count > 0) checksums.push(`${tenant} ${count} ${sum}`);
    }
    return checksums;
  }

  /**
   * Returns an immutable view of the traces deleted up to `index`. The view is identical on every node that has applied
   * that entry.
   */
  asOf(index: LogIndex): TombstoneSet {
    const idsByTenant = new Map(this.#idsByTenant.entries().map(([tenant, ids]) => [tenant, ids.asOf(index)]));
    return new TombstoneSet(idsByTenant, this.#defaultIds.asOf(index), this.#nonDefaultIds.asOf(index));
  }
}

export class MutableTombstoneSet extends TombstoneSet {
  readonly #tables: Map<string, TombstoneTable>;
  readonly #nonDefaultTable: TombstoneTable;
  /** The deletion whose last part has not arrived. */
  #pendingDeletion: { readonly deletionId: number; readonly tenant: string } | null = null;
  #appliedIndex = emptyLog.index;

  constructor() {
    const [defaultTable, nonDefaultTable] = [new TombstoneTable(), new TombstoneTable()];
    const tables = new Map([[defaultTenant, defaultTable]]);
    super(tables, defaultTable, nonDefaultTable);
    this.#tables = tables;
    this.#nonDefaultTable = nonDefaultTable;
  }

  /** The index of the last applied `erase` entry, even if its deletion is incomplete. */
  get appliedIndex(): LogIndex {
    return this.#appliedIndex;
  }

  /** Applies the next `erase` entry. */
  apply(part: DeletionPart & TenantTraceIds): void {
    const { index, deletion: deletionId, isLast } = part;
    const tenant = getDeletionTenant(part);
    const pending = this.#pendingDeletion;
    // Discard an unfinished deletion when another starts. A table cannot always detect that by itself: a restored
    // cluster reuses deletion IDs, so the next deletion may have the same ID and differ only in its tenant.
    if (pending !== null && (pending.deletionId !== deletionId || pending.tenant !== tenant))
      for (const table of this.#getTables(pending.tenant)) table.discardPendingDeletion();
    for (const table of this.#getTables(tenant)) table.apply(part);
    this.#pendingDeletion = isLast ? null : { deletionId, tenant };
    this.#appliedIndex = index;
  }

  #getTables(tenant: string): readonly TombstoneTable[] {
    const table = this.#tables.getOrInsertComputed(tenant, () => new TombstoneTable());
    return tenant === defaultTenant ? [table] : [table, this.#nonDefaultTable];
  }
}

export function toTraceSet(groups: readonly TenantTraceIds[]): TraceSet {
  const traces = new MutableTombstoneSet();
  for (const group of groups) traces.apply({ ...group, index: asIndex(1), deletion: 1, isLast: true });
  return traces;
}

/** Like `toTraceSet`, for traces with hex IDs in any order. */
export const toHeldTraceSet = (traces: readonly { readonly traceId: string; readonly tenant?: string }[]): TraceSet =>
  toTraceSet(
    Array.from(
      Map.groupBy(traces, ({ tenant }) => tenant),
      ([tenant, group]) => ({ tenant, traceIds: Buffer.from(group.map(({ traceId }) => traceId).join(''), 'hex') }),
    ),
  );

/** Whether `traces` contains the trace with this hex ID and tenant. An omitted tenant means `default`. */
export const hasTrace = (
  traces: Pick<TraceSet, 'has'>,
  { traceId, tenant = defaultTenant }: { readonly traceId: string; readonly tenant?: string | undefined },
): boolean => traces.has(Buffer.from(traceId, 'hex'), 0, tenant);
