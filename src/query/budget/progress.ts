/** Tracks how far a long query has come. A query consists of scans, which are assumed to take equally long. */
import { limits } from '../../common/limits.ts';
import type { ProgressLine } from '../../common/query-progress.ts';
import type { Clock } from '../../platform/clock.ts';

/** Receives the share of one scan that is done, from 0 to 1. */
export type ScanProgress = (fraction: number) => void;

export class QueryProgress {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #startMs: number;
  readonly #wantsPartials: boolean;
  #expectedScans = 1;
  #startedScans = 0;
  #completedScans = 0;
  #fraction: number | null = null;
  #buildPartial: (() => Promise<object | null>) | null = null;
  #partial: object | null = null;
  #partialDueMs: number;

  constructor(clock: Pick<Clock, 'monotonicMs'>, wantsPartials = false) {
    this.#clock = clock;
    this.#startMs = clock.monotonicMs();
    this.#wantsPartials = wantsPartials;
    this.#partialDueMs = this.#startMs + limits.querySliceMs / 2;
  }

  /** Announces further scans. One is expected from the start. */
  expectScans(count: number): void {
    this.#expectedScans = Math.max(this.#expectedScans, this.#startedScans) + count;
  }

  /** A scan that is one of `n` parallel parts has the weight `1 / n`. */
  beginScan(weight = 1): ScanProgress {
    let reported = 0;
    this.#startedScans += weight;
    return (fraction) => {
      this.#completedScans += weight * (fraction - reported);
      reported = fraction;
    };
  }

  /** Replaces the estimate, for a query that knows its progress better than its scans do. It has no partial results. */
  setFraction(fraction: number): void {
    this.#fraction = fraction;
  }

  /** Sets the function that builds a response from the state so far. It may resolve with null to skip one. */
  setPartial(build: (() => Promise<object | null>) | null): void {
    this.#buildPartial = this.#wantsPartials && this.#fraction === null ? build : null;
  }

  /** A scan calls this whenever its state is consistent. */
  async updatePartial(): Promise<void> {
    if (this.#buildPartial === null || this.#clock.monotonicMs() < this.#partialDueMs) return;
    this.#partial = await this.#buildPartial();
    this.#partialDueMs = this.#clock.monotonicMs() + limits.querySliceMs;
  }

  /** Returns each partial result once. The figures are rounded, because they depend on the volume of other tenants. */
  takeLine(): ProgressLine {
    const share = Math.min(
      0.99,
      this.#fraction ?? this.#completedScans / Math.max(this.#expectedScans, this.#startedScans),
    );
    const elapsedMs = this.#clock.monotonicMs() - this.#startMs;
    const remainingMs = share < 0.01 ? null : 1_000 * Math.ceil((elapsedMs * (1 - share)) / share / 1_000);
    const partial = this.#partial;
    this.#partial = null;
    const progress = { fraction: Math.max(0, Math.floor(100 * share) / 100), remainingMs };
    return { isPart: true, progress, ...(partial && { partial }) };
  }
}
