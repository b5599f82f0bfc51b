/**
 * Routes spans and log records to cells by trace ID. A cell applies per-service --archive-keep rules only to its own
 * spans, so a trace is retained in full only if one cell has all of it.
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
import { Sleeper } from '../platform/timers.ts';
import { computeFingerprintAt } from '../store/blocks/fingerprint.ts';
import type { Cell } from './cell.ts';
import { createCellSelector } from './rendezvous-hash.ts';
import { createSplitLimits, extractSpans, runExportJob } from './split-export.ts';
import { awaitAllParts, isRetryable } from './upstream-errors.ts';

export type RoutedCell = Pick<Cell, 'name' | 'weight' | 'canAcceptSpans' | 'mayHaveServiceRetention' | 'request'>;

/** Sends an export to one cell. `isFailover` is true if another cell may have stored these spans. */
export type SendPart = (part: Uint8Array, cell: RoutedCell, isFailover: boolean) => Promise<Acknowledgement>;

export interface TraceRouterOptions {
  readonly clock: Clock;
  readonly executor: Pick<Executor, 'run'>;
  readonly metrics: Pick<ServerMetrics, 'registerLabeledCounter' | 'registerGauge' | 'countSpans'>;
  readonly limits: Pick<ClientLimits, 'spansPerRequestMax'>;
  readonly cells: { readonly writable: readonly RoutedCell[] };
}

/** One export on its way to the cells. */
interface Delivery {
  readonly request: Uint8Array;
  readonly walkedExport: WalkedExport;
  /** The cells that were writable when the export arrived. */
  readonly cells: readonly RoutedCell[];
  readonly send: SendPart;
}

const spansPerYield = 4_096;

export class TraceRouter {
  readonly #options: TraceRouterOptions;
  readonly #spanLimits: SpanLimits;
  /** Keyed by the name of the cell that owns the spans. */
  readonly #failoverSpanCounts = new Map<string, number>();

  constructor(options: TraceRouterOptions) {
    const { cells, metrics } = options;
    this.#options = options;
    this.#spanLimits = createSplitLimits(options.limits);
    metrics.registerGauge(
      'quorate_gateway_trace_routing',
      '1 while this gateway routes spans by trace ID, because a cell has per-service --archive-keep rules or has not reported its rules yet.',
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
    const { writable } = this.#options.cells;
    return writable.length > 1 && writable.some((cell) => cell.mayHaveServiceRetention);
  }

  /**
   * Resolves with null, without sending anything, if the export is malformed or has no valid span. The caller can then
   * get the error from any node.
   */
  async write(request: Uint8Array, send: SendPart): Promise<Acknowledgement | null> {
    const walkedExport = await this.#runJob(request, walkExport(request, this.#spanLimits)).catch((error: unknown) => {
      if (error instanceof WireError) return null;
      throw error;
    });
    if (walkedExport === null || walkedExport.spanCount === 0) return null;
    const acknowledgement = await this.route(request, walkedExport, send);
    const { count, firstMessage, countsByReason } = walkedExport.rejected;
    if (firstMessage === null) return acknowledgement;
    this.#options.metrics.countSpans(0, countsByReason);
    return { ...acknowledgement, rejectedSpans: acknowledgement.rejectedSpans + count, message: firstMessage };
  }

  /** Sends the valid spans or stored records of an export. The result does not include `walkedExport.rejected`. */
  async route(request: Uint8Array, walkedExport: WalkedExport, send: SendPart): Promise<Acknowledgement> {
    const delivery = { request, walkedExport, send, cells: this.#options.cells.writable };
    const rows = Array.from({ length: walkedExport.spanCount }, (_, row) => row);
    const rowsByOwner = await this.#runJob(request, assignRows(delivery, rows, delivery.cells));
    return mergeAcknowledgements([...rowsByOwner].map(([owner, cellRows]) => this.#deliver(delivery, owner, cellRows)));
  }

  async #deliver(delivery: Delivery, owner: RoutedCell, rows: readonly number[]): Promise<Acknowledgement> {
    const otherCells = delivery.cells.filter((cell) => cell !== owner);
    const findAvailableCells = (): readonly RoutedCell[] => otherCells.filter((cell) => cell.canAcceptSpans);
    const failOver = async (cells: readonly RoutedCell[], isFailover: boolean): Promise<Acknowledgement> => {
      this.#failoverSpanCounts.set(owner.name, (this.#failoverSpanCounts.get(owner.name) ?? 0) + rows.length);
      const parts = await this.#runJob(delivery.request, assignRows(delivery, rows, cells));
      return mergeAcknowledgements(
        [...parts].map(([cell, cellRows]) => this.#send(delivery, cell, cellRows, isFailover)),
      );
    };
    if (!owner.canAcceptSpans && findAvailableCells().length > 0) return failOver(findAvailableCells(), false);

    const ownerAttempt = this.#send(delivery, owner, rows, false);
    if (otherCells.length === 0) return ownerAttempt;
    const hedgeTimer = new Sleeper(this.#options.clock);
    try {
      const acknowledgement = await Promise.race([ownerAttempt, hedgeTimer.sleep(limits.cellPatienceMs)]);
      if (acknowledgement !== undefined) return acknowledgement;
    } catch (error) {
      // A rate-limited client gets no second quota in another cell.
      if (!isRetryable(error) || error.client !== null) throw error;
    } finally {
      hedgeTimer.wake();
    }
    // The first request is not canceled: if a slow owner stores the spans after all, the trace stays complete in that
    // cell.
    const failoverAttempt = failOver(findAvailableCells().length > 0 ? findAvailableCells() : otherCells, true);
    return Promise.any([ownerAttempt, failoverAttempt]).catch(() => failoverAttempt);
  }

  async #send(
    { request, walkedExport, send }: Delivery,
    cell: RoutedCell,
    rows: readonly number[],
    isFailover: boolean,
  ): Promise<Acknowledgement> {
    if (rows.length === walkedExport.spanCount && walkedExport.rejected.count === 0)
      return send(request, cell, isFailover);
    const acknowledgement = await send(
      await this.#runJob(request, extractSpans(request, walkedExport, rows)),
      cell,
      isFailover,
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
  const view = new DataView(request.buffer, request.byteOffset, request.byteLength);
  const rowsByCell = new Map<RoutedCell, number[]>();
  for (const [i, row] of rows.entries()) {
    const cell = selectCell(computeFingerprintAt(view, walkedExport.spans.traceIdOffset[row] as number));
    const group = rowsByCell.get(cell);
    if (group === undefined) rowsByCell.set(cell, [row]);
    else group.push(row);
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
