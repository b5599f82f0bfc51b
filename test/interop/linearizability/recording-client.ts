/**
 * An HTTP client that records each request and its response as an operation of a history.
 *
 * A write without a definite response is recorded as `unknown`. Only requests that cannot have had an effect are left
 * out: failed reads and refused connections. Any response that a fault cannot explain, such as a 400 or 500, throws.
 */
import { HttpClient, type BufferedResponse, type HttpRequest } from '../../support/http.ts';
import type { Operation, OperationKind, Outcome } from './history.ts';

/** Longer than a node's request deadlines, so that the node's 503 responses are recorded. */
const timeoutMs = 10_000;
const retryableStatuses = new Set([429, 503]);
/** A search lists at most this many spans of a trace. */
const maxSearchSpans = 20;

type Consistency = 'linearizable' | 'stale';
type OperationResult = Pick<Operation, 'outcome' | 'spans'>;

interface LookupBody {
  readonly resourceSpans: readonly {
    readonly scopeSpans: readonly { readonly spans: readonly { readonly spanId: string }[] }[];
  }[];
}

interface SearchBody {
  readonly traces: readonly { readonly matching: readonly { readonly spanId: string }[] }[];
  readonly next: string | null;
  readonly truncated: boolean;
}

/** Each request method resolves with the recorded operation, or with null if the request was left out. */
export class RecordingClient {
  readonly history: Operation[] = [];
  /** The latest response that was left out or indeterminate, by `NODE KIND`. It explains a lack of progress. */
  readonly lastFailures = new Map<string, string>();
  readonly #connections: ReadonlyMap<string, HttpClient>;
  readonly #startNs = BigInt(Date.now()) * 1_000_000n;
  #clock = 0;

  constructor(nodes: readonly { readonly id: string; readonly http: string }[]) {
    this.#connections = new Map(nodes.map(({ id, http }) => [id, new HttpClient(http)]));
  }

  /** The logical time. Every request that starts from now on has a greater `call`. */
  get now(): number {
    return this.#clock;
  }

  export(node: string, trace: string, spanId: string): Promise<Operation | null> {
    const span = {
      traceId: trace,
      spanId,
      name: 'write',
      startTimeUnixNano: String(this.#startNs),
      endTimeUnixNano: String(this.#startNs + 1_000n),
      attributes: [{ key: 'test.key', value: { stringValue: `key-${trace}` } }],
    };
    const request = createJsonPost('/v1/traces', { resourceSpans: [{ scopeSpans: [{ spans: [span] }] }] });
    const spans = [spanId];
    return this.#record({ node, trace, kind: 'export' }, request, { outcome: 'unknown', spans }, (response) => {
      const { partialSuccess } = parseBody(response) as { partialSuccess?: { errorMessage?: string } };
      if (partialSuccess === undefined) return { outcome: 'ok', spans };
      if (partialSuccess.errorMessage?.includes('deleted') === true) return { outcome: 'rejected', spans };
      throw new Error(`${node} rejected a valid span: ${partialSuccess.errorMessage}`);
    });
  }

  delete(node: string, trace: string): Promise<Operation | null> {
    const request = createJsonPost('/api/v1/deletions', { traceId: trace });
    const createResult = (outcome: Outcome): OperationResult => ({ outcome, spans: [] });
    return this.#record({ node, trace, kind: 'delete' }, request, createResult('unknown'), (response) => {
      parseBody(response);
      return createResult('ok');
    });
  }

  /** The history does not include `consistency`, so the checker requires every read to be linearizable. */
  lookup(node: string, trace: string, consistency: Consistency = 'linearizable'): Promise<Operation | null> {
    const path = `/api/v1/traces/${trace}?consistency=${consistency}`;
    const request = { path, headers: { accept: 'application/json' }, timeoutMs };
    return this.#record({ node, trace, kind: 'lookup' }, request, null, (response) => {
      if (response.status === 404) return { outcome: 'ok', spans: [] };
      const scopes = (parseBody(response) as LookupBody).resourceSpans.flatMap(({ scopeSpans }) => scopeSpans);
      return { outcome: 'ok', spans: scopes.flatMap(({ spans }) => spans.map(({ spanId }) => spanId)) };
    });
  }

  /** Searches by attribute, because a search by trace ID could share its code path with lookups. */
  search(node: string, trace: string, consistency: Consistency = 'linearizable'): Promise<Operation | null> {
    const query = new URLSearchParams({ q: `test.key=key-${trace}`, matching: String(maxSearchSpans), consistency });
    const request = { path: `/api/v1/traces?${query.toString()}`, timeoutMs };
    return this.#record({ node, trace, kind: 'search' }, request, null, (response) => {
      const { traces, next, truncated } = parseBody(response) as SearchBody;
      // A search that ran out of time does not claim to be complete.
      if (truncated || next !== null) return null;
      return { outcome: 'ok', spans: traces.flatMap(({ matching }) => matching.map(({ spanId }) => spanId)) };
    });
  }

  close(): void {
    for (const connection of this.#connections.values()) connection.close();
  }

  /**
   * Sends a request and records the operation. `indeterminateResult` is recorded if the response is missing, retryable
   * or unexpected.
   */
  async #record(
    target: { readonly node: string; readonly trace: string; readonly kind: OperationKind },
    request: HttpRequest,
    indeterminateResult: OperationResult | null,
    parse: (response: BufferedResponse) => OperationResult | null,
  ): Promise<Operation | null> {
    const connection = this.#connections.get(target.node);
    if (connection === undefined) throw new Error(`unknown node ${target.node}`);
    const call = (this.#clock += 1);
    const noteFailure = (text: string): void => void this.lastFailures.set(`${target.node} ${target.kind}`, text);
    let response: BufferedResponse | null = null;
    try {
      response = await connection.send(request);
    } catch (error) {
      noteFailure(String(error));
      if ((error as NodeJS.ErrnoException).code === 'ECONNREFUSED') return null;
    }
    const append = (result: OperationResult | null): Operation | null => {
      if (response !== null && (result === null || result.outcome === 'unknown'))
        noteFailure(`${response.status} ${response.body.toString('utf8', 0, 300)}`);
      if (result === null) return null;
      const operation = { ...target, ...result, call, return: (this.#clock += 1) };
      this.history.push(operation);
      return operation;
    };
    if (response === null || retryableStatuses.has(response.status)) return append(indeterminateResult);
    try {
      return append(parse(response));
    } catch (error) {
      append(indeterminateResult);
      throw error;
    }
  }
}

function createJsonPost(path: string, body: object): HttpRequest {
  const headers = { 'content-type': 'application/json' };
  return { method: 'POST', path, headers, body: Buffer.from(JSON.stringify(body)), timeoutMs };
}

/** Throws unless the status is 200. */
function parseBody({ status, body }: BufferedResponse): unknown {
  if (status !== 200) throw new Error(`unexpected status ${status}: ${body.toString('utf8')}`);
  return JSON.parse(body.toString('utf8'));
}
