/** HTTP client for the node that served this page. It uses only the public API (docs/http.md). */

import { parseGapHeaders } from '../src/common/gap-encoding.ts';
import { type ServerSentEvent, readServerSentEvents } from '../src/common/server-sent-events.ts';
import { ndjsonContentType, readJsonLines } from '../src/common/query-stream.ts';
import { tenantHeader } from '../src/common/tenants.ts';
import { proxyPath } from './proxy-path.ts';
import { observeServerTime } from './server-clock.ts';
import { type Gap, isPermanentGap, selectGaps } from '../src/common/gaps.ts';

/** An error response from the node, or a failure to reach it. */
export class ApiError extends Error {
  override readonly name = 'ApiError';
  readonly code: string;
  /** The offset and length of the invalid text, and a suggested correction. Set only for query syntax errors. */
  readonly position: number | null;
  readonly length: number;
  readonly suggestion: string | null;
  /** Whether a query that needs too much memory would succeed as an estimate. */
  readonly canEstimate: boolean;
  /** Whether the time range needs the archive, which cannot answer the query. */
  readonly needsArchive: boolean;
  /** The other fields of the error, such as the results of the cells that did respond. */
  readonly details: object;

  constructor(
    code: string,
    message: string,
    details: {
      position?: number;
      length?: number;
      suggestion?: string | null;
      canEstimate?: boolean;
      needsArchive?: boolean;
    } = {},
  ) {
    super(message);
    this.code = code;
    this.details = details;
    this.position = details.position ?? null;
    this.length = details.length ?? 0;
    this.suggestion = details.suggestion ?? null;
    this.canEstimate = details.canEstimate === true;
    this.needsArchive = details.needsArchive === true;
  }
}

export const getErrorMessage = (error: unknown): string => (error instanceof Error ? error.message : String(error));

export type QueryParameters = Readonly<Record<string, string | number | null | undefined>>;

let getDefaultParameters = (): QueryParameters => ({});

/** Registers a function that supplies default query parameters for every request built by `buildRequestPath`. */
export function setDefaultParameters(getParameters: () => QueryParameters): void {
  getDefaultParameters = getParameters;
}

type CellGap = Extract<Gap, { cell: string }>;

let missingCellsListener: (gaps: readonly CellGap[]) => void = () => undefined;
/** Set together with the listener, so that the bundle of a web worker omits the gap parser. */
let inspectHeaders: (headers: Headers) => void = () => undefined;

/** Registers a function that is called when a gateway has left unavailable or gone cells out of a response. */
export function onMissingCells(listener: (gaps: readonly CellGap[]) => void): void {
  missingCellsListener = listener;
  inspectHeaders = (headers) => reportMissingCells(parseGapHeaders(headers));
}

export function reportMissingCells(gaps: readonly Gap[]): void {
  const missingCells = selectGaps(gaps, 'cell-unreachable', 'cell-gone');
  if (missingCells.length > 0) missingCellsListener(missingCells);
}

let token: string | null = null;
let errorListener: (error: ApiError) => void = () => undefined;

/** Sets the bearer token of all requests. Call it once, before the first request (see session.ts). */
export function setAuthToken(newToken: string | null): void {
  token = newToken;
}
/** Returns the current token. Web workers share no state with the page, so the page must pass the token to them. */
export const getAuthToken = (): string | null => token;

let tenant: string | null = null;

/** Sets the X-Scope-OrgID header of all requests. Call it once, before the first request (see tenant.ts). */
export function setTenant(newTenant: string | null): void {
  tenant = newTenant;
}
/** Returns the selected tenant, or several separated by `|`. If null, the node chooses the tenant. */
export const getTenant = (): string | null => tenant;

/** Registers the listener for error responses. */
export function setErrorListener(listener: (error: ApiError) => void): void {
  errorListener = listener;
}
export const reportApiError = (error: ApiError): void => errorListener(error);

/** Appends a query string to `path`, omitting null and undefined values. */
export function buildRequestPath(path: string, parameters: QueryParameters = {}): string {
  const entries = Object.entries({ ...getDefaultParameters(), ...parameters }).flatMap(([key, value]) =>
    value == null ? [] : [[key, String(value)]],
  );
  return entries.length === 0 ? path : `${path}?${new URLSearchParams(entries).toString()}`;
}

export interface RequestOptions extends RequestInit {
  readonly headers?: Readonly<Record<string, string>>;
  /** Keeps an error from the error listener, so that a background request never prompts for credentials. */
  readonly isSilent?: boolean;
}

/** Sends a request. Throws `ApiError` if the node is unreachable or returns an error. */
export async function sendRequest(path: string, options: RequestOptions = {}): Promise<Response> {
  const sentMs = Date.now();
  let response: Response;
  try {
    const authorization = token === null ? {} : { authorization: `Bearer ${token}` };
    // `fetch` rejects some characters in a header. Escape them, so that the node reports the invalid name.
    const tenantHeaders =
      tenant === null ? {} : { [tenantHeader]: tenant.split('|').map(encodeURIComponent).join('|') };
    const headers = { ...authorization, ...tenantHeaders, ...options.headers };
    // The browser's HTTP cache would keep the response after the session, and replay it on Back.
    response = await fetch(proxyPath + path, { ...options, headers, cache: 'no-store' });
  } catch (error) {
    if (options.signal?.aborted === true) throw error;
    throw new ApiError('no-answer', 'This node is not responding. Check that it is running.');
  }
  observeServerTime(response.headers.get('date'), sentMs);
  inspectHeaders(response.headers);
  if (response.ok) return response;
  const {
    // A proxy reports a node that is down with an error page, which has no code.
    code = [502, 503, 504].includes(response.status) ? 'no-answer' : 'unknown',
    message = `the node returned HTTP ${response.status}`,
    ...details
  } = await parseErrorResponse(response);
  const error = new ApiError(code, message, details);
  if (options.isSilent !== true) reportApiError(error);
  throw error;
}

/**
 * Extracts the error code and message. The Tempo-compatible API returns errors as plain text. Returns an empty object
 * for any other non-JSON body, such as a proxy's error page.
 */
async function parseErrorResponse(response: Response): Promise<{ readonly code?: string; readonly message?: string }> {
  if (response.headers.get('content-type')?.startsWith('text/plain') === true)
    return { message: await response.text() };
  const body = (await response.json().catch(() => ({}))) as { error?: { code: string; message: string } };
  return body.error ?? {};
}

/** Sends a GET request and parses the JSON response. The body is not validated; see docs/http.md for its schema. */
export async function getJson<Body>(
  path: string,
  parameters: QueryParameters = {},
  signal?: AbortSignal,
): Promise<Body> {
  const response = await sendRequest(buildRequestPath(path, parameters), signal === undefined ? {} : { signal });
  return (await response.json()) as Body;
}

/** For the overview pages, which read only the log, and mark the time that it lacks. */
export const logOnly = { archive: 'false' } as const;

/** Like `getJson`, but adds `hasExpired` if part of the requested time range is no longer stored. */
export async function getRangeJson<Body>(
  path: string,
  parameters: QueryParameters,
  signal: AbortSignal,
): Promise<Body & { readonly hasExpired?: boolean }> {
  const response = await sendRequest(buildRequestPath(path, parameters), { signal });
  const hasExpired = parseGapHeaders(response.headers).some(isPermanentGap);
  return { ...((await response.json()) as Body), ...(hasExpired && { hasExpired }) };
}

export const postJson = (path: string, body: object): Promise<Response> =>
  sendRequest(path, { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) });

/** Returns the attribute keys of the spans in the last hour. */
export async function fetchAttributeKeys(signal?: AbortSignal): Promise<string[]> {
  const { attributes } = await getJson<{ attributes: readonly { name: string }[] }>('/api/v1/attributes', {}, signal);
  return attributes.map(({ name }) => name);
}

/** Sends a GET request and yields each value of the newline-delimited JSON response as it arrives. */
export async function* streamJsonLines(
  path: string,
  parameters: QueryParameters,
  signal: AbortSignal,
): AsyncGenerator<unknown, void> {
  const headers = { accept: ndjsonContentType };
  yield* readResponseLines(await sendRequest(buildRequestPath(path, parameters), { signal, headers }), signal);
}

export const createCutOffError = (): ApiError => new ApiError('cut-off', 'The response was interrupted. Try again.');

export function readResponseLines({ body }: Response, signal: AbortSignal): AsyncIterable<object> {
  // Safari cannot iterate over a `ReadableStream`.
  async function* readChunks(): AsyncGenerator<Uint8Array, void> {
    if (body === null) return;
    const reader = body.getReader();
    for (;;) {
      const { done, value } = await reader.read().catch((error: unknown) => {
        throw signal.aborted ? error : createCutOffError();
      });
      if (done) return;
      yield value;
    }
  }
  return readJsonLines(readChunks());
}

/** Sends a GET request and yields server-sent events until the node closes the stream. */
export async function* streamEvents(
  path: string,
  parameters: QueryParameters,
  signal: AbortSignal,
): AsyncGenerator<ServerSentEvent, void> {
  const { body } = await sendRequest(buildRequestPath(path, parameters), {
    signal,
    headers: { accept: 'text/event-stream' },
  });
  if (body !== null) yield* readServerSentEvents(body);
}
