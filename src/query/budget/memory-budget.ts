/**
 * The memory for the key tables of all queries on a node or a gateway: groups, distinct values and the trace IDs of
 * joins. A table reports its size as it grows. Nothing waits for memory, so queries cannot deadlock.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';

/** The share of the budget up to which a table is always admitted, so that large queries cannot block small ones. */
const smallTableShare = 1 / 64;

/** The memory of one table. */
export interface MemoryReservation {
  /**
   * Returns false, and keeps the previous size, if `bytes` exceeds `tableBytesMax` or other tables have taken the rest
   * of the budget. In the second case, a query that gives up throws `createMemoryBusyError`.
   */
  readonly tryResize: (bytes: number) => boolean;
  readonly release: () => void;
}

/** One query's access to the budget. */
export interface QueryMemory {
  /** Half of the budget, so that a join and the aggregation of its traces fit together. */
  readonly tableBytesMax: number;
  /** Returns an empty reservation. */
  readonly reserve: () => MemoryReservation;
  /** Releases all reservations. They cannot grow afterward. */
  readonly release: () => void;
}

export const createMemoryBusyError = (): QuorateError =>
  new QuorateError('overloaded', 'other queries are using the memory for groups and joins: retry later', {
    limit: 'queryMemoryBytes',
  });

export class MemoryBudget {
  readonly #capacityBytes: number;
  #usedBytes = 0;

  constructor(capacityBytes: number = limits.queryMemoryBytes) {
    this.#capacityBytes = capacityBytes;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  open(): QueryMemory {
    const tableBytesMax = this.#capacityBytes / 2;
    const sizes = new Map<MemoryReservation, number>();
    let isReleased = false;
    const reserve = (): MemoryReservation => {
      const reservation: MemoryReservation = {
        tryResize: (bytes) => {
          const growth = bytes - (sizes.get(reservation) ?? 0);
          const isSmall = bytes <= smallTableShare * this.#capacityBytes;
          const isAvailable = growth <= 0 || isSmall || this.#usedBytes + growth <= this.#capacityBytes;
          if (isReleased || bytes > tableBytesMax || !isAvailable) return false;
          this.#usedBytes += growth;
          sizes.set(reservation, bytes);
          return true;
        },
        release: () => {
          this.#usedBytes -= sizes.get(reservation) ?? 0;
          sizes.delete(reservation);
        },
      };
      return reservation;
    };
    const release = (): void => {
      isReleased = true;
      for (const reservation of sizes.keys()) reservation.release();
    };
    return { tableBytesMax, reserve, release };
  }
}
