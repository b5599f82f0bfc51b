/** The page's side of the worker that reads a trace. */
import { ApiError, reportApiError, getAuthToken } from '../api.ts';
import { toTrustedScriptUrl } from '../trusted-script.ts';
import type { AgentRun } from './agents/agent-run.ts';
import type { SpanDetails } from './span-details.ts';
import type { LoadedTrace, WorkerRequest, WorkerResponse } from './worker-protocol.ts';
import type { Answers } from './state.ts';
import address from './worker.ts?worker&url';

export interface TraceListener {
  /** Once for each page of the trace, each time with all spans so far. */
  readonly onTrace: (opened: LoadedTrace) => void;
  readonly onError: (error: ApiError) => void;
}

export class TraceReader implements Answers {
  readonly #worker = new Worker(toTrustedScriptUrl(address), { type: 'module' });
  readonly #waiting = new Map<number, (reply: WorkerResponse) => void>();
  #turn = 0;

  /** `path` is that of the API: `/api/v1/traces/ID`. */
  constructor(path: string, { onTrace, onError }: TraceListener) {
    const token = getAuthToken();
    this.#worker.addEventListener('message', ({ data }: MessageEvent<WorkerResponse>) => {
      if (data.kind === 'trace') onTrace(data);
      else if (data.kind === 'failed') {
        const error = new ApiError(data.code, data.message);
        reportApiError(error, token);
        onError(error);
      } else {
        this.#waiting.get(data.requestId)?.(data);
        this.#waiting.delete(data.requestId);
      }
    });
    this.#worker.addEventListener('error', (event) => onError(new ApiError('unknown', event.message)));
    this.#worker.postMessage({ kind: 'open', path, token } satisfies WorkerRequest);
  }

  async details(span: number): Promise<SpanDetails> {
    const reply = await this.#ask((requestId) => ({ kind: 'details', requestId, span }));
    if (reply.kind !== 'details') throw new Error('the worker gave another answer');
    return reply.details;
  }

  async find(text: string): Promise<Uint8Array> {
    const reply = await this.#ask((requestId) => ({ kind: 'find', requestId, text }));
    if (reply.kind !== 'found') throw new Error('the worker gave another answer');
    return reply.matches;
  }

  async agents(maxBytes: number): Promise<AgentRun | null> {
    const reply = await this.#ask((requestId) => ({ kind: 'agents', requestId, maxBytes }));
    if (reply.kind !== 'agents') throw new Error('the worker gave another answer');
    return reply.run;
  }

  /** All spans, as protobuf. */
  async bytes(): Promise<Blob> {
    const reply = await this.#ask((requestId) => ({ kind: 'bytes', requestId }));
    if (reply.kind !== 'bytes') throw new Error('the worker gave another answer');
    return reply.bytes;
  }

  close(): void {
    this.#worker.terminate();
  }

  #ask(question: (turn: number) => WorkerRequest): Promise<WorkerResponse> {
    this.#turn += 1;
    const turn = this.#turn;
    return new Promise((resolve) => {
      this.#waiting.set(turn, resolve);
      this.#worker.postMessage(question(turn));
    });
  }
}
