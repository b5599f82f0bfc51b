/**
 * Fans out one client request to all cells (scatter-gather). Every cell must respond, or the client gets an error,
 * because a response that omits a cell would hide spans. Only a client that specifies `consistency=stale` gets partial
 * results, together with the names of the missing cells. A cell in the state `gone` is never contacted, and is a gap
 * of every read.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import type { Principal } from '../../api/auth/authorizer.ts';
import { listSkippedFiles } from '../../common/archive-faults.ts';
import { parseGapHeaders } from '../../common/gap-encoding.ts';
import { type Gap, isPermanentGap, mergeGaps, selectGaps } from '../../common/gaps.ts';
import { toError, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { PermitOwner, Semaphore } from '../../platform/semaphore.ts';
import type { TimeRangeNs } from '../../query/time/time-range.ts';
import { asIndex, type Mode } from '../../raft/types.ts';
import type { Consistency, Freshness } from '../../service/views/consistency.ts';
import { isStaleSnapshotError } from '../../service/views/long-query.ts';
import type { UpstreamHeaders } from '../credentials.ts';
import { isPermanent } from '../upstream-errors.ts';
import { CellClient, type CellTarget } from './cell-client.ts';
import type { CellQueries } from './cell-queries.ts';
import { routes } from '../../api/v1/routes.ts';

/** The client on whose behalf requests are sent. */
export interface ClientContext {
  /** The client's credentials and tenants, which each cell checks. */
  readonly headers: UpstreamHeaders;
  /** Identifies the tenants that are charged for this request's semaphore permits. */
  readonly permitOwner?: PermitOwner;
  /** Whether the response may omit unavailable cells. */
  readonly isPartialAllowed: boolean;
  /** The names of the cells that were omitted. */
  readonly missingCells: Set<string>;
  /** Once the response headers have listed the missing cells, no further cell may be omitted. */
  hasSentHeaders: boolean;
  /** Aborts all requests, for example when the client disconnects. */
  readonly signal: AbortSignal;
}

/** Returns the context of a client that accepts no partial results. */
export const createStrictClient = (
  { tenants }: Principal,
  headers: UpstreamHeaders,
  signal: AbortSignal,
): ClientContext => ({
  headers,
  permitOwner: tenants,
  isPartialAllowed: false,
  missingCells: new Set(),
  hasSentHeaders: false,
  signal,
});

export interface CellResponse {
  readonly cell: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

/** Null values are omitted from the query string. */
export type CellParameters = Readonly<Record<string, string | number | bigint | readonly string[] | null>>;

interface OpenOptions {
  readonly accept?: string;
  /** Makes the request a POST, which must change nothing. */
  readonly body?: object;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal | undefined;
}

export interface FanOutOptions {
  /** Returns the cells that are not in the state `gone`. */
  readonly cells: () => readonly CellTarget[];
  readonly getGoneCellNames?: () => readonly string[];
  readonly clock: Clock;
  /** Limits concurrent reads of large traces, which bounds the gateway's memory. */
  readonly largeLookupSemaphore: Semaphore;
  readonly client: ClientContext;
  /** Present in a long query. */
  readonly cellQueries?: CellQueries;
}

export const listGoneCellGaps = ({ getGoneCellNames }: Pick<FanOutOptions, 'getGoneCellNames'>): Gap[] =>
  getGoneCellNames?.().map((cell) => ({ kind: 'cell-gone', cell })) ?? [];

export class CellFanOut {
  readonly #options: FanOutOptions;
  readonly #cells: readonly CellTarget[];
  readonly #consistency: Consistency | null;
  readonly #client: ClientContext;
  readonly #modes = new Set<Mode>();
  readonly #consistencies = new Set<Consistency>();
  /** The gaps that apply to any result, whichever part of the cells' responses it uses. */
  #gaps: readonly Gap[];
  #permanentGaps: readonly Gap[] = [];
  /** The permit of `largeLookupSemaphore`, or null if there has been no large response yet. */
  #permit: Promise<() => void> | null = null;
  /** Number of requests whose response has not been read yet. */
  #pendingRequestCount = 0;
  #isReleaseRequested = false;

  /** If `consistency` is null, each cell uses the default for its mode. */
  constructor(options: FanOutOptions, consistency: Consistency | null) {
    this.#options = options;
    this.#cells = options.cells();
    this.#gaps = listGoneCellGaps(options);
    this.#client = options.client;
    // Some routes use `stale` internally, to fetch a trace from the node whose search has just found it. Through a
    // gateway, that read could reach a different, lagging node, so it uses the default consistency instead. `stale` is
    // forwarded only while partial results are allowed, which implies that the client itself requested it.
    this.#consistency = consistency === 'stale' && !this.#isPartialAllowed ? null : consistency;
  }

  /** Runs `query` with a new fan-out, and releases it afterward. */
  static async run<Result>(
    options: FanOutOptions,
    consistency: Consistency | null,
    query: (fanOut: CellFanOut) => Promise<Result>,
  ): Promise<Result> {
    const fanOut = new CellFanOut(options, consistency);
    try {
      return await query(fanOut);
    } finally {
      fanOut.release();
    }
  }

  get #isPartialAllowed(): boolean {
    return this.#client.isPartialAllowed && !this.#client.hasSentHeaders;
  }

  get clock(): Clock {
    return this.#options.clock;
  }

  get cellNames(): string[] {
    return this.#cells.map(({ name }) => name);
  }

  /** The weakest guarantees among the responses so far. */
  get freshness(): Freshness {
    return {
      // Log indexes are not comparable across cells.
      applied: asIndex(0),
      mode: this.#modes.has('ap') ? 'ap' : 'cp',
      consistency: this.#consistencies.has('stale') ? 'stale' : 'linearizable',
      gaps: [
        ...this.#gaps,
        ...Array.from(this.#client.missingCells, (cell): Gap => ({ kind: 'cell-unreachable', cell })),
      ],
    };
  }

  /** Like `freshness`, for requests that cover one time range: includes the parts of it that any cell has lost. */
  get rangeFreshness(): Freshness {
    const { freshness } = this;
    return { ...freshness, gaps: [...this.#permanentGaps, ...freshness.gaps] };
  }

  /** Fetches from all cells. Rejects as `fetchFromCell` does. */
  async fetchAll(path: string, parameters: CellParameters, options: OpenOptions = {}): Promise<CellResponse[]> {
    const requests = this.cellNames.map((cell) => this.fetchFromCell(cell, path, parameters, options));
    return (await Promise.all(requests)).filter((response) => response !== null);
  }

  async fetchJson<Body>(path: string, parameters: CellParameters): Promise<Body[]> {
    return (await this.fetchAll(path, parameters)).map(parseJsonBody) as Body[];
  }

  /**
   * Sends a request to one cell, and returns the response as a stream. Rejects with the cell's error, or with the
   * underlying transport error if the cell does not respond.
   */
  async openCellStream(
    cellName: string,
    path: string,
    parameters: CellParameters,
    { signal = this.#client.signal, ...options }: OpenOptions = {},
  ): Promise<{ readonly headers: IncomingHttpHeaders; readonly body: Readable }> {
    const cell = this.#cells.find((target) => target.name === cellName);
    if (cell === undefined) throw new QuorateError('unavailable', `cell ${cellName} is no longer configured`);
    const cellClient = new CellClient(cell, this.#client.headers);
    const query = toSearchParams({ ...parameters, consistency: this.#consistency }).toString();
    const request = { ...options, ...(options.body && { method: 'POST' as const, isReadOnly: true }), signal };
    const send = (queryHeaders = {}) =>
      cellClient.send({ ...request, path: `${path}?${query}`, headers: { ...options.headers, ...queryHeaders } });
    const response = await (this.#options.cellQueries?.request(cellName, path, send) ?? send());
    const { status, headers, body } = response;
    // "Not found" is a result too, and is only as fresh as the read that produced it.
    if (status === 200 || status === 404) this.#recordFreshness(path, headers);
    if (status !== 200) throw await cellClient.readError(response);
    return { headers, body };
  }

  /**
   * Fetches from one cell. Returns null on `not-found`, or if the cell is unavailable and partial results are allowed.
   * Otherwise rejects with the cell's error, or with `unavailable` if it does not respond.
   */
  async fetchFromCell(
    cellName: string,
    path: string,
    parameters: CellParameters,
    options: OpenOptions = {},
  ): Promise<CellResponse | null> {
    const client = this.#client;
    if (client.missingCells.has(cellName)) return null;
    if (this.#pendingRequestCount === 0) this.#isReleaseRequested = false;
    this.#pendingRequestCount += 1;
    try {
      const { headers, body } = await this.openCellStream(cellName, path, parameters, options);
      if (Number(headers['content-length'] ?? 0) > limits.largeLookupBytes) await this.#acquirePermit(body);
      return { cell: cellName, headers, body: await buffer(body) };
    } catch (thrown) {
      client.signal.throwIfAborted();
      const error = toError(thrown);
      if (error instanceof QuorateError && error.code === 'not-found') return null;
      if (isPermanent(error) || isStaleSnapshotError(error)) throw error;
      // The query has run out of time, which implies nothing about the cell.
      const deadlineMs = this.#options.cellQueries?.query.deadlineMs ?? Infinity;
      if (error instanceof QuorateError && this.clock.monotonicMs() >= deadlineMs) throw error;
      // The cell is up, and its error names the faulty files.
      if (listSkippedFiles(error).length > 0) throw error;
      // A concurrent request to the same cell may have failed first.
      if (client.missingCells.has(cellName)) return null;
      if (!this.#isPartialAllowed || client.missingCells.size === this.#cells.length - 1)
        throw createCellUnavailableError(cellName, error);
      client.missingCells.add(cellName);
      return null;
    } finally {
      this.#pendingRequestCount -= 1;
      this.#releasePermitIfIdle();
    }
  }

  /** Whether a cell has been added, removed or given new URLs since this fan-out was created. */
  get haveCellsChanged(): boolean {
    const cells = this.#options.cells();
    return cells.length !== this.#cells.length || cells.some((cell) => !this.#cells.includes(cell));
  }

  get permitOwner(): PermitOwner {
    return this.#client.permitOwner;
  }

  /** Waits for a permit to read a large response. Meanwhile, backpressure keeps the rest of `body` on the node. */
  async #acquirePermit(body: Readable): Promise<void> {
    const { clock, largeLookupSemaphore } = this.#options;
    this.#permit ??= largeLookupSemaphore.acquire(clock.monotonicMs() + limits.readDeadlineMs, this.permitOwner);
    try {
      await this.#permit;
    } catch (error) {
      body.destroy();
      throw error;
    }
  }

  /** Releases the permit for large responses. Call it once the responses are no longer referenced. */
  release(): void {
    this.#isReleaseRequested = true;
    this.#releasePermitIfIdle();
  }

  /** After an error, responses from other cells can still arrive and acquire the permit, so wait for all of them. */
  #releasePermitIfIdle(): void {
    if (!this.#isReleaseRequested || this.#pendingRequestCount > 0) return;
    void this.#permit?.then(
      (release) => release(),
      () => undefined,
    );
    this.#permit = null;
  }

  #recordFreshness(path: string, headers: IncomingHttpHeaders): void {
    const mode = headers['quorate-mode'];
    const consistency = headers['quorate-consistency'];
    if (mode === 'ap' || mode === 'cp') this.#modes.add(mode);
    if (consistency === 'stale' || consistency === 'linearizable') this.#consistencies.add(consistency);
    const gaps = parseGapHeaders(headers);
    this.#gaps = mergeGaps(this.#gaps, selectGaps(gaps, 'unreplicated', 'disputed', 'unrecognized'));
    // Searches and lookups report the faulty files of each page themselves.
    if (path === routes.aggregateSpans.path) this.#gaps = mergeGaps(this.#gaps, selectGaps(gaps, 'faulty-file'));
    // The time range of a search can differ from the client's, so the caller decides whether its expiry is a gap.
    if (path === routes.searchTraces.path) return;
    this.#permanentGaps = mergeGaps(this.#permanentGaps, gaps.filter(isPermanentGap));
  }
}

export const parseJsonBody = ({ body }: CellResponse): unknown => JSON.parse(body.toString());

export const isBadRequest = (error: unknown): boolean => error instanceof QuorateError && error.code === 'bad-request';

function toSearchParams(parameters: CellParameters): URLSearchParams {
  const pairs = Object.entries(parameters).flatMap(([name, value]) =>
    [value ?? []].flat().map((item): [string, string] => [name, String(item)]),
  );
  return new URLSearchParams(pairs);
}

export const createCellUnavailableError = (cell: string, { message }: Error): QuorateError =>
  new QuorateError(
    'unavailable',
    `cell ${cell} is unavailable and may hold part of the result: retry, or use consistency=stale for partial results from the other cells (${message})`,
  );

/** Formats a time for a query parameter. Pads it to 17 digits, because nodes infer the unit from the length. */
export const formatNsParameter = (ns: bigint): string => String(ns).padStart(17, '0');

export const formatRangeParameters = ({ fromNs, toNs }: TimeRangeNs): { from: string; to: string } => ({
  from: formatNsParameter(fromNs),
  to: formatNsParameter(toNs),
});

/** Accompanies `formatRangeParameters` in requests for aggregations, whose `to` is otherwise exclusive. */
export const closedRangeParameter = { toInclusive: 'true' } as const;
