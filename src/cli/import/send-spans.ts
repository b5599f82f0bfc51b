/**
 * Sends exports to a cluster concurrently, and retries each until it is acknowledged. Acknowledgments are processed in
 * the order of the exports, so that an import can resume after the last one.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { pluralize } from '../../common/format.ts';
import { MiB } from '../../common/units.ts';
import { splitTraces } from '../../otlp/regroup-spans.ts';
import type { Signal } from '../../otlp/constants.ts';
import { restoreLogs } from '../../otlp/logs/restore-logs.ts';
import { splitByScope } from '../../otlp/logs/scoped-spans.ts';
import { Backoff } from '../../platform/backoff.ts';
import { runSync } from '../../platform/executor.ts';
import { CommandError } from '../command.ts';
import { countRejectedSpans, incrementCount, tryWalkExport } from './to-otlp.ts';
import { selectNextNode } from '../client/node-selection.ts';
import { postExport, readRejection, readStatusMessage } from '../client/post-export.ts';
import { splitBySignal } from './log-exports.ts';

const targetRequestBytes = MiB;
/** Nodes accept much larger requests, but proxies in front of them may not. */
const maxRequestBytes = 4 * targetRequestBytes;
const concurrency = 4;
const minBackoffMs = 250;
const maxBackoffMs = 5_000;
/** Bounds the memory used to count distinct traces. */
const maxCountedTraces = 1_000_000;

export interface SenderOptions {
  readonly url: string;
  readonly sendsLogs: boolean;
  /** How long to keep retrying while the cluster is unavailable. */
  readonly maxOutageMs: number;
  /** Called with the reason before an export is retried. */
  readonly onRetry: (reason: string) => void;
}

interface InFlightBatch {
  readonly acknowledgment: Promise<void>;
  /** Called in order, once the batch is acknowledged. */
  readonly callbacks: readonly (() => void)[];
}

export class SpanSender {
  readonly #options: SenderOptions;
  #url: string;
  readonly #traceIds = new Set<string>();
  readonly #inFlightBatches: InFlightBatch[] = [];
  #bufferedRequests: Uint8Array[] = [];
  #bufferedBytes = 0;
  #callbacks: (() => void)[] = [];
  readonly acknowledgedCounts: Record<Signal, number> = { traces: 0, logs: 0 };
  /** The number of permanently rejected spans and log records, by reason. */
  readonly rejectedCounts: Readonly<Record<Signal, Map<string, number>>> = { traces: new Map(), logs: new Map() };

  constructor(options: SenderOptions) {
    this.#options = options;
    this.#url = options.url;
  }

  /** The number of distinct traces, formatted for display. Counting stops at `maxCountedTraces`. */
  get traceCountText(): string {
    return this.#traceIds.size < maxCountedTraces
      ? pluralize(this.#traceIds.size, 'trace')
      : `more than ${pluralize(maxCountedTraces, 'trace')}`;
  }

  /**
   * Resolves when there is capacity for more. `onAcknowledged` is called once these exports and all earlier ones are
   * acknowledged.
   */
  async add(requests: readonly Uint8Array[], onAcknowledged: () => void): Promise<void> {
    this.#callbacks.push(onAcknowledged);
    for (const request of requests) {
      this.#bufferedRequests.push(request);
      this.#bufferedBytes += request.length;
    }
    if (this.#bufferedBytes >= targetRequestBytes) await this.#sendBuffered();
  }

  /** Resolves when everything is acknowledged. */
  async flush(): Promise<void> {
    await this.#sendBuffered();
    while (this.#inFlightBatches.length > 0) await this.#awaitOldestBatch();
  }

  async #sendBuffered(): Promise<void> {
    const [exports, callbacks] = [this.#bufferedRequests, this.#callbacks];
    this.#bufferedRequests = [];
    this.#callbacks = [];
    this.#bufferedBytes = 0;
    const { traces, logs } = splitBySignal(exports);
    const acknowledgment = this.#deliverExports('traces', traces).then(() =>
      this.#deliverExports('logs', this.#options.sendsLogs ? logs : []),
    );
    // Prevents an unhandled rejection, because the promise is awaited only later.
    acknowledgment.catch(() => undefined);
    this.#inFlightBatches.push({ acknowledgment, callbacks });
    if (this.#inFlightBatches.length >= concurrency) await this.#awaitOldestBatch();
  }

  async #awaitOldestBatch(): Promise<void> {
    const oldestBatch = this.#inFlightBatches.shift();
    await oldestBatch?.acknowledgment;
    for (const callback of oldestBatch?.callbacks ?? []) callback();
  }

  async #deliverExports(signal: Signal, exports: readonly Uint8Array[]): Promise<void> {
    if (exports.length === 0) return;
    // Concatenated protobuf messages form a single message.
    const mergedRequest = exports.length === 1 ? (exports[0] as Uint8Array) : Buffer.concat(exports);
    if (mergedRequest.length > maxRequestBytes) this.#recordInvalidSpans(mergedRequest);
    for (const request of runSync(splitTraces(mergedRequest, maxRequestBytes))) {
      const rejection = await this.#post(signal, request);
      if (rejection === null) continue;
      const spanCount = this.#countSpans(request);
      if (spanCount > 1) this.#recordInvalidSpans(request);
      // Bisect the request, so that one invalid span does not cause the others to be lost.
      const halves = runSync(splitTraces(request, request.length / 2));
      if (spanCount <= 1) incrementCount(this.rejectedCounts[signal], rejection, spanCount);
      else
        for (const part of halves.length > 1 ? halves : runSync(splitTraces(request, 1)))
          await this.#deliverExports(signal, [part]);
    }
  }

  /** Call this before splitting a request: `splitTraces` omits invalid spans, so the cluster cannot report them. */
  #recordInvalidSpans(request: Uint8Array): void {
    const walkedExport = tryWalkExport(request);
    if (walkedExport !== null) countRejectedSpans(this.rejectedCounts.traces, walkedExport.rejected);
  }

  #countSpans(request: Uint8Array): number {
    const walkedExport = tryWalkExport(request);
    return walkedExport === null ? 1 : walkedExport.spanCount + walkedExport.rejected.count;
  }

  /** Returns null once the request is acknowledged, or the reason for a permanent rejection. Throws CommandError. */
  async #post(signal: Signal, request: Uint8Array): Promise<string | null> {
    const { maxOutageMs, onRetry } = this.#options;
    const startMs = performance.now();
    const backoff = new Backoff(minBackoffMs, maxBackoffMs);
    const logs = signal === 'logs' ? runSync(restoreLogs(request, { keepsRepeatNumbers: true })) : null;
    const count =
      logs === null ? this.#countSpans(request) : splitByScope(logs).reduce((sum, { spans }) => sum + spans.length, 0);
    for (;;) {
      const url = this.#url;
      const result = await postExport(url, signal, logs ?? request);
      let reason: string;
      if (result instanceof Error) reason = result.message;
      else {
        const { status, body } = result;
        const rejection = readRejection(signal, count, result);
        if (rejection !== null) {
          this.acknowledgedCounts[signal] += count - rejection.count;
          countRejectedSpans(this.rejectedCounts[signal], { count: rejection.count, firstMessage: rejection.reason });
          this.#recordTraceIds(request);
          return null;
        }
        const message = readStatusMessage(body);
        const statusText = message === '' ? String(status) : `${status} (${message})`;
        reason = `${url} returned ${statusText}`;
        // The client has several tenants and has selected none, so every other request would fail too.
        if (status === 400 && reason.includes('--tenant')) throw new CommandError(reason);
        if (status === 400 || status === 413) return statusText;
        if (![408, 429, 500, 502, 503, 504].includes(status))
          throw new CommandError(
            `${reason}: ${status < 404 ? 'pass a token with the "write" role in --token-file' : 'set --url to the HTTP address of a Quorate node'}`,
          );
      }
      if (performance.now() - startMs > maxOutageMs)
        throw new CommandError(`${reason.replace(/\.$/, '')}; run the same command again later to resume`);
      onRetry(reason);
      await delay(backoff.nextDelayMs());
      // A rate limit applies to the client, which must not get a second quota from another node.
      if (result instanceof Error || result.status !== 429) this.#url = await selectNextNode(url);
    }
  }

  #recordTraceIds(request: Uint8Array): void {
    const walkedExport = tryWalkExport(request);
    if (walkedExport === null) return;
    const { spanCount, spans } = walkedExport;
    for (let row = 0; row < spanCount && this.#traceIds.size < maxCountedTraces; row += 1) {
      const offset = spans.traceIdOffset[row] as number;
      this.#traceIds.add(Buffer.from(request.buffer, request.byteOffset + offset, 16).toString('latin1'));
    }
  }
}
