/**
 * The clusters behind a gateway. With `--members` there is one, and with `--cells` there are several. Lookups query all
 * cells, and trace-router.ts selects the cells for exports (docs/cells.md).
 *
 * Whole exports are hedged: if a cell fails, is full or is slow, the export is also sent to another cell. If both store
 * it, reads deduplicate its spans. A cell is not slow while the export is still arriving there.
 */
import { busyHeader } from '../api/http/error-responses.ts';
import { failoverHeader } from '../api/auth/authorizer.ts';
import type { CellConfig } from '../config/cells-file.ts';
import { limits } from '../common/limits.ts';
import { RoutingHistory } from '../common/routing-history.ts';
import { raceWithIdleTimer } from '../platform/timers.ts';
import { Cell, type CellOptions, type CellRequest, pickLessBusy } from './cell.ts';
import type { MemberResponse } from './member.ts';

/** Statuses which indicate that another cell might succeed. */
const retryableStatuses: ReadonlySet<number> = new Set([429, 502, 503, 504]);

interface Attempt {
  readonly response: MemberResponse | null;
  /** The error, if `response` is null. */
  readonly error: unknown;
}

export class CellPool {
  /** The layouts of this gateway, and those that the nodes report. */
  readonly routingHistory = new RoutingHistory();
  readonly #options: Omit<CellOptions, keyof CellConfig>;
  #cells: readonly Cell[] = [];
  #writableCells: readonly Cell[] = [];
  #goneCellNames: readonly string[] = [];

  constructor(configs: readonly CellConfig[], options: Omit<CellOptions, keyof CellConfig>) {
    this.#options = options;
    this.reconfigure(configs);
  }

  /** Applies a new list of cells. Requests in progress finish on the cells where they started. */
  reconfigure(configs: readonly CellConfig[]): void {
    const previousCells = this.#cells;
    const activeConfigs = configs.filter(({ state }) => state !== 'gone');
    this.#cells = activeConfigs.map((config) => {
      const existingCell = previousCells.find(({ name }) => name === config.name);
      if (existingCell === undefined || String(existingCell.urls) !== String(config.urls))
        return new Cell({
          ...this.#options,
          ...config,
          routingHistory: this.routingHistory,
          onClusterChange: () => this.#markDuplicates(),
        });
      existingCell.state = config.state;
      existingCell.weight = config.weight ?? 1;
      return existingCell;
    });
    this.#writableCells = this.all.filter(({ state }) => state === 'write');
    this.#goneCellNames = configs.filter(({ state }) => state === 'gone').map(({ name }) => name);
    for (const cell of previousCells) if (!this.all.includes(cell)) void cell.close();
    this.#markDuplicates();
  }

  /** If two cells lead to the same cluster, one has the wrong URLs. The gateway cannot tell which, so both fail. */
  #markDuplicates(): void {
    const cells = this.all;
    for (const cell of cells) {
      const duplicateCellName =
        cells.find((other) => other !== cell && !other.clusterIds.isDisjointFrom(cell.clusterIds))?.name ?? null;
      if (duplicateCellName !== null && cell.duplicateCellName === null)
        this.#options.logger.error(
          { cell: cell.name, otherCell: duplicateCellName },
          'two cells are the same cluster; rejecting their requests',
        );
      cell.duplicateCellName = duplicateCellName;
    }
  }

  /** All cells except those in the state `gone`. */
  get all(): readonly Cell[] {
    return this.#cells;
  }

  /** The cells in the state `write`. */
  get writable(): readonly Cell[] {
    return this.#writableCells;
  }

  /** Names of the cells in the state `gone`. They are never contacted, but may still have data. */
  get goneCellNames(): readonly string[] {
    return this.#goneCellNames;
  }

  /** Sends an export. Resolves and rejects as `Cell.request` does. */
  async request(
    request: CellRequest,
    firstCell: Pick<Cell, 'request'> = this.#pickCell(null),
  ): Promise<MemberResponse> {
    if (this.writable.length === 1) return firstCell.request(request);
    const { result: primary, resultOrIdle } = raceWithIdleTimer(this.#options.clock, limits.cellPatienceMs, (refresh) =>
      tryRequest(firstCell, {
        ...request,
        onProgress: () => {
          refresh();
          request.onProgress?.();
        },
      }),
    );
    const earlyResult = await resultOrIdle;
    if (earlyResult !== undefined && isFinal(earlyResult)) return unwrapAttempt(earlyResult);
    request.signal?.throwIfAborted();
    // The first cell may store the export too, so flag the second request: its spans could be counted in both cells.
    const hedge = tryRequest(this.#pickCell(firstCell), {
      ...request,
      headers: { ...request.headers, [failoverHeader]: '1' },
    });
    const winner = await Promise.race([
      primary.then(resolveIfFinal),
      hedge.then(resolveIfFinal),
      Promise.all([primary, hedge]),
    ]);
    if (!Array.isArray(winner)) return unwrapAttempt(winner);
    // Both attempts failed. Prefer the second response, because it is more recent.
    const [primaryResult, hedgeResult] = winner;
    const [reportedAttempt, discardedAttempt] =
      hedgeResult.response === null ? [primaryResult, hedgeResult] : [hedgeResult, primaryResult];
    discardedAttempt.response?.body.destroy();
    return unwrapAttempt(reportedAttempt);
  }

  async close(): Promise<void> {
    await Promise.all(this.all.map((cell) => cell.close()));
  }

  /** If no cell accepts spans, any writable cell may be picked, because it may have recovered. */
  #pickCell(triedCell: Pick<Cell, 'request'> | null): Cell {
    const untriedCells = this.writable.filter((cell) => cell !== triedCell);
    const eligibleCells = untriedCells.filter((cell) => cell.canAcceptSpans);
    return pickLessBusy(eligibleCells.length > 0 ? eligibleCells : untriedCells, this.#options.random) as Cell;
  }
}

async function tryRequest(cell: Pick<Cell, 'request'>, request: CellRequest): Promise<Attempt> {
  try {
    return { response: await cell.request(request), error: null };
  } catch (error) {
    return { response: null, error };
  }
}

/**
 * Whether to return this result instead of trying another cell. An overloaded cell causes a retry, but a rate-limited
 * client gets no second quota.
 */
const isFinal = ({ response }: Attempt): boolean =>
  response !== null && (!retryableStatuses.has(response.status) || response.headers[busyHeader] === 'client');

/** Never resolves for a failed attempt, so that the attempt cannot win `Promise.race`. */
const resolveIfFinal = (result: Attempt): Attempt | Promise<never> =>
  isFinal(result) ? result : new Promise<never>(() => undefined);

function unwrapAttempt({ response, error }: Attempt): MemberResponse {
  if (response === null) throw error;
  return response;
}
