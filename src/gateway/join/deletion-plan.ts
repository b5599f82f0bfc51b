/**
 * Decides what each cell must delete, from the holds and the recorded deletions of all cells. No plan ever contains a trace that any cell holds.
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
import { fetchHolds, type JoinedHold, mergeHolds } from './joined-holds.ts';
import { findUnfinishedDeletions, formatTraceIds, type UnfinishedDeletion } from './unfinished-deletions.ts';

export interface CellOrder {
  /** 16 bytes each. */
  readonly traceIds: Uint8Array;
  readonly spans: number;
  readonly ticket: string | null;
}

const holdsShownMax = 3;

export class DeletionPlan {
  readonly #holds: readonly JoinedHold[];
  readonly #heldIds: ReadonlySet<string>;
  /** Newest first. */
  readonly #unfinished: readonly UnfinishedDeletion[];

  private constructor(holds: readonly JoinedHold[], unfinished: readonly UnfinishedDeletion[]) {
    this.#holds = holds;
    this.#heldIds = new Set(holds.map(({ traceId }) => traceId));
    this.#unfinished = unfinished;
  }

  /** Rejects if any cell fails, because that cell could hold any trace. */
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

  /** `matches`: the traces that the condition matches now. */
  describeUnfinished(matches: ReadonlySet<string>): Pick<DeletionPreview, 'unfinished'> {
    const [latest] = this.#unfinished;
    if (latest === undefined) return {};
    const traces = new Set(this.#unfinished.flatMap(({ traceIds }) => traceIds)).size;
    const cells = [...new Set(this.#unfinished.flatMap(({ missing }) => [...missing.keys()]))];
    return { unfinished: { traces, cells, confirm: matches.union(new Set(latest.traceIds)).size } };
  }

  /** One gap for each cell that keeps held spans of traces that other cells have deleted. The deleted spans may have been the matching ones. */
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
   * Returns the order for all cells. An order that only has traces of the newest unfinished deletion repeats that deletion, and is widened
   * to it. Throws `conflict` if a trace is held.
   */
  resolveOrder(requested: CellOrder): CellOrder {
    const [latest] = this.#unfinished;
    const isEmpty = requested.traceIds.length === 0;
    if (isEmpty && latest === undefined) throw badRequest('the body must be trace IDs of 16 bytes each');
    const order =
      latest !== undefined && this.#isResumedBy(requested, latest)
        ? { traceIds: parseTraceIds(latest.traceIds), spans: latest.spans, ticket: requested.ticket ?? latest.ticket }
        : requested;
    if (this.#holds.length === 0) return order;
    const traces = toTraceSet(order.traceIds);
    const held = this.#holds.filter(({ traceId }) => traces.has(Buffer.from(traceId, 'hex')));
    if (held.length === 0) return order;
    throw new QuorateError(
      'conflict',
      `nothing was deleted: ${formatHolds(held)}. Use \`quorate trace release\` first, or narrow the condition`,
    );
  }

  #isResumedBy({ traceIds }: CellOrder, deletion: UnfinishedDeletion): boolean {
    if (traceIds.length === 0) return true;
    // A hold on another trace of that deletion must not block this order.
    if (deletion.traceIds.some((traceId) => this.#heldIds.has(traceId))) return false;
    return new Set(formatTraceIds(traceIds)).isSubsetOf(new Set(deletion.traceIds));
  }

  /**
   * Returns the orders that bring a cell up to date with the others, without held traces and those of `next`. Deletions are batched, because
   * a new cell lacks all that were ever made.
   */
  listCatchUpOrders(cell: string, next: CellOrder): CellOrder[] {
    if (!this.#unfinished.some(({ missing }) => missing.has(cell))) return [];
    const ordered = new Set(formatTraceIds(next.traceIds));
    const batches: { traceIds: string[]; spans: number; ticket: string | null }[] = [];
    for (const { missing, spans, ticket } of this.#unfinished) {
      const traceIds = (missing.get(cell) ?? []).filter((id) => !this.#heldIds.has(id) && !ordered.has(id));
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

  #selectHolds(traceIds: ReadonlySet<string>): readonly JoinedHold[] {
    return this.#holds.filter(({ traceId }) => traceIds.has(traceId));
  }
}

const parseTraceIds = (traceIds: readonly string[]): Uint8Array => Buffer.from(traceIds.join(''), 'hex');

function formatHolds(holds: readonly JoinedHold[]): string {
  const shown = holds
    .slice(0, holdsShownMax)
    .map(({ traceId, ticket, cells }) => `${traceId} is held for ${JSON.stringify(ticket)} in ${formatCells(cells)}`);
  return [...shown, ...(holds.length > shown.length ? [`and ${holds.length - shown.length} more`] : [])].join('; ');
}
