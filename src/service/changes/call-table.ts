/**
 * Per-minute counts of calls, failures and slow calls, and sums of log2(duration), in a ring buffer. Each operation has
 * one row for all its calls and one for each `CallAttribute`. Memory is fixed: when the table is full, the rows with
 * the fewest calls are evicted. All tenants share the table, and those with the most rows lose rows first.
 */
import { limits } from '../../common/limits.ts';
import { defaultTenant } from '../../common/tenants.ts';
import { MiB } from '../../common/units.ts';
import { hashText } from '../../query/accumulators/distinct-sketch.ts';
import type { Visibility } from '../../query/visibility.ts';
import { invariant } from '../../raft/invariant.ts';
import type { StringAttribute, CallAttribute } from './watched-span.ts';

/** Three hours, plus a few earlier minutes as a baseline. */
export const retainedMinutes = 184;
const bytesPerMinute = 10;
/** Includes an estimate for the objects of a row. */
const rowBytes = retainedMinutes * bytesPerMinute + 128;
/** The part of the memory limit that is reserved for operations, attribute keys, outliers and incomplete traces. */
const overheadBytes = 2 * MiB;
const maxRows = Math.floor((limits.watchedCallsBytesMax - overheadBytes) / rowBytes);
const maxUint16 = 65_535;
/**
 * The first calls of an operation are not broken down by attribute. Otherwise span names that contain IDs would fill
 * the table with rows that are never used again.
 */
export const minCallsForBreakdown = 20;
/** The fraction of rows evicted at a time. */
const evictionFraction = 1 / 8;
/** The row of an outlier is new and small, so the most affected ones are exempt from eviction. */
const maxProtectedRows = 128;

/** The calls of one service that have the same name, kind and peer address. */
export interface WatchedOperation {
  /** The key in `CallTable.operations`. */
  readonly id: string;
  /** The hash of `id`. */
  readonly hash: number;
  /** Undefined for the default tenant. */
  readonly tenant?: string | undefined;
  readonly service: string;
  /** Null for the total of all requests to the service. */
  readonly name: string | null;
  readonly kind: number;
  /** The target of an outgoing call. */
  readonly peer: StringAttribute | null;
  /** True for requests that the service handles, and false for its outgoing calls. */
  readonly isRequest: boolean;
  readonly baseline: LatencyBaseline;
  /** The service that handles these calls, if it is instrumented too. */
  callee: string | null;
  /** The total of all requests to the service, if this operation contributes to it. */
  readonly serviceTotal: WatchedOperation | null;
  /** Keyed by attribute ID. The key '' holds all calls. */
  readonly rows: Map<string, SeriesRow>;
  callCount: number;
  /** The failed and the slow calls among `callCount`. */
  readonly affectedCounts: { failed: number; slow: number };
  /** False if the operation has never had the row of an outlier. */
  hasOutliers: boolean;
  isEvicted: boolean;
}

/** The identity of an operation. */
export type OperationLabels = Pick<WatchedOperation, 'tenant' | 'service' | 'name' | 'kind' | 'peer' | 'isRequest'>;

export interface SeriesRow {
  readonly attribute: CallAttribute | null;
  readonly slot: number;
  /** The failed or slow calls that showed an outlier to be one. They precede its row, which therefore lacks them. */
  readonly missedCalls?: number;
}

export interface CallObservation {
  readonly minute: number;
  readonly hasFailed: boolean;
  readonly isSlow: boolean;
  readonly durationMs: number;
}

/** The minutes [start, end). */
export interface MinuteRange {
  readonly start: number;
  readonly end: number;
}

/** Cumulative sums over minutes: `x[b] - x[a]` is the total for the minutes [a, b). */
export interface PrefixSums {
  readonly calls: Float64Array;
  readonly failed: Float64Array;
  readonly slow: Float64Array;
  /** Sums of log2(duration in ms), for geometric means. */
  readonly logDuration: Float64Array;
}

/** Calls, failed calls and slow calls. */
const columnCount = 3;

export class CallTable {
  readonly operations = new Map<string, WatchedOperation>();
  /** Indexed by minute, then column, then slot, so that an expired minute is one contiguous range to clear. */
  readonly #counts = new Uint16Array(retainedMinutes * columnCount * maxRows);
  readonly #logDurations = new Float32Array(retainedMinutes * maxRows);
  readonly #freeSlots = Array.from({ length: maxRows }, (_, slot) => maxRows - 1 - slot);
  /** The last minute that may have calls, counted from the Unix epoch. */
  #lastMinute = -1;

  /** Returns the tenants in which a visible service has calls, sorted by name. */
  listTenants(visibility: Visibility): string[] {
    return [...new Set(this.listOperations(visibility).map(({ tenant = defaultTenant }) => tenant))].toSorted();
  }

  listOperations(visibility: Visibility): WatchedOperation[] {
    return [...this.operations.values()].filter(({ tenant, service }) => visibility.allowsService(service, tenant));
  }

  /** Returns the first minute in which a visible service has calls, or the minute after the last if there is none. */
  findFirstMinute(visibility: Visibility): number {
    const slots = this.listOperations(visibility).flatMap(({ rows }) => rows.get('')?.slot ?? []);
    for (let minute = Math.max(0, this.#lastMinute - retainedMinutes + 1); minute <= this.#lastMinute; minute += 1) {
      const index = (minute % retainedMinutes) * columnCount * maxRows;
      if (slots.some((slot) => this.#counts[index + slot] !== 0)) return minute;
    }
    return this.#lastMinute + 1;
  }

  /** Advances the ring buffer, clearing the minutes that expire. */
  advanceTo(minute: number): void {
    if (minute <= this.#lastMinute) return;
    const firstNewMinute = Math.max(this.#lastMinute + 1, minute - retainedMinutes + 1);
    for (let clearedMinute = firstNewMinute; clearedMinute <= minute; clearedMinute += 1) {
      const index = clearedMinute % retainedMinutes;
      this.#counts.fill(0, index * columnCount * maxRows, (index + 1) * columnCount * maxRows);
      this.#logDurations.fill(0, index * maxRows, (index + 1) * maxRows);
    }
    this.#lastMinute = minute;
  }

  /** Whether the minute is within the ring buffer. Spans can arrive late or come from a wrong clock. */
  coversMinute(minute: number): boolean {
    return minute <= this.#lastMinute && minute > this.#lastMinute - retainedMinutes;
  }

  getOperation(labels: OperationLabels): WatchedOperation {
    const { tenant, service, name, kind, peer, isRequest } = labels;
    const id = `${tenant ?? ''}\0${service}\0${kind}\0${name ?? '\0'}\0${peer?.value ?? ''}`;
    const existing = this.operations.get(id);
    if (existing !== undefined) return existing;
    const isNamedRequest = isRequest && name !== null;
    const serviceTotal = isNamedRequest
      ? this.getOperation({ tenant, service, name: null, kind: 0, peer: null, isRequest })
      : null;
    const initialState = { baseline: new LatencyBaseline(), callee: null, rows: new Map(), callCount: 0 };
    const operation: WatchedOperation = {
      ...labels,
      id,
      hash: hashText(id),
      serviceTotal,
      ...initialState,
      affectedCounts: { failed: 0, slow: 0 },
      hasOutliers: false,
      isEvicted: false,
    };
    this.operations.set(id, operation);
    return operation;
  }

  /** Counts the call in the operation's total row, and in the row of each attribute. */
  add(requestedOperation: WatchedOperation, attributes: readonly CallAttribute[], call: CallObservation): void {
    invariant(this.coversMinute(call.minute), "the minute must be within the table's range");
    // The operation may have been evicted since the caller obtained it.
    const operation = requestedOperation.isEvicted ? this.getOperation(requestedOperation) : requestedOperation;
    operation.callCount += 1;
    if (call.hasFailed) operation.affectedCounts.failed += 1;
    if (call.isSlow) operation.affectedCounts.slow += 1;
    const logDuration = Math.log2(Math.max(call.durationMs, minDurationMs));
    this.#addToRow(this.#getRow(operation, null), call, logDuration);
    if (operation.callCount > minCallsForBreakdown)
      for (const attribute of attributes) this.#addToRow(this.#getRow(operation, attribute), call, logDuration);
  }

  /** Starts to count the calls with this value. Does nothing if the operation has been evicted. */
  addOutlierRow(operation: WatchedOperation, attribute: CallAttribute, missedCalls: number): void {
    if (operation.isEvicted) return;
    operation.hasOutliers = true;
    const row = this.#getRow(operation, attribute);
    if (operation.rows.get(attribute.id) === row)
      operation.rows.set(attribute.id, { ...row, attribute, missedCalls: missedCalls + (row.missedCalls ?? 0) });
  }

  #addToRow({ slot }: SeriesRow, { minute, hasFailed, isSlow }: CallObservation, logDuration: number): void {
    const index = (minute % retainedMinutes) * columnCount * maxRows + slot;
    const calls = this.#counts[index] as number;
    if (calls === maxUint16) return;
    this.#counts[index] = calls + 1;
    if (hasFailed) this.#counts[index + maxRows] = (this.#counts[index + maxRows] as number) + 1;
    if (isSlow) this.#counts[index + 2 * maxRows] = (this.#counts[index + 2 * maxRows] as number) + 1;
    const logDurationIndex = (minute % retainedMinutes) * maxRows + slot;
    this.#logDurations[logDurationIndex] = (this.#logDurations[logDurationIndex] as number) + logDuration;
  }

  #getRow(operation: WatchedOperation, attribute: CallAttribute | null): SeriesRow {
    if (operation.isEvicted) return this.#getRow(this.getOperation(operation), attribute);
    const id = attribute === null ? '' : attribute.id;
    const existing = operation.rows.get(id);
    if (existing !== undefined) return existing;
    if (this.#freeSlots.length === 0) {
      this.#evictSmallestRows();
      return this.#getRow(operation, attribute);
    }
    const slot = this.#freeSlots.pop();
    invariant(slot !== undefined, 'no free slot for a row');
    const row = { attribute, slot };
    operation.rows.set(id, row);
    return row;
  }

  #evictSmallestRows(): void {
    const protectedRows = this.#findProtectedRows();
    const weigh = (row: SeriesRow): number =>
      protectedRows.has(row) ? Number.MAX_SAFE_INTEGER : this.#sumColumn(row.slot, 0);
    const rows = [...this.operations.values()].flatMap((operation) =>
      [...operation.rows].map(([key, row]) => ({ operation, key, row, calls: weigh(row) })),
    );
    // On a tie, evict an operation's total row last.
    rows.sort((a, b) => a.calls - b.calls || (a.key === '' ? 1 : 0) - (b.key === '' ? 1 : 0));
    // A row's rank is the number of larger rows of its tenant, so a busy tenant cannot evict a quiet tenant's few rows.
    const rankedRows = [...Map.groupBy(rows, ({ operation }) => operation.tenant).values()]
      .flatMap((tenantRows) => tenantRows.map((row, index) => ({ ...row, rank: tenantRows.length - 1 - index })))
      .sort((a, b) => b.rank - a.rank);
    for (const { operation, key, row } of rankedRows.slice(0, Math.ceil(maxRows * evictionFraction))) {
      operation.rows.delete(key);
      this.#freeRow(row);
    }
    for (const operation of this.operations.values()) if (!operation.rows.has('')) this.#evictOperation(operation);
  }

  #evictOperation(operation: WatchedOperation): void {
    for (const row of operation.rows.values()) this.#freeRow(row);
    operation.rows.clear();
    operation.isEvicted = true;
    this.operations.delete(operation.id);
  }

  #freeRow({ slot }: SeriesRow): void {
    this.#freeSlots.push(slot);
    for (let index = 0; index < retainedMinutes * columnCount; index += 1) this.#counts[index * maxRows + slot] = 0;
    for (let index = 0; index < retainedMinutes; index += 1) this.#logDurations[index * maxRows + slot] = 0;
  }

  #findProtectedRows(): ReadonlySet<SeriesRow> {
    const outliers = [...this.operations.values()]
      .flatMap(({ rows }) => [...rows.values()].filter(({ attribute }) => attribute?.source === 'outlier'))
      .map((row) => {
        const affectedCalls = Math.max(this.#sumColumn(row.slot, 1), this.#sumColumn(row.slot, 2));
        // Counting one more call of each kind ranks a row without calls yet above one that has returned to normal.
        return { row, rate: (affectedCalls + 1) / (this.#sumColumn(row.slot, 0) + 2) };
      })
      .sort((a, b) => b.rate - a.rate);
    return new Set(outliers.slice(0, maxProtectedRows).map(({ row }) => row));
  }

  #sumColumn(slot: number, column: number): number {
    let calls = 0;
    for (let index = 0; index < retainedMinutes; index += 1)
      calls += this.#counts[(index * columnCount + column) * maxRows + slot] as number;
    return calls;
  }

  /** Computes the sums for the minutes [startMinute, endMinute), overwriting `target`. */
  computePrefixSums(
    { slot }: SeriesRow,
    startMinute: number,
    endMinute: number,
    target = createPrefixSums(endMinute - startMinute),
  ): PrefixSums {
    const { calls, failed, slow, logDuration } = target;
    for (let step = 0; step < endMinute - startMinute; step += 1) {
      const ringIndex = (startMinute + step) % retainedMinutes;
      const index = ringIndex * columnCount * maxRows + slot;
      calls[step + 1] = (calls[step] as number) + (this.#counts[index] as number);
      failed[step + 1] = (failed[step] as number) + (this.#counts[index + maxRows] as number);
      slow[step + 1] = (slow[step] as number) + (this.#counts[index + 2 * maxRows] as number);
      logDuration[step + 1] =
        (logDuration[step] as number) + (this.#logDurations[ringIndex * maxRows + slot] as number);
    }
    return target;
  }
}

export function createPrefixSums(minuteCount: number): PrefixSums {
  const [calls, failed, slow, logDuration] = Array.from({ length: 4 }, () => new Float64Array(minuteCount + 1));
  return { calls, failed, slow, logDuration } as PrefixSums;
}

export const copyPrefixSums = ({ calls, failed, slow, logDuration }: PrefixSums): PrefixSums => ({
  calls: calls.slice(),
  failed: failed.slice(),
  slow: slow.slice(),
  logDuration: logDuration.slice(),
});

const minDurationMs = 0.001;

const slowQuantile = 0.95;
const intervalMinutes = 5;
/** An interval is extended until it has this many samples. */
const minSamples = 20;
/** Further calls in an interval are ignored. */
const maxSamples = 512;
/** Three hours of five-minute intervals. */
const retainedIntervals = 36;

/**
 * Estimates the normal p95 latency of an operation, as the median of the p95 values of five-minute intervals. The
 * median keeps a few slow minutes from raising the baseline.
 */
class LatencyBaseline {
  /** A call that takes longer is slow. Infinite until there are enough samples. */
  slowThresholdMs = Infinity;
  readonly #intervalP95sMs: number[] = [];
  #samplesMs: number[] = [];
  #currentInterval = 0;

  add(durationMs: number, minute: number): void {
    const interval = Math.floor(minute / intervalMinutes);
    if (
      this.#samplesMs.length >= minSamples &&
      (interval !== this.#currentInterval || this.#intervalP95sMs.length === 0)
    )
      this.#closeInterval();
    this.#currentInterval = interval;
    if (this.#samplesMs.length < maxSamples) this.#samplesMs.push(durationMs);
  }

  #closeInterval(): void {
    const sorted = this.#samplesMs.sort((a, b) => a - b);
    this.#intervalP95sMs.push(sorted[Math.floor(slowQuantile * sorted.length)] as number);
    if (this.#intervalP95sMs.length > retainedIntervals) this.#intervalP95sMs.shift();
    this.#samplesMs = [];
    const thresholds = this.#intervalP95sMs.toSorted((a, b) => a - b);
    this.slowThresholdMs = thresholds[Math.floor((thresholds.length - 1) / 2)] as number;
  }
}
