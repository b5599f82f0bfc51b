/** The HTTP client of the CLI. It converts every failure into a CommandError with a one-line message. */
import { limits } from '../../common/limits.ts';
import { toError } from '../../common/errors.ts';
import { parseGapHeaders } from '../../common/gap-encoding.ts';
import { type Gap, selectGaps } from '../../common/gaps.ts';
import { ndjsonContentType, readJsonLines } from '../../common/query-stream.ts';
import { describeCertificateError } from '../../platform/certificates.ts';
import { getAuthHeaders } from './credentials.ts';
import { fetchPreservingMethod } from './redirects.ts';
import { checkServerVersion, type ProbeResponse } from './server-version.ts';
import { CommandError, isOperatorError } from '../command.ts';
import { sanitizeForTerminal } from '../output/terminal-text.ts';

/** Longer than a node's own read deadline, so that the node's error message arrives first. */
export const clientTimeoutMs = limits.readDeadlineMs + 5_000;

/** What to do about archive files that failed verification. */
export const archiveRepairHint =
  'Restore the affected files from a copy or from cold storage. If a file was rewritten intentionally, run `quorate archive accept FILE`.';

/** A node responded with a status other than 200. */
export class ApiRequestError extends CommandError {
  /** The `error` object of the response body, which may be empty. */
  readonly details: ErrorBody;
  constructor(message: string, details: ErrorBody) {
    super(message);
    this.details = details;
  }
}

type ConnectionFailure = 'connect' | 'timeout' | 'disconnect';

/** A node could not be reached, directly or by a proxy, or its response ended prematurely. */
export class ConnectionError extends CommandError {
  /** `connect` means that the request was never sent. After the others, the node may have processed it. */
  readonly failure: ConnectionFailure;
  constructor(message: string, failure: ConnectionFailure) {
    super(message);
    this.failure = failure;
  }
}

/** Whether a node rejected the request with one of these API error codes. */
export const hasErrorCode = (error: unknown, ...codes: readonly string[]): boolean =>
  error instanceof ApiRequestError && codes.some((code) => code === error.details.code);

interface ErrorBody {
  readonly code?: unknown;
  readonly message?: string;
  /** The reason why the node is not ready. Only `/readyz` reports it. */
  readonly waiting?: unknown;
  /** The location of a syntax error in a query. */
  readonly position?: unknown;
  readonly length?: unknown;
  readonly suggestion?: unknown;
  /** True if a query that needs too much memory would succeed as an estimate. */
  readonly canEstimate?: unknown;
  /** The archive files that could not be read, if they caused the error. */
  readonly skippedFiles?: unknown;
  /** True if the node is still computing the requested digest. */
  readonly isComputing?: unknown;
  /** The earliest deletion as of which the node can compute a digest. */
  readonly deletedThrough?: unknown;
}

export interface FetchOptions {
  /** The error message for 404, or a function that derives it from the response headers. */
  readonly notFoundMessage?: string | ((headers: Headers) => string);
  readonly accept?: string;
  /** Calls `reportSkippedCells` for the response. */
  readonly shouldReportSkippedCells?: boolean;
  /** Additional request headers. */
  readonly headers?: Readonly<Record<string, string>>;
  /** Sent with POST: bytes unchanged, and anything else as JSON. Without a body or a method, the request is a GET. */
  readonly body?: unknown;
  readonly method?: 'DELETE';
  /** Aborts the request. By default, it is aborted after `idleTimeoutMs`. */
  readonly signal?: AbortSignal;
  /** How long to wait for data from the node. Defaults to `clientTimeoutMs`. */
  readonly idleTimeoutMs?: number;
}

export interface BufferedResponse {
  readonly headers: Headers;
  readonly body: Uint8Array;
}

/** Requests `url + path`, and buffers the response. Throws CommandError unless the status is 200. */
export async function fetchResponse(url: string, path: string, options: FetchOptions = {}): Promise<BufferedResponse> {
  try {
    const response = await openResponse(url, path, options);
    return { headers: response.headers, body: await readBody(url, response) };
  } catch (error) {
    const isGet = options.body === undefined && options.method === undefined;
    if (isGet || !(error instanceof ConnectionError) || error.failure === 'connect') throw error;
    throw new ConnectionError(
      `${error.message}. The request may have taken effect, so check its result before you repeat a change`,
      error.failure,
    );
  }
}

/** Like `fetchResponse`, but returns as soon as the headers arrive, and leaves the body unread. */
export async function openResponse(url: string, path: string, options: FetchOptions): Promise<Response> {
  const { method, body, accept = 'application/json', idleTimeoutMs = clientTimeoutMs } = options;
  const { signal = AbortSignal.timeout(idleTimeoutMs), notFoundMessage } = options;
  const isBytes = body instanceof Uint8Array;
  const contentType = isBytes ? 'application/octet-stream' : 'application/json';
  const headers = { ...options.headers, ...(await getAuthHeaders(url)), accept };
  const request = {
    method: body === undefined ? (method ?? 'GET') : 'POST',
    headers: { ...headers, ...(body === undefined ? {} : { 'content-type': contentType }) },
    ...(body === undefined ? {} : { body: isBytes ? new Uint8Array(body) : JSON.stringify(body) }),
    signal,
  };
  // A health check must work while an old node is being upgraded, and `/readyz` has never changed.
  if (path !== '/readyz') await assertServerIsSupported(url, signal, idleTimeoutMs);
  const response = await fetchPreservingMethod(url + path, request).catch((error: unknown) => {
    throw error instanceof CommandError ? error : createConnectionError(url, error, idleTimeoutMs);
  });
  // A gateway leaves out unavailable cells only for a stale read.
  const gaps = parseGapHeaders(response.headers);
  reportCellGaps(path.includes('consistency=stale') ? gaps : selectGaps(gaps, 'cell-gone'));
  if (options.shouldReportSkippedCells === true) reportSkippedCells(response.headers);
  if (response.status === 200) return response;
  const notFoundText = typeof notFoundMessage === 'function' ? notFoundMessage(response.headers) : notFoundMessage;
  throw createResponseError(url, path, response, decodeUtf8(await readBody(url, response)), notFoundText);
}

const supportedUrls = new Set<string>();

/** Checks each server once. Throws CommandError, in which case the caller's request has had no effect. */
export async function assertServerIsSupported(url: string, signal: AbortSignal, timeoutMs: number): Promise<void> {
  if (supportedUrls.has(url)) return;
  // A proxy in front of the server may require the credentials.
  const headers = await getAuthHeaders(url);
  const get = async (path: string): Promise<ProbeResponse> => {
    try {
      const response = await fetch(url + path, { headers, signal });
      return { status: response.status, headers: response.headers, body: await response.bytes() };
    } catch (cause) {
      const error = createConnectionError(url, cause, timeoutMs);
      throw error instanceof ConnectionError ? new ConnectionError(error.message, 'connect') : error;
    }
  };
  if (await checkServerVersion(url, get)) supportedUrls.add(url);
}

const reportedCells = new Set<string>();

/** Warns once about each cell that a gateway left out. The command continues, but exits with code 1. */
function reportOmittedCells(cells: readonly string[], formatWarning: (cell: string) => string): void {
  for (const cell of cells.filter((name) => !reportedCells.has(name))) {
    reportedCells.add(cell);
    process.stderr.write(`${formatWarning(sanitizeForTerminal(cell))}\n`);
    process.exitCode = 1;
  }
}

export function reportCellGaps(gaps: readonly Gap[]): void {
  for (const { kind, cell } of selectGaps(gaps, 'cell-unreachable', 'cell-gone')) {
    const reason = kind === 'cell-gone' ? 'was skipped, because its state is "gone"' : 'is unavailable';
    reportOmittedCells([cell], (name) => `Cell ${name} ${reason}, so the result may be incomplete.`);
  }
}

/** Reports and returns the cells that a gateway skipped, because the request applies to a single cluster. */
export function reportSkippedCells(headers: Headers): string[] {
  const cells = headers.get('quorate-skipped-cells')?.split(', ') ?? [];
  reportOmittedCells(
    cells,
    (cell) =>
      `This command covers only one cell, and skipped cell ${cell}. Run it separately for each cell, with --url set to one of its nodes.`,
  );
  return cells;
}

async function readBody(url: string, response: Response): Promise<Uint8Array> {
  try {
    return new Uint8Array(await response.arrayBuffer());
  } catch (error) {
    throw createConnectionError(url, error);
  }
}

/**
 * Streams the response body, after passing the headers to `onHeaders`. Leaving the loop early aborts the request.
 * Throws CommandError, including when the connection breaks.
 */
export async function* fetchChunks(
  url: string,
  path: string,
  accept: string,
  onHeaders: (headers: Headers) => void,
  { idleTimeoutMs = clientTimeoutMs, ...options }: Pick<FetchOptions, 'body' | 'idleTimeoutMs'> = {},
): AsyncGenerator<Uint8Array, void, undefined> {
  const controller = new AbortController();
  const startIdleTimer = (): NodeJS.Timeout =>
    setTimeout(() => controller.abort(new DOMException('the connection is idle', 'TimeoutError')), idleTimeoutMs);
  let timer = startIdleTimer();
  try {
    const { headers, body } = await openResponse(url, path, {
      ...options,
      accept,
      signal: controller.signal,
      idleTimeoutMs,
    });
    onHeaders(headers);
    for await (const chunk of (body ?? []) as AsyncIterable<Uint8Array>) {
      // Time spent in the consumer does not count toward the timeout.
      clearTimeout(timer);
      yield chunk;
      timer = startIdleTimer();
    }
  } catch (error) {
    if (isOperatorError(error)) throw error;
    throw controller.signal.aborted
      ? createConnectionError(url, error, idleTimeoutMs)
      : createTruncatedResponseError(url);
  } finally {
    clearTimeout(timer);
    controller.abort();
  }
}

/** Creates the error for a response that ended prematurely. */
export const createTruncatedResponseError = (url: string): CommandError =>
  new ConnectionError(`incomplete response from ${url}: retry, or use --url to select another node`, 'disconnect');

/** Converts the error that ends a stream whose status was 200. */
export function createStreamError(url: string, error: { readonly message: string }): ApiRequestError {
  const message = normalizeMessage(error.message);
  return new ApiRequestError(`request to ${url} failed: ${message}`, { ...error, message });
}

/** Converts an error thrown by `fetch` into a message that suggests a fix. */
export function createConnectionError(url: string, error: unknown, idleTimeoutMs = clientTimeoutMs): CommandError {
  const { code = '', message } = toError(error instanceof Error ? error.cause : error) as NodeJS.ErrnoException;
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID')
    return new CommandError(
      `the certificate of ${url} does not match the host name (${message}): set --url to a name in the certificate`,
    );
  if (/^(CERT_HAS_EXPIRED|CERT_NOT_YET_VALID|INVALID_PURPOSE)$/.test(code))
    return new CommandError(`failed to verify the certificate of ${url}: ${describeCertificateError(code)}`);
  if (/CERT|UNABLE_TO/.test(code))
    return new CommandError(
      `failed to verify the certificate of ${url}: ${describeCertificateError(code)}; specify the CA with --ca-file FILE`,
    );
  if (/^ERR_SSL_(WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG)$/.test(code))
    return new CommandError(`the node at ${url} does not use TLS: use http:// in --url`);
  if (error instanceof DOMException && error.name === 'TimeoutError')
    return new ConnectionError(
      `request to ${url} timed out after ${idleTimeoutMs / 1000}s: use --url to select another node`,
      'timeout',
    );
  return new ConnectionError(
    `failed to connect to ${url} (${describeFetchError(error)}): start the node, or use --url to select another`,
    /^(ECONNRESET|EPIPE|UND_ERR_SOCKET)$/.test(code) ? 'disconnect' : 'connect',
  );
}

function createResponseError(
  url: string,
  path: string,
  response: Response,
  body: string,
  notFoundMessage: string | undefined,
): CommandError {
  const details = parseErrorBody(body);
  const { code, message = 'no reason given' } = details;
  // A node's errors have a code, except for that of /readyz.
  if ([502, 503, 504].includes(response.status) && code === undefined && details.waiting === undefined)
    return new ConnectionError(
      `the proxy at ${url} got no response from a node (${[response.status, details.message ?? []].flat().join(': ')}): check the nodes, and the proxy's timeouts`,
      'disconnect',
    );
  if (response.status === 404) {
    // Any web server may return 404, but only a node adds the error code that identifies a missing resource.
    return new ApiRequestError(
      code === 'not-found' && notFoundMessage !== undefined
        ? notFoundMessage
        : `the server at ${url} has no route ${path.replace(/\?.*/, '')}: set --url to the HTTP address of a Quorate node, without a path`,
      details,
    );
  }
  // Do not suggest a retry, which cannot repair a file.
  if (details.skippedFiles !== undefined)
    return new ApiRequestError(
      `request to ${url} failed (${response.status}): ${message}. ${archiveRepairHint}`,
      details,
    );
  if (response.status === 503) {
    const retryAfter = response.headers.get('retry-after');
    const retryTime = retryAfter === null ? 'later' : `in ${retryAfter}s`;
    return new ApiRequestError(`the node at ${url} is unavailable (503: ${message}): retry ${retryTime}`, details);
  }
  const hint =
    code === 'unauthenticated' || code === 'forbidden'
      ? '; pass a token with --token-file, or run `quorate login` if the cluster uses --oidc'
      : '';
  return new ApiRequestError(`request to ${url} failed (${response.status}): ${message}${hint}`, details);
}

/** Like `fetchResponse`, but parses the body as JSON. */
export async function fetchJson(url: string, path: string, options: FetchOptions = {}): Promise<unknown> {
  const { body } = await fetchResponse(url, path, options);
  return parseJsonBody(url, decodeUtf8(body));
}

export function parseJsonBody(url: string, text: string): unknown {
  try {
    return JSON.parse(text) as unknown;
  } catch {
    throw createNotANodeError(url, 'JSON');
  }
}

/** Streams an NDJSON response, and yields each object as its line arrives. Throws CommandError. */
export async function* fetchLines(
  url: string,
  path: string,
  options: Pick<FetchOptions, 'body' | 'idleTimeoutMs'> = {},
  onHeaders = (headers: Headers): void => {
    if (headers.get('content-type')?.startsWith(ndjsonContentType) !== true)
      throw createNotANodeError(url, 'JSON lines');
  },
): AsyncGenerator<object, void, undefined> {
  try {
    yield* readJsonLines(fetchChunks(url, path, ndjsonContentType, onHeaders, options));
  } catch (error) {
    throw error instanceof SyntaxError ? createNotANodeError(url, 'JSON') : error;
  }
}

/** `expectedContent` describes what a node would have returned. */
export function createNotANodeError(url: string, expectedContent: string): CommandError {
  return new CommandError(
    `the server at ${url} is not a Quorate node (expected ${expectedContent} in the response): set --url to a node's HTTP address`,
  );
}

/** Returns the reason from the error's cause, for example `connection refused`. */
function describeFetchError(error: unknown): string {
  const cause = error instanceof Error ? error.cause : undefined;
  if (cause instanceof Error) {
    const code = 'code' in cause ? cause.code : undefined;
    return code === 'ECONNREFUSED' ? 'connection refused' : cause.message || String(code);
  }
  return error instanceof Error ? error.message : String(error);
}

/**
 * Extracts the error from `{error: {code, message}}`, or the `waiting` reason of a node that is not ready. Strips the
 * message's final period.
 */
function parseErrorBody(body: string): ErrorBody {
  try {
    const { waiting, error = { message: waiting, waiting } } = JSON.parse(body) as Record<
      string,
      Record<string, unknown>
    >;
    const { message, ...otherFields } = error;
    return { ...otherFields, ...(typeof message === 'string' && { message: normalizeMessage(message) }) };
  } catch {
    // The gRPC port responds with one line of plain text. An HTML page from another server is ignored.
    return /^[^<>\r\n]{1,300}\s*$/.test(body) ? { message: normalizeMessage(body) } : {};
  }
}

const normalizeMessage = (text: string): string => sanitizeForTerminal(text).trim().replace(/\.$/, '');

const decodeUtf8 = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);

/**
 * Returns the partial result that `error` carries. A gateway that cannot reach every cell includes the results of the
 * reachable cells in its error response.
 */
export const getPartialResult = <Response>(error: unknown): Partial<Response> =>
  error instanceof ApiRequestError ? (error.details as Partial<Response>) : {};
