/**
 * Keeps exports away from a new cell until it has the tombstones and legal holds of the other cells (rule GW3 in
 * docs/protocol.md). It would otherwise accept late spans of deleted traces, and let those of held traces expire.
 *
 * The gateway is stateless, so a cell is new if it is empty, or was added to the cells file while this gateway was
 * running. Other cells are established: they may have accepted exports before, so an upgrade must not block them.
 */
import type { CellSummary } from '../api/admin/cell-routes.ts';
import type { ServerMetrics } from '../api/metrics/server-metrics.ts';
import { routes } from '../api/v1/routes.ts';
import { QuorateError, toError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import type { Logger } from '../common/logger.ts';
import { Sleeper } from '../platform/timers.ts';
import type { Cell } from './cell.ts';
import type { CellPool } from './cells.ts';
import { getUpstreamCredentials } from './credentials.ts';
import { CellAdmin, createCellsError, formatCells } from './federation/cell-admin.ts';
import { CellClient } from './federation/cell-client.ts';
import { type CellSyncOptions, type CopiedCounts, syncCells } from './federation/cell-sync.ts';
import { isPermanent } from './upstream-errors.ts';

export interface CellAdmissionOptions extends CellSyncOptions {
  readonly cells: CellPool;
  readonly logger: Logger;
  readonly metrics: Pick<ServerMetrics, 'registerLabeledGauge'>;
  /** The gateway's own token, or null if it has none. */
  readonly token: string | null;
}

/** The admission of a cell in one state. If its state or cluster changes, the cell is checked again. */
interface Check {
  readonly state: Cell['state'];
  clusterIds: ReadonlySet<string>;
  /** The cells that were active when this one was admitted. It has their deletions, even if they are `gone` now. */
  peerNames: readonly string[];
  attempt: Promise<void> | null;
  /** Set once an attempt has failed or has been slow. */
  isDelayed: boolean;
  lastReason?: string;
  /** A copy downloads all tombstones, and a denied one is audited, so a permanent failure is not retried at once. */
  copyFailure: { readonly error: unknown; readonly retryAtMs: number } | null;
}

/** A gateway without a valid token gets no digests. */
type VisibleSummary = Pick<CellSummary, 'isEmpty'> & Partial<CellSummary>;

const retryMs = 1_000;
const copyRetryMs = 30_000;
const digestNames = ['tombstones', 'holds'] as const;
const syncHint = 'run `quorate cluster sync-cells --url GATEWAY` as an administrator of all tenants';
const formerTenantsHint = 'if you enable tenants again, run `quorate cluster sync-cells` before they send spans';

class GoneCellsError extends Error {
  constructor(names: readonly string[]) {
    super(
      `they cannot be copied from ${formatCells(names)} in the state "gone". Change that state to "read" or, to accept exports without them, ${syncHint}`,
    );
  }
}

export class CellAdmission {
  readonly #options: CellAdmissionOptions;
  readonly #checks = new WeakMap<Cell, Check>();
  /** Null until the cells file has been loaded. */
  #establishedNames: Set<string> | null = null;
  #cancelTimer = (): void => undefined;
  #isClosed = false;

  constructor(options: CellAdmissionOptions) {
    this.#options = options;
    options.metrics.registerLabeledGauge(
      'cell',
      'quorate_gateway_cell_admitted',
      '0 while this gateway sends no exports to the cell, because it may lack deletions or legal holds of other cells.',
      () => Object.fromEntries(options.cells.all.map((cell) => [cell.name, Number(cell.admissionError === null)])),
    );
  }

  /** Checks the cells that are not admitted. Call it synchronously after every change of the cells. */
  update(): void {
    if (this.#isClosed) return;
    const { cells, clock } = this.#options;
    const names = new Set(cells.all.map(({ name }) => name));
    this.#establishedNames = this.#establishedNames?.intersection(names) ?? names;
    for (const cell of cells.all) {
      const check = this.#getCheck(cell);
      if (names.size === 1 && cells.goneCellNames.length === 0) this.#admit(cell, check);
      if (cell.admissionError !== null)
        check.attempt ??= this.#attempt(cell, check).finally(() => (check.attempt = null));
    }
    this.#cancelTimer();
    this.#cancelTimer = clock.after(retryMs, () => this.update());
  }

  /**
   * Waits briefly for the checks of writable cells, so that a change of cells causes no failover. It waits for a cell
   * that has failed its check only if exports have nowhere else to go.
   */
  async settle(): Promise<void> {
    const { writable } = this.#options.cells;
    const blockedCells = writable.filter(({ admissionError }) => admissionError !== null);
    if (blockedCells.length === 0) return;
    const isBlocked = blockedCells.length === writable.length;
    if (isBlocked) this.update();
    const checks = blockedCells.map((cell) => this.#getCheck(cell)).filter(({ isDelayed }) => isBlocked || !isDelayed);
    await this.#waitAtMost(limits.cellPatienceMs, Promise.all(checks.flatMap(({ attempt }) => attempt ?? [])));
    for (const check of checks) check.isDelayed = true;
  }

  /** Brings all cells up to date with a client's credentials, and admits them. Then rejects if it skipped anything. */
  async sync(admin: CellAdmin): Promise<{ readonly cells: readonly CopiedCounts[] }> {
    const checks = this.#options.cells.all.map((cell) => ({ cell, check: this.#getCheck(cell) }));
    const { cells, skippedTenants } = await syncCells(
      admin,
      admin.cells.map(({ name }) => name),
      this.#options,
    );
    for (const { cell, check } of checks) if (this.#checks.get(cell) === check) this.#admit(cell, check);
    const failures = admin.skippedCellFailures;
    if (failures.length > 0)
      throw createCellsError(
        'deletions and legal holds were copied only between the other cells, which now accept exports',
        failures,
      );
    if (skippedTenants.length > 0)
      throw new QuorateError(
        'conflict',
        `the cells now accept exports, but the deletions and legal holds of former tenants (${skippedTenants.join(', ')}) were not copied, because tenants are switched off: ${formerTenantsHint}`,
      );
    return { cells };
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelTimer();
  }

  #getCheck(cell: Cell): Check {
    const { state, clusterIds } = cell;
    let check = this.#checks.get(cell);
    const isReplaced = check !== undefined && check.clusterIds.size > 0 && check.clusterIds.isDisjointFrom(clusterIds);
    if (check?.state !== state || isReplaced) {
      const peerNames = isReplaced ? [] : (check?.peerNames ?? []);
      check = { state, clusterIds, peerNames, attempt: null, isDelayed: false, copyFailure: null };
      this.#checks.set(cell, check);
      cell.admissionError = createAdmissionError(cell, 'retry later');
    }
    if (check.clusterIds.size === 0) check.clusterIds = clusterIds;
    return check;
  }

  #admit(cell: Cell, check: Check): void {
    check.peerNames = this.#options.cells.all.map(({ name }) => name);
    cell.admissionError = null;
    if (cell.state === 'write') this.#establishedNames?.add(cell.name);
  }

  async #attempt(cell: Cell, check: Check): Promise<void> {
    const { logger } = this.#options;
    const error = await this.#prepare(cell, check).then(() => null, toError);
    if (this.#isClosed || this.#checks.get(cell) !== check || cell.admissionError === null) return;
    if (error === null) {
      if (check.isDelayed) logger.info({ cell: cell.name }, 'cell admitted');
      return this.#admit(cell, check);
    }
    const admissionError = createAdmissionError(cell, formatAdvice(error));
    // The cause can name traces and tenants, so it is not sent to exporters.
    if (error.message !== check.lastReason)
      logger.warn(
        { cell: cell.name, reason: error.message, ...(isDenied(error) && { fix: syncHint }) },
        'cell may lack deletions or legal holds; sending it no exports',
      );
    cell.admissionError = admissionError;
    check.isDelayed = true;
    check.lastReason = error.message;
  }

  /** Resolves once the cell may accept exports. */
  async #prepare(cell: Cell, check: Check): Promise<void> {
    const { cells, clock, logger, token } = this.#options;
    const credentials = getUpstreamCredentials({}, token);
    const admin = new CellAdmin(cells, credentials);
    // Routing needs the retention rules and the routing history, which come with the first probe.
    await Promise.all(cells.all.map(({ members }) => Promise.race(members.map(({ lastProbe }) => lastProbe))));
    // A stale read, because an established cell in `ap` mode accepts exports without a quorum.
    const own = await fetchSummary(new CellClient(cell, credentials), 'stale');
    const fetchAll = async (): Promise<VisibleSummary[]> => {
      const results = await admin.runOnAllOrThrow('not all cells could be compared', (other) =>
        fetchSummary(other, 'linearizable'),
      );
      return results.map(({ value }) => value);
    };
    const copy = async (): Promise<void> => {
      const { skippedTenants } = await syncCells(admin, [cell.name], this.#options);
      if (skippedTenants.length > 0)
        logger.warn(
          { cell: cell.name, tenants: skippedTenants, fix: formerTenantsHint },
          'deletions and legal holds of former tenants were not copied',
        );
    };
    const goneCells = cells.goneCellNames.filter((name) => !check.peerNames.includes(name));

    const isEstablished = this.#establishedNames?.has(cell.name) === true;
    if (isEstablished && !own.isEmpty) {
      if (goneCells.length > 0)
        logger.warn(
          { cell: cell.name, goneCells },
          'cell cannot be checked for the deletions and legal holds of gone cells',
        );
      // A cell without any of the deletions, or any of the holds, was probably added after they were made.
      const absentNames = digestNames.filter((name) => own[name] === null);
      if (absentNames.length === 0 || cell.state !== 'write') return;
      const catchUp = async (): Promise<void> => {
        const summaries = await fetchAll();
        if (absentNames.some((name) => summaries.some((other) => other[name] != null))) await copy();
      };
      const warn = (error: unknown): void =>
        logger.warn(
          { cell: cell.name, reason: toError(error).message, fix: syncHint },
          'cell may lack deletions or legal holds',
        );
      return this.#waitAtMost(limits.memberAnswerMs, catchUp().catch(warn));
    }

    if (goneCells.length > 0) throw new GoneCellsError(goneCells);
    const isCovered = (other: VisibleSummary): boolean => {
      // Without digests, only a new installation can be admitted.
      if (other.tombstones === undefined) return isEstablished && other.isEmpty;
      return digestNames.every((name) => other[name] === null || other[name] === own[name]);
    };
    if ((await fetchAll()).every(isCovered)) return;
    if (check.copyFailure !== null && clock.monotonicMs() < check.copyFailure.retryAtMs) throw check.copyFailure.error;
    try {
      await copy();
    } catch (error) {
      if (isPermanent(error)) check.copyFailure = { error, retryAtMs: clock.monotonicMs() + copyRetryMs };
      throw error;
    }
    if (admin.cells.some(({ name }) => cells.goneCellNames.includes(name)))
      throw new Error('a cell was marked as gone during the copy');
  }

  async #waitAtMost(timeoutMs: number, work: Promise<unknown>): Promise<void> {
    const timer = new Sleeper(this.#options.clock);
    await Promise.race([work, timer.sleep(timeoutMs)]);
    timer.wake();
  }
}

const fetchSummary = (cell: CellClient, consistency: 'linearizable' | 'stale'): Promise<VisibleSummary> =>
  cell
    .requestJson<CellSummary>({ path: `${routes.getCellSummary.path}?consistency=${consistency}` })
    .catch((error: unknown) => {
      if (!isDenied(error)) throw error;
      return cell.requestJson<VisibleSummary>({ path: `/readyz?cellSummary=${consistency}` });
    });

const isDenied = (error: unknown): boolean =>
  error instanceof QuorateError && (error.code === 'unauthenticated' || error.code === 'forbidden');

function formatAdvice(error: Error): string {
  if (error instanceof GoneCellsError) return error.message;
  return isDenied(error) ? `the gateway may not copy them, so ${syncHint}` : 'see the log of the gateway';
}

/** The error is retryable, so that exporters keep their spans. */
const createAdmissionError = ({ name }: Cell, advice: string): QuorateError =>
  new QuorateError(
    'unavailable',
    `cell ${name} accepts no exports until it has the deletions and legal holds of the other cells: ${advice}`,
  );
