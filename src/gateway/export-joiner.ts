/**
 * Sends small exports to a member as one. A request costs a node far more than the spans of a small export. An export is a
 * protobuf message, so two of them, one behind the other, are one message with the spans of both. A gateway does not build
 * blocks: a node would have to check blocks that come from a client, which takes as long as building them.
 *
 * As on a node, the next exports gather while the member stores those before them, and then wait for the clients that were
 * just answered. A client that sends alone never waits.
 *
 * An export joins others only if a node would take it whole. So an answer that concerns one client goes to that client alone.
 * If a member does not take joined exports as a whole, for example because its limits are lower, each is sent again by itself,
 * and gets its own answer. No span is shown twice because of that.
 */
import type { Acknowledgement } from '../api/otlp/intake.ts';
import { errorCodes, QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import { walkExportSync } from '../otlp/walk.ts';
import { WireError } from '../otlp/wire.ts';
import type { Clock } from '../platform/clock.ts';
import { BatchDelayEstimator } from '../platform/batch-delay-estimator.ts';

export interface ExportJoinerOptions {
  readonly clock: Clock;
  /** Sends one request to a member, and resolves with its acknowledgement. */
  readonly send: (request: Uint8Array) => Promise<Acknowledgement>;
}

interface Waiting {
  readonly request: Uint8Array;
  readonly answer: (acknowledgement: Promise<Acknowledgement>) => void;
}

/** For clients with the same rights: a node checks those of a request, and counts what the client sends. */
export class ExportJoiner {
  readonly #options: ExportJoinerOptions;
  readonly #clients: BatchDelayEstimator;
  #waiting: Waiting[] = [];
  #bytes = 0;
  /** When those that wait are sent at the latest. */
  #dueMs = 0;
  /** Requests without an answer. */
  #inFlight = 0;
  /** Until then each export goes by itself. */
  #apartUntilMs = -Infinity;
  #cancelWait = (): void => undefined;

  constructor(options: ExportJoinerOptions) {
    this.#options = options;
    this.#clients = new BatchDelayEstimator(options.clock);
  }

  /** Resolves and rejects as `send` does for this export. */
  async write(request: Uint8Array): Promise<Acknowledgement> {
    const { clock, send } = this.#options;
    if (request.length >= limits.smallBytes || clock.monotonicMs() < this.#apartUntilMs || !isWhole(request))
      return send(request);
    return new Promise((answer) => {
      if (this.#waiting.length === 0) this.#dueMs = clock.monotonicMs() + limits.joinMsMax;
      this.#waiting.push({ request, answer });
      this.#bytes += request.length;
      this.#clients.recordArrival();
      this.#sendSoon();
    });
  }

  #sendSoon(): void {
    if (this.#waiting.length === 0) return;
    const { clock } = this.#options;
    const leftMs = this.#dueMs - clock.monotonicMs();
    const waitMs = this.#inFlight > 0 ? leftMs : Math.min(leftMs, this.#clients.waitMs);
    this.#cancelWait();
    if (waitMs <= 0 || this.#bytes >= limits.joinedBytesTarget) void this.#send();
    else this.#cancelWait = clock.after(waitMs, () => void this.#send());
  }

  async #send(): Promise<void> {
    const exports = this.#waiting;
    this.#waiting = [];
    this.#bytes = 0;
    this.#inFlight += 1;
    const { clock, send } = this.#options;
    const requests = exports.map(({ request }) => request);
    const answering = send(requests.length === 1 ? (requests[0] as Uint8Array) : Buffer.concat(requests));
    const isForAll = (await answering.then(isFull, isTemporary)) || exports.length === 1;
    if (!isForAll) this.#apartUntilMs = clock.monotonicMs() + limits.apartMs;
    for (const { request, answer } of exports) answer(isForAll ? answering : send(request));
    this.#inFlight -= 1;
    this.#clients.recordAcknowledged(exports.length);
    this.#sendSoon();
  }
}

const isFull = ({ rejectedSpans, message }: Acknowledgement): boolean => rejectedSpans === 0 && message === '';

/** Whether each of the clients may send its export again. */
const isTemporary = (error: unknown): boolean => error instanceof QuorateError && errorCodes[error.code].retryable;

/** Whether a node would take every span, and has nothing to say about the export. */
function isWhole(request: Uint8Array): boolean {
  try {
    const { spanCount, rejected, scopes } = walkExportSync(request, limits);
    const sharedBytes = scopes.reduce(
      (sum, { resourceBytes, scopeBytes }) => sum + resourceBytes.length + scopeBytes.length,
      0,
    );
    // A node has more patience with one such export than with several in one request.
    const isRepetitive = sharedBytes > limits.sharedRatioMax * request.length;
    return spanCount > 0 && rejected.count === 0 && !isRepetitive;
  } catch (error) {
    if (error instanceof WireError) return false;
    throw error;
  }
}
