/**
 * Copies tombstones and legal holds to the cells that lack them, for all tenants. Every step is idempotent, so an
 * interrupted copy can be repeated. A tombstone is never copied while any cell holds its trace.
 */
import { buffer } from 'node:stream/consumers';
import { noTenantsReason } from '../../api/auth/strict-tenants.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Executor } from '../../platform/executor.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { decodeArchiveRecord } from '../../store/log/archive-record.ts';
import { decodeDeletions } from '../../store/log/deletion-list.ts';
import { getHoldTenant } from '../../store/log/hold-list.ts';
import { decodeJournal } from '../../store/log/journal-chain.ts';
import { getDeletionTenant } from '../../store/log/tombstone-record.ts';
import { defaultTenant } from '../../common/tenants.ts';
import { type CellAdmin, type CellFailure, createCellsError } from './cell-admin.ts';
import type { CellClient } from './cell-client.ts';
import { deleteInCell, DeletionPlan } from './deletion-plan.ts';
import { type FederatedHold, lacksTrace, placeHoldWithoutLookup } from './federated-holds.ts';

export interface CellSyncOptions {
  readonly clock: Clock;
  readonly executor: Pick<Executor, 'run'>;
}

export interface CopiedCounts {
  readonly cell: string;
  tombstones: number;
  holds: number;
}

const errorSummary = 'not all deletions and legal holds could be copied';

/** Reads from all cells, and writes to those in `targetNames`. `admin` needs the admin role in every affected tenant. */
export async function syncCells(
  admin: CellAdmin,
  targetNames: readonly string[],
  { clock, executor }: CellSyncOptions,
): Promise<{ readonly cells: readonly CopiedCounts[]; readonly skippedTenants: readonly string[] }> {
  const tenantLists = await admin.runOnAllOrThrow(errorSummary, listAffectedTenants);
  const results = targetNames.map((cell) => ({ cell, tombstones: 0, holds: 0 }));
  const allFailures: CellFailure[] = [];
  const skippedTenants: string[] = [];
  for (const tenant of new Set(tenantLists.flatMap(({ value }) => value))) {
    const tenantAdmin = admin.selectTenant(tenant);
    if (tenant !== defaultTenant && (await isFormerTenant(tenantAdmin))) {
      skippedTenants.push(tenant);
      continue;
    }
    const plan = await DeletionPlan.load(tenantAdmin, { tenants: new Set([tenant]) }, executor);
    const { failures } = await tenantAdmin.runOnCells(async (cell) => {
      const counts = results.find((result) => result.cell === cell.name);
      if (counts === undefined) return;
      for (const request of plan.listCatchUpRequests(cell.name, { traceIds: new Uint8Array(0) })) {
        await deleteInCell(cell, request, clock);
        counts.tombstones += request.traceIds.length / traceIdBytes;
      }
      for (const hold of plan.listMissingHolds(cell.name)) counts.holds += Number(await copyHold(cell, hold));
    });
    allFailures.push(...failures);
  }
  if (allFailures.length > 0) throw createCellsError(errorSummary, allFailures);
  return { cells: results, skippedTenants };
}

/** Whether tenants are switched off in every cell, so that none accepts this tenant's spans, tombstones or holds. */
async function isFormerTenant(tenantAdmin: CellAdmin): Promise<boolean> {
  const { results, failures } = await tenantAdmin.runOnCells((cell) => cell.requestJson({ path: '/api/v1/deletions' }));
  return results.length === 0 && failures.every(({ error }) => error.message.includes(noTenantsReason));
}

/** Returns false if the cell accepts no exports and has no span of the trace, so that it has nothing to protect. */
async function copyHold(cell: CellClient, { traceId, ticket }: FederatedHold): Promise<boolean> {
  const body = { traceId, ticket };
  try {
    await placeHoldWithoutLookup(cell, body);
    return true;
  } catch (error) {
    if (cell.isWritable || !(await lacksTrace(cell, body))) throw error;
    return false;
  }
}

/** Returns the tenants that have deletions, or that may have holds. */
async function listAffectedTenants(cell: CellClient): Promise<string[]> {
  const download = (path: string): Promise<Buffer> =>
    cell.requestStream({ path, accept: 'application/octet-stream' }).then(buffer);
  const deletions = await download('/api/v1/deletions/traces?consistency=linearizable');
  const journal = await download('/api/v1/cluster/archive/journal');
  const holds = decodeJournal(journal, 'the archive journal')
    .map(({ payload }) => decodeArchiveRecord(payload))
    .flatMap((record) => (record.what === 'holds' ? record.added : []));
  return [
    ...decodeDeletions(deletions, 'the list of deletions').parts.map(getDeletionTenant),
    ...holds.map(getHoldTenant),
  ];
}
