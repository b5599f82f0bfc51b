/**
 * Routes spans and log records to the home cell of their trace, so that each cell can count, retain and evaluate whole
 * traces. At most one cell stores a span without the failover flag, which gives counts true bounds (rules GW1 and GW2 in
 * docs/protocol.md).
 *
 * Availability comes first: if the owner of a trace is down, full or slow, its spans fail over to the next cell in the
 * trace's rendezvous order, and a metric counts them. An export is acknowledged only after all its parts are.
 */
import type { Acknowledgement } from '../api/otlp/ingest-pipeline.ts';
import type { ServerMetrics } from '../api/metrics/server-metrics.ts';
import { type ClientLimits, limits } from '../common/limits.ts';
import type { SpanLimits } from '../otlp/span-limits.ts';
import { type WalkedExport, walkExport } from '../otlp/walk.ts';
import { WireError } from '../otlp/wire.ts';
import type { Clock } from '../platform/clock.ts';
import type { Executor } from '../platform/executor.ts';
import { raceWithIdleTimer } from '../platform/timers.ts';
import { computeFingerprintAt, type Fingerprint } from '../store/blocks/fingerprint.ts';
import { toDataView } from '../store/record.ts';
import type { RoutingPolicy } from '../config/gateway-flags.ts';
import { crc32 } from '../platform/digest.ts';
import type { Cell } from './cell.ts';
import type { CellPool } from './cells.ts';
import { formatLayout, parseLayout } from './routing-layout.ts';
import { createCellSelector } from './rendezvous-hash.ts';
import { createSplitLimits, extractSpans, runExportJob } from './split-export.ts';
import { awaitAllParts, isRetryable } from './upstream-errors.ts';
import { unknownLayout } from '../common/routing-history.ts';

export type RoutedCell = Pick<
  Cell,
  'name' | 'weight' | 'canAcceptSpans' | 'inFlightCount' | 'mayNeedWholeTraces' | 'routingKnownFromMs' | 'request'
>;

/**
 * Sends an export to one cell. `isFailover` is true if another cell may have stored these spans. `onProgress` is called
 * while the export is still arriving.
 */
export type SendPart = (
  part: Uint8Array,
  cell: RoutedCell,
  isFailover: boolean,
  onProgress?: () => void,
) => Promise<Acknowledgement>;

export interface TraceRouterOptions {
  readonly clock: Clock;
  readonly executor: Pick<Executor, 'run'>;
  readonly metrics: Pick<ServerMetrics, 'registerLabeledCounter' | 'registerGauge' | 'countSpans'>;
  readonly limits: Pick<ClientLimits, 'spansPerRequestMax'>;
  readonly policy: RoutingPolicy;
  readonly cells: Readonly<Record<'all' | 'writable', readonly RoutedCell[]>> & Pick<CellPool, 'routingHistory'>;
}

/** One export on its way to the cells. */
interface Delivery {
  readonly request: Uint8Array;
  readonly walkedExport: WalkedExport;
  /** The cells that were writable when the export arrived. */
  readonly cells: readonly RoutedCell[];
  readonly send: SendPart;
  /** Whether another layout may have sent one of these spans to a different cell. Absent for log records. */
  readonly hasMoved?: (home: RoutedCell, rows: readonly number[]) => boolean;
}

const spansPerYield = 4_096;
/** How long a layout counts as in use after its last known use. This covers the probe interval and clock skew. */
const layoutMarginMs = 60_000;
const msPerHighWord = 2 ** 32 / 1e6;
/** With `--routing load`, a cell is busy if it has this many times the requests of the least busy cell, plus one. */
const busyLoadFactor = 2;

export class TraceRouter {
  readonly #options: TraceRouterOptions;
  readonly #startMs: number;
  readonly #spanLimits: SpanLimits;
  /** Keyed by the name of the cell that owns the spans. */
  readonly #failoverSpanCounts = new Map<string, number>();

  constructor(options: TraceRouterOptions) {
    const { cells, metrics } = options;
    this.#options = options;
    this.#startMs = options.clock.nowMs();
    this.#spanLimits = createSplitLimits(options.limits);
    metrics.registerGauge(
      'quorate_gateway_trace_routing',
      '1 while this gateway routes spans by trace ID, and 0 while it routes by load or has only one writable cell.',
      () => Number(this.isRequired),
    );
    metrics.registerLabeledCounter(
      'cell',
      'quorate_gateway_failover_spans_total',
      'Spans and log records that belong in this cell by trace ID, but were sent to another one because it was down, full or slow.',
      () => Object.fromEntries([...cells.writable.map(({ name }) => [name, 0] as const), ...this.#failoverSpanCounts]),
    );
  }

  /** Whether exports must be routed by trace ID. */
  get isRequired(): boolean {
    const { cells, policy } = this.#options;
    return cells.writable.length > 1 && (policy === 'trace' || this.needsWholeTraces);
  }

  /** A cell applies trace alert rules and per-service --archive-keep rules only to its own spans. */
  get needsWholeTraces(): boolean {
    const { writable } = this.#options.cells;
    return writable.length > 1 && writable.some((cell) => cell.mayNeedWholeTraces);
  }

  get #routesByLoad(): boolean {
    return this.#options.cells.writable.length > 1 && !this.isRequired;
  }

  get layout(): string {
    return formatLayout(this.#routesByLoad ? 'load' : 'trace', this.#options.cells.writable);
  }

  /** Records a use of the current layout, and returns the other layouts with the times of their last use. */
  #useLayout(): (readonly [layout: string, lastUsedMs: number])[] {
    const { layout } = this;
    const { cells, clock } = this.#options;
    cells.routingHistory.record(layout, clock.nowMs());
    if (cells.all.length < 2) return [];
    const otherLayouts = [...cells.routingHistory.lastUsedMsByLayout].filter(([other]) => other !== layout);
    // Any layout may have been used at a time that neither this gateway nor the nodes have a history of.
    const knownFromMs = Math.max(...cells.all.map((cell) => cell.routingKnownFromMs));
    return knownFromMs === 0 ? otherLayouts : [...otherLayouts, [unknownLayout, Math.min(knownFromMs, this.#startMs)]];
  }

  /**
   * Selects the cell for an export that `write` has not sent, by consistent hashing with bounded loads. A retry has the
   * same bytes, so it reaches the same cell through any gateway, unless that cell is busy.
   */
  placeExport(request: Uint8Array): { readonly cell: RoutedCell; readonly isFailover: boolean } {
    const { cells, clock } = this.#options;
    const home = createCellSelector(cells.writable)(crc32(request) as Fingerprint);
    const [leastBusy = home] = cells.writable
      .filter((cell) => cell.canAcceptSpans)
      .toSorted((a, b) => a.inFlightCount - b.inFlightCount);
    const isBusy = home.inFlightCount > busyLoadFactor * (leastBusy.inFlightCount + 1);
    const cell = home.canAcceptSpans && !isBusy ? home : leastBusy;
    const hasChanged = this.#useLayout().some(([, usedMs]) => clock.nowMs() - usedMs < limits.resendWindowMs);
    return { cell, isFailover: cell !== home || hasChanged || !this.#routesByLoad };
  }

  /**
   * Resolves with null, without sending anything, if the export must be sent whole: when routing by load, or if it is
   * malformed, has no valid span, or has more spans than the gateway may split.
   */
  async write(request: Uint8Array, send: SendPart): Promise<Acknowledgement | null> {
    if (this.#routesByLoad) return null;
    const {
      cells: { writable: cells },
      clock,
    } = this.#options;
    const otherLayouts = this.#useLayout();
    if (cells.length === 1 && otherLayouts.length === 0) return send(request, cells[0] as RoutedCell, false);
    const walkedExport = await this.#runJob(request, walkExport(request, this.#spanLimits)).catch((error: unknown) => {
      if (error instanceof WireError) return null;
      throw error;
    });
    if (walkedExport === null || walkedExport.spanCount === 0) return null;
    const { count, firstMessage, countsByReason } = walkedExport.rejected;
    // The nodes may have a higher limit than the gateway.
    if (countsByReason.has('spans-per-request') && !this.needsWholeTraces) return null;
    const { startTimeHigh, traceIdOffset } = walkedExport.spans;
    const hasMoved: Delivery['hasMoved'] = (home, rows) =>
      otherLayouts.some(([layout, usedMs]) => {
        const untilMs = usedMs + layoutMarginMs;
        // A span that started after a layout was last used cannot have been sent under it.
        const olderRows =
          clock.nowMs() < untilMs
            ? rows
            : rows.filter((row) => (startTimeHigh[row] as number) * msPerHighWord < untilMs);
        if (olderRows.length === 0) return false;
        const [findHome, view] = [parseLayout(layout), toDataView(request)];
        return olderRows.some(
          (row) => findHome(computeFingerprintAt(view, traceIdOffset[row] as number)) !== home.name,
        );
      });
    const acknowledgement = await this.#route({ request, walkedExport, send, cells, hasMoved });
    if (firstMessage === null) return acknowledgement;
    this.#options.metrics.countSpans(0, countsByReason);
    return { ...acknowledgement, rejectedSpans: acknowledgement.rejectedSpans + count, message: firstMessage };
  }

  /** Sends the valid spans or stored records of an export. The result does not include `walkedExport.rejected`. */
  async route(request: Uint8Array, walkedExport: WalkedExport, send: SendPart): Promise<Acknowledgement> {
    return this.#route({ request, walkedExport, send, cells: this.#options.cells.writable });
  }

  async #route(delivery: Delivery): Promise<Acknowledgement> {
    const { request, walkedExport } = delivery;
    const rows = Array.from({ length: walkedExport.spanCount }, (_, row) => row);
    const rowsByOwner = await this.#runJob(request, assignRows(delivery, rows, delivery.cells));
    return mergeAcknowledgements([...rowsByOwner].map(([owner, cellRows]) => this.#deliver(delivery, owner, cellRows)));
  }

  async #deliver(delivery: Delivery, owner: RoutedCell, rows: readonly number[]): Promise<Acknowledgement> {
    const otherCells = delivery.cells.filter((cell) => cell !== owner);
    const findAvailableCells = (): readonly RoutedCell[] => otherCells.filter((cell) => cell.canAcceptSpans);
    const failOver = async (cells: readonly RoutedCell[]): Promise<Acknowledgement> => {
      this.#failoverSpanCounts.set(owner.name, (this.#failoverSpanCounts.get(owner.name) ?? 0) + rows.length);
      const parts = await this.#runJob(delivery.request, assignRows(delivery, rows, cells));
      return mergeAcknowledgements([...parts].map(([cell, cellRows]) => this.#send(delivery, cell, cellRows, true)));
    };
    if (!owner.canAcceptSpans && findAvailableCells().length > 0) return failOver(findAvailableCells());

    const hasMoved = delivery.hasMoved?.(owner, rows) === true;
    if (otherCells.length === 0) return this.#send(delivery, owner, rows, hasMoved);
    const { result: ownerAttempt, resultOrIdle } = raceWithIdleTimer(
      this.#options.clock,
      limits.cellPatienceMs,
      (onProgress) => this.#send(delivery, owner, rows, hasMoved, onProgress),
    );
    try {
      const acknowledgement = await resultOrIdle;
      if (acknowledgement !== undefined) return acknowledgement;
    } catch (error) {
      // A rate-limited client gets no second quota in another cell.
      if (!isRetryable(error) || error.client !== null) throw error;
    }
    // The first request is not canceled: if a slow owner stores the spans after all, the trace stays complete in that
    // cell.
    const failoverAttempt = failOver(findAvailableCells().length > 0 ? findAvailableCells() : otherCells);
    return Promise.any([ownerAttempt, failoverAttempt]).catch(() => failoverAttempt);
  }

  async #send(
    { request, walkedExport, send }: Delivery,
    cell: RoutedCell,
    rows: readonly number[],
    isFailover: boolean,
    onProgress?: () => void,
  ): Promise<Acknowledgement> {
    if (rows.length === walkedExport.spanCount && walkedExport.rejected.count === 0)
      return send(request, cell, isFailover, onProgress);
    const acknowledgement = await send(
      await this.#runJob(request, extractSpans(request, walkedExport, rows)),
      cell,
      isFailover,
      onProgress,
    );
    // The node numbers spans within its part, so translate that to their position in the client's export.
    const message = acknowledgement.message.replace(
      /^span (\d+):/,
      (_, position: string) => `span ${rows[Number(position)] ?? position}:`,
    );
    return { ...acknowledgement, message };
  }

  #runJob<Result>(request: Uint8Array, job: Iterator<void, Result, void>): Promise<Result> {
    return runExportJob(this.#options.executor, request, job);
  }
}

/** Groups the rows (span indexes in the export) by the cell that ranks highest for their trace. */
function* assignRows(
  { request, walkedExport }: Delivery,
  rows: readonly number[],
  cells: readonly RoutedCell[],
): Generator<void, Map<RoutedCell, number[]>, void> {
  const selectCell = createCellSelector(cells);
  const view = toDataView(request);
  const rowsByCell = new Map<RoutedCell, number[]>();
  for (const [i, row] of rows.entries()) {
    const cell = selectCell(computeFingerprintAt(view, walkedExport.spans.traceIdOffset[row] as number));
    rowsByCell.getOrInsert(cell, []).push(row);
    if ((i + 1) % spansPerYield === 0) yield;
  }
  return rowsByCell;
}

/** Merges the acknowledgements of the parts of an export, and rejects if any part failed. */
async function mergeAcknowledgements(parts: readonly Promise<Acknowledgement>[]): Promise<Acknowledgement> {
  await awaitAllParts(parts);
  const acknowledgements = await Promise.all(parts);
  return {
    mode: acknowledgements.some(({ mode }) => mode === 'ap') ? 'ap' : 'cp',
    rejectedSpans: acknowledgements.reduce((sum, { rejectedSpans }) => sum + rejectedSpans, 0),
    message: acknowledgements.find(({ message }) => message !== '')?.message ?? '',
  };
}
