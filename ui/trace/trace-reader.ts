/** Client for the web worker that loads a trace. */
import { ApiError, buildRequestPath, reportApiError, getAuthToken, getTenant } from '../api.ts';
import { toTrustedScriptUrl } from '../trusted-script.ts';
import type { AgentRun } from './agents/agent-run.ts';
import type { SpanDetails } from './span-details.ts';
import type { AnalyzedTrace, WorkerQuery, WorkerRequest, WorkerResponse, WorkerResults } from './worker-protocol.ts';
import type { SpanDataSource } from './trace-state.ts';
import workerUrl from './worker.ts?worker&url';
import { toTraceSource } from './trace-source.ts';

export interface TraceListener {
  /** Called as the trace loads, each time with all spans received so far. */
  readonly onTrace: (loaded: AnalyzedTrace) => void;
  readonly onError: (error: ApiError) => void;
}

export class TraceReader implements SpanDataSource {
  readonly #worker = new Worker(toTrustedScriptUrl(workerUrl), { type: 'module' });
  readonly #pendingRequests = new Map<number, (result: unknown) => void>();
  #lastRequestId = 0;

  constructor(traceId: string, { onTrace, onError }: TraceListener) {
    const path = buildRequestPath(`/api/v1/traces/${encodeURIComponent(traceId)}`);
    this.#worker.addEventListener('message', ({ data }: MessageEvent<WorkerResponse>) => {
      if (data.kind === 'trace') onTrace({ ...data, source: toTraceSource(data.source) });
      else if (data.kind === 'failed') {
        const error = new ApiError(data.code, data.message);
        reportApiError(error);
        onError(error);
      } else {
        this.#pendingRequests.get(data.requestId)?.(data.result);
        this.#pendingRequests.delete(data.requestId);
      }
    });
    this.#worker.addEventListener('error', (event) => onError(new ApiError('unknown', event.message)));
    this.#worker.postMessage({
      kind: 'open',
      path,
      token: getAuthToken(),
      tenant: getTenant(),
    } satisfies WorkerRequest);
  }

  getDetails(span: number): Promise<SpanDetails> {
    return this.#query({ kind: 'details', span });
  }

  find(text: string): Promise<Uint8Array> {
    return this.#query({ kind: 'find', text });
  }

  getAgentRun(maxBytes: number): Promise<AgentRun | null> {
    return this.#query({ kind: 'agents', maxBytes });
  }

  /** Returns all spans, joined with their log records, as one protobuf message. */
  getBytes(): Promise<Blob> {
    return this.#query({ kind: 'bytes' });
  }

  close(): void {
    this.#worker.terminate();
  }

  #query<Query extends WorkerQuery>(query: Query): Promise<WorkerResults[Query['kind']]> {
    this.#lastRequestId += 1;
    const requestId = this.#lastRequestId;
    return new Promise((resolve) => {
      this.#pendingRequests.set(requestId, resolve as (result: unknown) => void);
      this.#worker.postMessage({ ...query, requestId });
    });
  }
}
