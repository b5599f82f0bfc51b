/**
 * Decides what each cell must delete, based on one tenant's holds and recorded deletions in all cells. A plan never
 * contains a trace that is under legal hold in any cell. A deletion is unfinished if some cells have recorded it and
 * others have not.
 */
import type { Principal } from '../../api/auth/authorizer.ts';
import { createGap } from '../../service/deletion/gaps.ts';
import { badRequest, QuorateError } from '../../common/errors.ts';
import type { DeletionPreview, DeletionGap, DeletionResult } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import { Sleeper } from '../../platform/timers.ts';
import { isPermanent } from '../upstream-errors.ts';
import type { Executor } from '../../platform/executor.ts';
import { hasTrace, toTraceSet } from '../../store/tombstone-set.ts';
import type { DeletionList } from '../../store/log/deletion-list.ts';
import { type CellAdmin, formatCells } from './cell-admin.ts';
import { advanceCursors, type DeletionCursorCache, fetchDeletions, getListTenant } from './cell-tombstones.ts';
import { fetchHolds, type FederatedHold, mergeHolds } from './federated-holds.ts';
import { findUnfinishedDeletions, formatTraceIds, type UnfinishedDeletion } from './unfinished-deletions.ts';
import type { CellClient } from './cell-client.ts';

export interface CellDeletionRequest {
  /** Concatenated 16-byte IDs. */
  readonly traceIds: Uint8Array;
  /** The number of spans in those traces. */
  readonly spans: number;
  readonly ticket: string | null;
}

const maxListedHolds = 3;

export class DeletionPlan {
  readonly #holds: readonly FederatedHold[];
  readonly #heldIds: ReadonlySet<string>;
  /** Newest first. */
  readonly #unfinishedDeletions: readonly UnfinishedDeletion[];

  private constructor(holds: readonly FederatedHold[], unfinishedDeletions: readonly UnfinishedDeletion[]) {
    this.#holds = holds;
    this.#heldIds = new Set(holds.map(({ traceId }) => traceId));
    this.#unfinishedDeletions = unfinishedDeletions;
  }

  /**
   * Rejects if any cell fails, because that cell could have a hold on any trace. With `cursorCache`, only the deletions
   * since the cells last agreed are downloaded, as long as the cells agree on those too.
   */
  static async load(
    admin: CellAdmin,
    client: Pick<Principal, 'tenants'>,
    executor: Pick<Executor, 'run'>,
    cursorCache?: DeletionCursorCache,
  ): Promise<DeletionPlan> {
    const cacheKey = JSON.stringify([admin.cells.map(({ name }) => name), [...(client.tenants ?? [])]]);
    for (let cursors = cursorCache?.get(cacheKey); ; cursors = undefined) {
      const states = await admin.runOnAllOrThrow(
        'nothing was deleted, because not every cell could be checked for legal holds',
        async (cell) => {
          const { holds } = await fetchHolds(cell);
          return { holds, deletions: await fetchDeletions(cell, cursors?.get(cell.name)) };
        },
      );
      const deletionsByCell = new Map(states.map(({ cell, value }) => [cell.name, value.deletions]));
      requireSameTenant(deletionsByCell, client);
      const unfinishedDeletions = await executor.run(findUnfinishedDeletions(deletionsByCell));
      const incrementCount = states.filter(({ value }) => value.deletions.isIncrement === true).length;
      const doCellsAgree = unfinishedDeletions.length === 0 && [0, states.length].includes(incrementCount);
      if (doCellsAgree) cursorCache?.set(cacheKey, advanceCursors(cursors, deletionsByCell));
      // A trace that one increment lacks can be in an earlier deletion, so only whole lists show what is missing.
      if (doCellsAgree || incrementCount === 0 || cursors === undefined)
        return new DeletionPlan(mergeHolds(states), unfinishedDeletions);
    }
  }

  /**
   * Summarizes the unfinished deletions for a preview. `matchingTraceIds` are the traces that the condition currently
   * matches.
   */
  describeUnfinishedDeletions(matchingTraceIds: ReadonlySet<string>): Pick<DeletionPreview, 'unfinished'> {
    const [latestDeletion] = this.#unfinishedDeletions;
    if (latestDeletion === undefined) return {};
    const traceCount = new Set(this.#unfinishedDeletions.flatMap(({ traceIds }) => traceIds)).size;
    const cells = [...new Set(this.#unfinishedDeletions.flatMap(({ missingByCell }) => [...missingByCell.keys()]))];
    return {
      unfinished: { traces: traceCount, cells, confirm: matchingTraceIds.union(new Set(latestDeletion.traceIds)).size },
    };
  }

  /**
   * Returns one gap for each cell that still has held spans of traces that other cells have deleted. The condition may
   * no longer find those traces, because the spans that matched it may be the deleted ones.
   */
  findGapsCausedByHolds(): DeletionGap[] {
    const heldTraces = this.#unfinishedDeletions.flatMap(({ missingByCell }) =>
      [...missingByCell].flatMap(([cell, traceIds]) =>
        traceIds.filter((traceId) => this.#heldIds.has(traceId)).map((traceId) => ({ cell, traceId })),
      ),
    );
    return [...Map.groupBy(heldTraces, ({ cell }) => cell)].map(([cell, group]) => {
      const traceIds = new Set(group.map(({ traceId }) => traceId));
      const holds = this.#holds.filter(({ traceId }) => traceIds.has(traceId));
      const message = `An earlier deletion cannot be completed: ${formatHolds(holds)}. It will be completed by the first deletion after the hold is released.`;
      return { ...createGap('cell', [cell], message), cell };
    });
  }

  /**
   * Returns the request to send to all cells. A request that contains only traces of the newest unfinished deletion
   * resumes that deletion, and is widened to all its traces. An empty request resumes the newest deletion that can
   * make progress, without its held traces. Throws `conflict` if a requested trace is held, or only held traces remain.
   */
  resolveRequest(clientRequest: CellDeletionRequest): CellDeletionRequest {
    const resumedDeletion = this.#findResumedDeletion(clientRequest);
    if (clientRequest.traceIds.length === 0 && resumedDeletion === undefined)
      throw badRequest('the request body must be a sequence of 16-byte trace IDs');
    const request =
      resumedDeletion === undefined
        ? clientRequest
        : {
            traceIds: parseTraceIds(resumedDeletion.traceIds),
            spans: resumedDeletion.spans,
            ticket: clientRequest.ticket ?? resumedDeletion.ticket,
          };
    if (this.#holds.length === 0) return request;
    // The request and the holds belong to the same tenant, so only their IDs are compared.
    const traces = toTraceSet([{ traceIds: request.traceIds }]);
    const blockingHolds = this.#holds.filter(({ traceId }) => hasTrace(traces, { traceId }));
    if (blockingHolds.length === 0) return request;
    throw new QuorateError(
      'conflict',
      `nothing was deleted: ${formatHolds(blockingHolds)}. Run \`quorate trace release\` first, or narrow the query`,
    );
  }

  #findResumedDeletion({ traceIds }: CellDeletionRequest): UnfinishedDeletion | undefined {
    const [latestDeletion] = this.#unfinishedDeletions;
    const isDeletable = (traceId: string): boolean => !this.#heldIds.has(traceId);
    if (traceIds.length === 0) {
      const deletion = this.#unfinishedDeletions.find(({ missingByCell }) =>
        missingByCell.values().some((missingIds) => missingIds.some(isDeletable)),
      );
      // If only held traces remain, keep them in the request, so that its rejection names the holds.
      return deletion === undefined ? latestDeletion : { ...deletion, traceIds: deletion.traceIds.filter(isDeletable) };
    }
    // A hold on another trace of that deletion must not block this request.
    if (latestDeletion === undefined || !latestDeletion.traceIds.every(isDeletable)) return undefined;
    return new Set(formatTraceIds(traceIds)).isSubsetOf(new Set(latestDeletion.traceIds)) ? latestDeletion : undefined;
  }

  /** Returns the holds that only other cells have, except those on traces that this cell has already deleted. */
  listMissingHolds(cell: string): FederatedHold[] {
    const deletions = this.#unfinishedDeletions;
    const missingIds = new Set(deletions.flatMap(({ missingByCell }) => missingByCell.get(cell) ?? []));
    const deletedIds = new Set(deletions.flatMap(({ traceIds }) => traceIds)).difference(missingIds);
    return this.#holds.filter(({ cells, traceId }) => !cells.includes(cell) && !deletedIds.has(traceId));
  }

  /**
   * Returns the requests that bring a cell up to date with the others, excluding held traces and those in
   * `nextRequest`. Deletions are batched, because a new cell lacks every past deletion.
   */
  listCatchUpRequests(cell: string, nextRequest: Pick<CellDeletionRequest, 'traceIds'>): CellDeletionRequest[] {
    if (!this.#unfinishedDeletions.some(({ missingByCell }) => missingByCell.has(cell))) return [];
    const nextIds = new Set(formatTraceIds(nextRequest.traceIds));
    const batches: { traceIds: string[]; spans: number; ticket: string | null }[] = [];
    for (const { missingByCell, spans, ticket } of this.#unfinishedDeletions) {
      const traceIds = (missingByCell.get(cell) ?? []).filter((id) => !this.#heldIds.has(id) && !nextIds.has(id));
      if (traceIds.length === 0) continue;
      const batch = batches.at(-1);
      if (batch === undefined || batch.traceIds.length + traceIds.length > limits.deletionTracesMax) {
        batches.push({ traceIds, spans, ticket });
        continue;
      }
      for (const traceId of traceIds) batch.traceIds.push(traceId);
      batch.spans += spans;
      if (batch.ticket !== ticket) batch.ticket = null;
    }
    return batches.map((batch) => ({ ...batch, traceIds: parseTraceIds(batch.traceIds) }));
  }
}

/** Retries until the write deadline, so that a leader election does not leave the deletion unfinished. */
export async function deleteInCell(
  cell: CellClient,
  { traceIds, spans, ticket }: CellDeletionRequest,
  clock: Clock,
): Promise<DeletionResult> {
  const query = new URLSearchParams({ spans: String(spans), ...(ticket !== null && { ticket }) }).toString();
  const deadlineMs = clock.monotonicMs() + limits.writeDeadlineMs;
  for (;;) {
    try {
      return await cell.requestJson<DeletionResult>({
        method: 'POST',
        path: `/api/v1/deletions?${query}`,
        body: traceIds,
      });
    } catch (error) {
      if (isPermanent(error) || clock.monotonicMs() >= deadlineMs) throw error;
      await new Sleeper(clock).sleep(limits.memberProbeMsMin);
    }
  }
}

/** A cell without tenants ignores the client's choice, and would delete the default tenant's traces instead. */
function requireSameTenant(
  deletionsByCell: ReadonlyMap<string, DeletionList>,
  client: Pick<Principal, 'tenants'>,
): void {
  const cellsByTenant = Map.groupBy(deletionsByCell, ([, list]) => getListTenant(list));
  if (new Set([...cellsByTenant.keys(), ...(client.tenants ?? [])]).size <= 1) return;
  const selections = Array.from(
    cellsByTenant,
    ([tenant, cells]) => `tenant "${tenant}" in ${formatCells(cells.map(([cell]) => cell))}`,
  );
  throw new QuorateError(
    'conflict',
    `nothing was deleted, because this request does not select the same tenant everywhere (${selections.join('; ')}): configure the same tenants on all cells and on the gateway`,
  );
}

const parseTraceIds = (traceIds: readonly string[]): Uint8Array => Buffer.from(traceIds.join(''), 'hex');

function formatHolds(holds: readonly FederatedHold[]): string {
  const descriptions = holds
    .slice(0, maxListedHolds)
    .map(({ traceId, ticket, cells }) => `${traceId} is held for ${JSON.stringify(ticket)} in ${formatCells(cells)}`);
  if (holds.length > maxListedHolds) descriptions.push(`and ${holds.length - maxListedHolds} more`);
  return descriptions.join('; ');
}
