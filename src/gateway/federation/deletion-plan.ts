/**
 * Decides what each cell must delete, based on the holds and recorded deletions of all cells. A plan never contains a
 * trace that is held in any cell.
 */
import { buffer } from 'node:stream/consumers';
import { createGap } from '../../api/deletion/gaps.ts';
import { badRequest, QuorateError } from '../../common/errors.ts';
import type { DeletionPreview, DeletionGap } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import type { Executor } from '../../platform/executor.ts';
import { toTraceSet } from '../../store/tombstone-set.ts';
import { decodeDeletions } from '../../store/log/deletion-list.ts';
import { type CellAdmin, formatCells } from './cell-admin.ts';
import { fetchHolds, type FederatedHold, mergeHolds } from './federated-holds.ts';
import { findUnfinishedDeletions, formatTraceIds, type UnfinishedDeletion } from './unfinished-deletions.ts';

export interface CellDeletionRequest {
  /** Concatenated 16-byte IDs. */
  readonly traceIds: Uint8Array;
  readonly spans: number;
  readonly ticket: string | null;
}

const maxListedHolds = 3;

export class DeletionPlan {
  readonly #holds: readonly FederatedHold[];
  readonly #heldIds: ReadonlySet<string>;
  /** Newest first. */
  readonly #unfinished: readonly UnfinishedDeletion[];

  private constructor(holds: readonly FederatedHold[], unfinished: readonly UnfinishedDeletion[]) {
    this.#holds = holds;
    this.#heldIds = new Set(holds.map(({ traceId }) => traceId));
    this.#unfinished = unfinished;
  }

  /** Rejects if any cell fails, because that cell could have a hold on any trace. */
  static async load(admin: CellAdmin, executor: Pick<Executor, 'run'>): Promise<DeletionPlan> {
    const states = await admin.require(
      'nothing was deleted, because not every cell could be checked for holds',
      async (cell) => {
        const { holds } = await fetchHolds(cell);
        const path = '/api/v1/deletions/traces?consistency=linearizable';
        const list = await buffer(await cell.open({ path, accept: 'application/octet-stream' }));
        return { holds, deletions: decodeDeletions(list, 'the list of deletions') };
      },
    );
    const lists = new Map(states.map(({ cell, value }) => [cell.name, value.deletions]));
    return new DeletionPlan(mergeHolds(states), await executor.run(findUnfinishedDeletions(lists)));
  }

  /** `matches` contains the IDs of the traces that the condition currently matches. */
  describeUnfinished(matches: ReadonlySet<string>): Pick<DeletionPreview, 'unfinished'> {
    const [latest] = this.#unfinished;
    if (latest === undefined) return {};
    const traces = new Set(this.#unfinished.flatMap(({ traceIds }) => traceIds)).size;
    const cells = [...new Set(this.#unfinished.flatMap(({ missing }) => [...missing.keys()]))];
    return { unfinished: { traces, cells, confirm: matches.union(new Set(latest.traceIds)).size } };
  }

  /**
   * Returns one gap for each cell that still has held spans of traces that other cells have deleted. The deleted spans
   * may have been the matching ones.
   */
  findHeldRemainders(): DeletionGap[] {
    const remainders = this.#unfinished.flatMap(({ missing }) =>
      [...missing].flatMap(([cell, traceIds]) =>
        traceIds.filter((traceId) => this.#heldIds.has(traceId)).map((traceId) => ({ cell, traceId })),
      ),
    );
    return [...Map.groupBy(remainders, ({ cell }) => cell)].map(([cell, group]) => {
      const holds = this.#selectHolds(new Set(group.map(({ traceId }) => traceId)));
      const message = `An earlier deletion cannot be completed: ${formatHolds(holds)}. The first deletion after the release completes it.`;
      return { ...createGap('cell', [cell], message), cell };
    });
  }

  /**
   * Returns the request to send to all cells. A request that contains only traces of the newest unfinished deletion
   * resumes that deletion, and is widened to all its traces. Throws `conflict` if a trace is held.
   */
  resolveRequest(requested: CellDeletionRequest): CellDeletionRequest {
    const [latest] = this.#unfinished;
    const isEmpty = requested.traceIds.length === 0;
    if (isEmpty && latest === undefined) throw badRequest('the body must be trace IDs of 16 bytes each');
    const request =
      latest !== undefined && this.#isResumedBy(requested, latest)
        ? { traceIds: parseTraceIds(latest.traceIds), spans: latest.spans, ticket: requested.ticket ?? latest.ticket }
        : requested;
    if (this.#holds.length === 0) return request;
    const traces = toTraceSet(request.traceIds);
    const held = this.#holds.filter(({ traceId }) => traces.has(Buffer.from(traceId, 'hex')));
    if (held.length === 0) return request;
    throw new QuorateError(
      'conflict',
      `nothing was deleted: ${formatHolds(held)}. Use \`quorate trace release\` first, or narrow the condition`,
    );
  }

  #isResumedBy({ traceIds }: CellDeletionRequest, deletion: UnfinishedDeletion): boolean {
    if (traceIds.length === 0) return true;
    // A hold on another trace of that deletion must not block this request.
    if (deletion.traceIds.some((traceId) => this.#heldIds.has(traceId))) return false;
    return new Set(formatTraceIds(traceIds)).isSubsetOf(new Set(deletion.traceIds));
  }

  /**
   * Returns the requests that bring a cell up to date with the others, excluding held traces and those in `next`.
   * Deletions are batched, because a new cell lacks every past deletion.
   */
  listCatchUpRequests(cell: string, next: CellDeletionRequest): CellDeletionRequest[] {
    if (!this.#unfinished.some(({ missing }) => missing.has(cell))) return [];
    const nextIds = new Set(formatTraceIds(next.traceIds));
    const batches: { traceIds: string[]; spans: number; ticket: string | null }[] = [];
    for (const { missing, spans, ticket } of this.#unfinished) {
      const traceIds = (missing.get(cell) ?? []).filter((id) => !this.#heldIds.has(id) && !nextIds.has(id));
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

  #selectHolds(traceIds: ReadonlySet<string>): readonly FederatedHold[] {
    return this.#holds.filter(({ traceId }) => traceIds.has(traceId));
  }
}

const parseTraceIds = (traceIds: readonly string[]): Uint8Array => Buffer.from(traceIds.join(''), 'hex');

function formatHolds(holds: readonly FederatedHold[]): string {
  const listed = holds
    .slice(0, maxListedHolds)
    .map(({ traceId, ticket, cells }) => `${traceId} is held for ${JSON.stringify(ticket)} in ${formatCells(cells)}`);
  return [...listed, ...(holds.length > listed.length ? [`and ${holds.length - listed.length} more`] : [])].join('; ');
}
