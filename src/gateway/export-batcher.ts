/**
 * Batches small exports into one request, because a request costs a node far more than the spans of a small export.
 * Concatenated protobuf messages form a single message with the spans of all of them. The gateway does not build
 * blocks: a node would have to validate such blocks, which takes as long as building them.
 *
 * As with group commit on a node, exports accumulate while the previous batch is in flight, and then wait briefly for
 * the next exports of the clients that were just acknowledged. A lone client never waits.
 *
 * An export is batched only if a node would accept all of it, so a response that concerns one client reaches only that
 * client. If a member does not accept a batch in full, for example because its limits are lower, each export is resent
 * separately and gets its own response. Reads deduplicate any spans that this stores twice.
 */
import type { Acknowledgement } from '../api/otlp/ingest-pipeline.ts';
import { limits } from '../common/limits.ts';
import { walkExportSync } from '../otlp/walk.ts';
import { WireError } from '../otlp/wire.ts';
import type { Clock } from '../platform/clock.ts';
import { BatchDelayEstimator } from '../platform/batch-delay-estimator.ts';
import { isRetryable } from './upstream-errors.ts';

export interface ExportBatcherOptions {
  readonly clock: Clock;
  /** Sends one request to a member, and resolves with its acknowledgement. */
  readonly send: (request: Uint8Array, onProgress?: () => void) => Promise<Acknowledgement>;
}

interface QueuedExport {
  readonly request: Uint8Array;
  readonly onProgress: (() => void) | undefined;
  readonly resolve: (acknowledgement: Promise<Acknowledgement>) => void;
}

const timerResolutionMs = 0.5;

/** One instance serves clients with the same credentials, because a node checks permissions and limits per request. */
export class ExportBatcher {
  readonly #options: ExportBatcherOptions;
  readonly #delayEstimator: BatchDelayEstimator;
  #queue: QueuedExport[] = [];
  #queuedBytes = 0;
  /** The latest time at which the queue is flushed. */
  #flushDeadlineMs = 0;
  /** Number of batches that await a response. */
  #inFlightBatchCount = 0;
  /** Until this time, exports are sent without batching. */
  #batchingDisabledUntilMs = -Infinity;
  #timer: { readonly dueMs: number; readonly cancel: () => void } | null = null;

  constructor(options: ExportBatcherOptions) {
    this.#options = options;
    this.#delayEstimator = new BatchDelayEstimator(options.clock);
  }

  /**
   * Sends an export, possibly as part of a batch. The result is the same as if `send` had been called for this export
   * alone.
   */
  write(request: Uint8Array, onProgress?: () => void): Promise<Acknowledgement> {
    const { clock, send } = this.#options;
    if (
      request.length >= limits.smallWriteBytes ||
      clock.monotonicMs() < this.#batchingDisabledUntilMs ||
      !canBatch(request)
    )
      return send(request, onProgress);
    return new Promise((resolve) => {
      if (this.#queue.length === 0) this.#flushDeadlineMs = clock.monotonicMs() + limits.exportBatchDelayMsMax;
      this.#queue.push({ request, onProgress, resolve });
      this.#queuedBytes += request.length;
      this.#delayEstimator.recordArrival();
      this.#scheduleFlush();
    });
  }

  #scheduleFlush(): void {
    if (this.#queue.length === 0) return;
    const { clock } = this.#options;
    const remainingMs = this.#flushDeadlineMs - clock.monotonicMs();
    const waitMs =
      this.#inFlightBatchCount > 0 ? remainingMs : Math.min(remainingMs, this.#delayEstimator.remainingWaitMs);
    if (waitMs <= 0 || this.#queuedBytes >= limits.exportBatchBytesTarget) {
      void this.#flush();
      return;
    }
    // Most exports do not move the time of the flush, and a new timer would cost as much as walking them.
    const dueMs = this.#flushDeadlineMs - remainingMs + waitMs;
    if (Math.abs(dueMs - (this.#timer?.dueMs ?? Infinity)) < timerResolutionMs) return;
    this.#timer?.cancel();
    this.#timer = { dueMs, cancel: clock.after(waitMs, () => void this.#flush()) };
  }

  async #flush(): Promise<void> {
    this.#timer?.cancel();
    this.#timer = null;
    const batch = this.#queue;
    this.#queue = [];
    this.#queuedBytes = 0;
    this.#inFlightBatchCount += 1;
    const { clock, send } = this.#options;
    const requests = batch.map(({ request }) => request);
    const response = send(requests.length === 1 ? (requests[0] as Uint8Array) : Buffer.concat(requests), () => {
      for (const { onProgress } of batch) onProgress?.();
    });
    // A retryable error can be returned to every client in the batch.
    const canShareResponse = (await response.then(isFullSuccess, isRetryable)) || batch.length === 1;
    if (!canShareResponse) this.#batchingDisabledUntilMs = clock.monotonicMs() + limits.unbatchedPeriodMs;
    for (const { request, onProgress, resolve } of batch)
      resolve(canShareResponse ? response : send(request, onProgress));
    this.#inFlightBatchCount -= 1;
    this.#delayEstimator.recordAcknowledged(batch.length);
    this.#scheduleFlush();
  }
}

const isFullSuccess = ({ rejectedSpans, message }: Acknowledgement): boolean => rejectedSpans === 0 && message === '';

/** Whether a node would accept every span of the export without a warning. */
function canBatch(request: Uint8Array): boolean {
  try {
    const { spanCount, rejected, scopes } = walkExportSync(request, limits);
    const resourceAndScopeBytes = scopes.reduce(
      (sum, { resourceBytes, scopeBytes }) => sum + resourceBytes.length + scopeBytes.length,
      0,
    );
    // A node exempts small requests from `sharedRatioMax`, but a batch of such exports may be too large to be exempt.
    return spanCount > 0 && rejected.count === 0 && resourceAndScopeBytes <= limits.sharedRatioMax * request.length;
  } catch (error) {
    if (error instanceof WireError) return false;
    throw error;
  }
}
