/** Client for the web worker that loads a trace. */
import { ApiError, reportApiError, getAuthToken, getTenant } from '../api.ts';
import { toTrustedScriptUrl } from '../trusted-script.ts';
import type { AgentRun } from './agents/agent-run.ts';
import type { SpanDetails } from './span-details.ts';
import type { AnalyzedTrace, WorkerRequest, WorkerResponse } from './worker-protocol.ts';
import type { SpanDataSource } from './trace-state.ts';
import workerUrl from './worker.ts?worker&url';

export interface TraceListener {
  /** Called as the trace loads, each time with all spans received so far. */
  readonly onTrace: (loaded: AnalyzedTrace) => void;
  readonly onError: (error: ApiError) => void;
}

export class TraceReader implements SpanDataSource {
  readonly #worker = new Worker(toTrustedScriptUrl(workerUrl), { type: 'module' });
  readonly #pendingRequests = new Map<number, (response: WorkerResponse) => void>();
  #lastRequestId = 0;

  /** `apiPath` has the form `/api/v1/traces/ID`. */
  constructor(apiPath: string, { onTrace, onError }: TraceListener) {
    const token = getAuthToken();
    this.#worker.addEventListener('message', ({ data }: MessageEvent<WorkerResponse>) => {
      if (data.kind === 'trace') onTrace(data);
      else if (data.kind === 'failed') {
        const error = new ApiError(data.code, data.message);
        reportApiError(error, token);
        onError(error);
      } else {
        this.#pendingRequests.get(data.requestId)?.(data);
        this.#pendingRequests.delete(data.requestId);
      }
    });
    this.#worker.addEventListener('error', (event) => onError(new ApiError('unknown', event.message)));
    this.#worker.postMessage({ kind: 'open', path: apiPath, token, tenant: getTenant() } satisfies WorkerRequest);
  }

  async getDetails(span: number): Promise<SpanDetails> {
    const response = await this.#send((requestId) => ({ kind: 'details', requestId, span }));
    if (response.kind !== 'details') throw new Error('unexpected response from the worker');
    return response.details;
  }

  async find(text: string): Promise<Uint8Array> {
    const response = await this.#send((requestId) => ({ kind: 'find', requestId, text }));
    if (response.kind !== 'found') throw new Error('unexpected response from the worker');
    return response.matches;
  }

  async getAgentRun(maxBytes: number): Promise<AgentRun | null> {
    const response = await this.#send((requestId) => ({ kind: 'agents', requestId, maxBytes }));
    if (response.kind !== 'agents') throw new Error('unexpected response from the worker');
    return response.run;
  }

  /** Returns all spans, joined with their log records, as one protobuf message. */
  async getBytes(): Promise<Blob> {
    const response = await this.#send((requestId) => ({ kind: 'bytes', requestId }));
    if (response.kind !== 'bytes') throw new Error('unexpected response from the worker');
    return response.bytes;
  }

  close(): void {
    this.#worker.terminate();
  }

  #send(createRequest: (requestId: number) => WorkerRequest): Promise<WorkerResponse> {
    this.#lastRequestId += 1;
    const requestId = this.#lastRequestId;
    return new Promise((resolve) => {
      this.#pendingRequests.set(requestId, resolve);
      this.#worker.postMessage(createRequest(requestId));
    });
  }
}
