/**
 * Sends exports to a cluster, several at a time, and again until they are acknowledged. Acknowledgements count in the order
 * of the exports, so that an import can go on behind the last one.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { MiB } from '../../common/units.ts';
import { splitTraces } from '../../otlp/regroup-spans.ts';
import { readExportResponse, readRpcStatus } from '../../otlp/responses.ts';
import { Backoff } from '../../platform/backoff.ts';
import { runToCompletion } from '../../platform/executor.ts';
import { CommandError } from '../command.ts';
import { createConnectionError, createNotANodeError } from '../client/fetch-json.ts';
import { getAuthHeaders } from '../client/credentials.ts';
import { count, walk } from './to-otlp.ts';

const protobuf = 'application/x-protobuf';
const requestBytes = MiB;
/** Nodes take far more, but proxies in front of them may not. */
const requestBytesMax = 4 * requestBytes;
const atOnce = 4;
const timeoutMs = 30_000;
const waitMsMin = 250;
const waitMsMax = 5_000;
/** The trace ids that are counted. */
const tracesMax = 1_000_000;

export interface SenderOptions {
  readonly url: string;
  /** How long a cluster may be away. */
  readonly awayMsMax: number;
  /** Called when the cluster did not take an export now, with the reason. */
  readonly onWait: (why: string) => void;
}

interface Sending {
  readonly acknowledged: Promise<void>;
  /** Called after it, in order. */
  readonly callbacks: readonly (() => void)[];
}

export class SpanSender {
  readonly #options: SenderOptions;
  readonly #traces = new Set<string>();
  readonly #sending: Sending[] = [];
  #waiting: Uint8Array[] = [];
  #bytes = 0;
  #callbacks: (() => void)[] = [];
  /** Spans acknowledged. */
  spans = 0;
  /** Spans that can never be taken, by the reason. */
  readonly rejected = new Map<string, number>();

  constructor(options: SenderOptions) {
    this.#options = options;
  }

  /** Different traces, up to a million. */
  get traces(): string {
    return this.#traces.size < tracesMax ? String(this.#traces.size) : `more than ${tracesMax}`;
  }

  /** Resolves when there is room for more. `then` is called once these exports, and all before them, are acknowledged. */
  async add(requests: readonly Uint8Array[], then: () => void): Promise<void> {
    this.#callbacks.push(then);
    for (const request of requests) {
      this.#waiting.push(request);
      this.#bytes += request.length;
    }
    if (this.#bytes >= requestBytes) await this.#send();
  }

  /** Resolves when everything is acknowledged. */
  async flush(): Promise<void> {
    await this.#send();
    while (this.#sending.length > 0) await this.#awaitFirst();
  }

  async #send(): Promise<void> {
    const [exports, callbacks] = [this.#waiting, this.#callbacks];
    this.#waiting = [];
    this.#callbacks = [];
    this.#bytes = 0;
    const acknowledged = this.#deliver(exports);
    // Its turn to be awaited comes later.
    acknowledged.catch(() => undefined);
    this.#sending.push({ acknowledged, callbacks });
    if (this.#sending.length >= atOnce) await this.#awaitFirst();
  }

  async #awaitFirst(): Promise<void> {
    const first = this.#sending.shift();
    await first?.acknowledged;
    for (const callback of first?.callbacks ?? []) callback();
  }

  async #deliver(exports: readonly Uint8Array[]): Promise<void> {
    if (exports.length === 0) return;
    // Messages behind one another are one message.
    const joined = exports.length === 1 ? (exports[0] as Uint8Array) : Buffer.concat(exports);
    for (const request of runToCompletion(splitTraces(joined, requestBytesMax))) {
      const refusal = await this.#post(request);
      if (refusal === null) continue;
      const spans = this.#spansIn(request);
      // One odd span must not cost the others.
      const halves = runToCompletion(splitTraces(request, request.length / 2));
      if (spans <= 1) count(this.rejected, refusal, spans);
      else
        for (const part of halves.length > 1 ? halves : runToCompletion(splitTraces(request, 1)))
          await this.#deliver([part]);
    }
  }

  #spansIn(request: Uint8Array): number {
    const walked = walk(request);
    return walked === null ? 1 : walked.spanCount + walked.rejected.count;
  }

  /** Returns why the request can never be taken, or null once it is acknowledged. Throws CommandError. */
  async #post(request: Uint8Array): Promise<string | null> {
    const { url, awayMsMax, onWait } = this.#options;
    const sinceMs = performance.now();
    const backoff = new Backoff(waitMsMin, waitMsMax);
    for (;;) {
      const answer = await fetch(`${url}/v1/traces`, {
        method: 'POST',
        headers: { ...(await getAuthHeaders(url)), 'content-type': protobuf },
        body: Buffer.from(request),
        signal: AbortSignal.timeout(timeoutMs),
      })
        .then(async (response) => ({ response, body: new Uint8Array(await response.arrayBuffer()) }))
        .catch((error: unknown) => createConnectionError(url, error));
      if (!(answer instanceof Error) && answer.response.status === 200) {
        if (answer.response.headers.get('content-type')?.startsWith(protobuf) !== true)
          throw createNotANodeError(url, 'an acknowledgement');
        this.#count(request, answer.body);
        return null;
      }
      const why =
        answer instanceof Error ? answer.message : `${url} answered ${answer.response.status}${said(answer.body)}`;
      if (!(answer instanceof Error)) {
        const { status } = answer.response;
        if (status === 400 || status === 413) return `${status}${said(answer.body)}`;
        if (![408, 429, 500, 502, 503, 504].includes(status))
          throw new CommandError(
            `${why}. ${status < 404 ? 'Give a token with the role "write" by --token-file.' : 'Give --url the HTTP address of a Quorate node.'}`,
          );
      }
      if (performance.now() - sinceMs > awayMsMax)
        throw new CommandError(`${why.replace(/\.$/, '')}. Run the same command again later: it goes on here.`);
      onWait(why);
      await delay(backoff.next());
    }
  }

  #count(request: Uint8Array, answer: Uint8Array): void {
    const { rejectedSpans, message } = readExportResponse(answer);
    const walked = walk(request);
    if (walked === null) return;
    const { spanCount, spans, rejected } = walked;
    this.spans += spanCount + rejected.count - rejectedSpans;
    if (rejectedSpans > 0) count(this.rejected, message.replace(/^span \d+: /, ''), rejectedSpans);
    for (let row = 0; row < spanCount && this.#traces.size < tracesMax; row += 1) {
      const at = spans.traceIdOffset[row] as number;
      this.#traces.add(Buffer.from(request.buffer, request.byteOffset + at, 16).toString('latin1'));
    }
  }
}

/** The message of google.rpc.Status, if the answer is one. */
function said(body: Uint8Array): string {
  try {
    const { message } = readRpcStatus(body);
    return message === '' ? '' : ` (${message.replace(/\.$/, '')})`;
  } catch {
    return '';
  }
}
