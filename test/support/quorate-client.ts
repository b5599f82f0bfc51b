/** A client for one node's public HTTP API: exports, lookups, searches and cluster status. */
import { parseGapHeaders } from '../../src/common/gap-encoding.ts';
import { HttpClient } from './http.ts';
import type { AddOutcome, ReadConsistency } from './history.ts';
import { hangTimeoutMs } from './timeouts.ts';

const toleratedGapKinds = ['expired', 'expiry-unknown', 'lost', 'unreplicated'];

export interface ExportResult {
  readonly outcome: AddOutcome;
  /** The response status and body, or the reason why there was no response. */
  readonly detail: string;
  /** The `Quorate-Mode` header, which states the guarantee behind the acknowledgment. */
  readonly mode?: string | undefined;
}

/** The fields of `GET /api/v1/cluster` that tests use. */
export interface ClusterView {
  readonly id: string;
  readonly role: string;
  readonly leader: string | undefined;
  readonly term: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly retention: { readonly trimmedTo: number };
  readonly clockAlarm: string | null;
  readonly mode: string;
  /** The nodes that may still have unreplicated spans from `ap` mode. */
  readonly unsettled: readonly string[];
  readonly members: readonly {
    readonly id: string;
    /** What the member has acknowledged in `ap` mode, but not yet replicated. */
    readonly uncopied: { readonly blocks: number; readonly spans: number } | null;
  }[];
}

export interface LookupResult {
  /** All span IDs, including duplicates. Empty if the trace is unknown. */
  readonly spanIds: string[];
  /** True if the node reported that part of the trace has expired. */
  readonly expired: boolean;
}

/** The fields of `GET /api/v1/traces?q=` that tests use. */
export interface SearchPage {
  readonly traces: readonly { readonly traceId: string; readonly spans: number }[];
  readonly next: string | null;
  readonly truncated: boolean;
}

export class QuorateClient {
  readonly id: string;
  readonly url: string;
  readonly #http: HttpClient;
  readonly #timeoutMs: number;

  /** `timeoutMs` is the default for exports, lookups and searches. */
  constructor({ id, url, timeoutMs = 8_000 }: { id: string; url: string; timeoutMs?: number }) {
    this.#timeoutMs = timeoutMs;
    this.id = id;
    this.url = url;
    this.#http = new HttpClient(url);
  }

  /**
   * Sends a protobuf ExportTraceServiceRequest without retrying. Never throws: failures are reported in the outcome.
   */
  async export(body: Buffer, timeoutMs = this.#timeoutMs): Promise<ExportResult> {
    const headers = { 'content-type': 'application/x-protobuf' };
    try {
      const response = await this.#http.send({ method: 'POST', path: '/v1/traces', headers, body, timeoutMs });
      const text = `${response.status} ${response.body.toString('latin1').slice(0, 200)}`;
      const mode = response.headers['quorate-mode'];
      // A complete success has an empty body. Otherwise the body is a partial_success, so some spans were rejected.
      if (response.status === 200)
        return { outcome: response.body.length === 0 ? 'ok' : 'unknown', detail: text, mode: mode?.toString() };
      // After a 503, the export may still be stored. Every 4xx is returned before anything is proposed.
      return { outcome: response.status >= 400 && response.status < 500 ? 'fail' : 'unknown', detail: text };
    } catch (error) {
      const isConnectionRefused = error instanceof Error && 'code' in error && error.code === 'ECONNREFUSED';
      return {
        outcome: isConnectionRefused ? 'fail' : 'unknown',
        detail: error instanceof Error ? error.message : String(error),
      };
    }
  }

  /**
   * Returns the IDs of all spans of a trace. Throws in the same cases as `lookUp`, and if part of the trace has
   * expired.
   */
  async fetchSpanIds(
    traceId: string,
    consistency: ReadConsistency = 'linearizable',
    timeoutMs = this.#timeoutMs,
  ): Promise<string[]> {
    const { spanIds, expired } = await this.lookUp(traceId, consistency, timeoutMs);
    if (expired) throw new Error(`${this.id} reports that part of trace ${traceId} has expired`);
    return spanIds;
  }

  /**
   * Throws if there is no response, if the status is neither 200 nor 404, or if the response is only one page of the
   * trace.
   */
  async lookUp(
    traceId: string,
    consistency: ReadConsistency = 'linearizable',
    timeoutMs = this.#timeoutMs,
  ): Promise<LookupResult> {
    const path = `/api/v1/traces/${traceId}?consistency=${consistency}`;
    const response = await this.#http.send({ path, headers: { accept: 'application/json' }, timeoutMs });
    if (response.status === 404) return { spanIds: [], expired: false };
    const text = response.body.toString('utf8');
    if (response.status !== 200) throw new Error(`${this.id} returned ${response.status}: ${text.slice(0, 200)}`);
    const gaps = parseGapHeaders(response.headers);
    if (gaps.some(({ kind }) => !toleratedGapKinds.includes(kind)))
      throw new Error(`${this.id} returned a page of trace ${traceId} instead of the whole trace`);
    const actualConsistency = response.headers['quorate-consistency'];
    if (actualConsistency !== consistency)
      throw new Error(`${this.id} returned a ${String(actualConsistency)} read instead of a ${consistency} one`);
    const traces = JSON.parse(text) as OtlpTraces;
    const scopes = (traces.resourceSpans ?? []).flatMap((resource) => resource.scopeSpans ?? []);
    const spanIds = scopes.flatMap((scope) => (scope.spans ?? []).map((span) => span.spanId));
    return { spanIds, expired: gaps.some(({ kind }) => kind !== 'unreplicated') };
  }

  /** Returns one page of search results. Throws unless the node responds with 200. */
  async search(
    q: string,
    {
      limit = 100,
      after,
      from,
    }: { readonly limit?: number; readonly after?: string | null; readonly from?: string } = {},
  ): Promise<SearchPage> {
    const parameters = new URLSearchParams({ q, limit: String(limit) });
    if (after !== undefined && after !== null) parameters.set('after', after);
    if (from !== undefined) parameters.set('from', from);
    const response = await this.#http.send({
      path: `/api/v1/traces?${parameters.toString()}`,
      timeoutMs: this.#timeoutMs,
    });
    const text = response.body.toString('utf8');
    if (response.status !== 200) throw new Error(`${this.id} returned ${response.status}: ${text.slice(0, 300)}`);
    return JSON.parse(text) as SearchPage;
  }

  /** Returns this node's view of the cluster, or undefined if the request fails. */
  async fetchClusterView(timeoutMs = 2_000): Promise<ClusterView | undefined> {
    try {
      const response = await this.#http.send({ path: '/api/v1/cluster', timeoutMs });
      if (response.status !== 200) return undefined;
      const view = JSON.parse(response.body.toString('utf8')) as Omit<ClusterView, 'leader'> & {
        leader?: string | null;
      };
      return { ...view, leader: view.leader ?? undefined };
    } catch {
      return undefined;
    }
  }

  /** Sends an admin request, and returns the status and the parsed response body. */
  async sendAdminRequest(
    method: 'POST' | 'DELETE',
    path: string,
    body?: object,
    headers: Record<string, string> = {},
  ): Promise<{ status: number; json: unknown }> {
    const payload =
      body === undefined
        ? { headers }
        : { headers: { ...headers, 'content-type': 'application/json' }, body: Buffer.from(JSON.stringify(body)) };
    const { status, body: responseBody } = await this.#http.send({ method, path, timeoutMs: 15_000, ...payload });
    return { status, json: JSON.parse(responseBody.toString('utf8')) };
  }

  async isReady(timeoutMs = 2_000): Promise<boolean> {
    try {
      return (await this.#http.send({ path: '/readyz', timeoutMs })).status === 200;
    } catch {
      return false;
    }
  }

  close(): void {
    this.#http.close();
  }
}

interface OtlpTraces {
  readonly resourceSpans?: readonly {
    readonly scopeSpans?: readonly { readonly spans?: readonly { readonly spanId: string }[] }[];
  }[];
}

/**
 * Polls until `probe` returns a value other than undefined or false, and returns that value. After `timeoutMs`, rejects
 * with an error that includes `description`.
 */
export async function eventually<T>(
  description: string,
  probe: () => Promise<T | undefined | false>,
  { timeoutMs = hangTimeoutMs, intervalMs = 20 }: { timeoutMs?: number; intervalMs?: number } = {},
): Promise<T> {
  const deadlineMs = performance.now() + timeoutMs;
  for (;;) {
    const result = await probe();
    if (result !== undefined && result !== false) return result;
    if (performance.now() > deadlineMs) throw new Error(`timed out after ${timeoutMs} ms waiting for ${description}`);
    await new Promise((resolve) => setTimeout(resolve, intervalMs));
  }
}

/** Waits until all `clients` report the same term and leader, and returns both. The leader must be one of them. */
export async function waitForLeader(
  clients: readonly QuorateClient[],
  timeoutMs = hangTimeoutMs,
): Promise<{ id: string; term: number }> {
  return eventually(
    'an agreed leader',
    async () => {
      const statuses = await Promise.all(clients.map(async (client) => client.fetchClusterView()));
      const views = statuses.filter((view) => view !== undefined);
      const term = Math.max(...views.map((view) => view.term));
      const leader = views.find((view) => view.term === term && view.role === 'leader');
      const agreeingViews = views.filter((view) => view.term === term && view.leader === leader?.id);
      return leader !== undefined && agreeingViews.length === clients.length && { id: leader.id, term };
    },
    { timeoutMs },
  );
}
