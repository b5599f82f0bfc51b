/** Asks a node over HTTP. Every failure becomes an error of one sentence. */
import { limits } from '../../common/limits.ts';
import { toError } from '../../common/errors.ts';
import { describeCertificateError } from '../../platform/certificates.ts';
import { authorization } from './node-access.ts';
import { CommandError, isForOperator } from '../command.ts';
import { clean } from '../output/terminal-text.ts';

/** Longer than a node takes to give up, so that the node's own error message arrives. */
export const timeoutMs = limits.readDeadlineMs + 5_000;

/** What to do about archive files that failed verification. */
export const repairAdvice =
  'Restore each such file from a copy or from cold storage. If it was rewritten on purpose, run `quorate archive accept FILE`.';

/** A node answered, but not with 200. */
export class ApiRequestError extends CommandError {
  /** The `error` of the answer's body, as far as it has one. */
  readonly said: ErrorBody;
  constructor(message: string, said: ErrorBody) {
    super(message);
    this.said = said;
  }
}
interface ErrorBody {
  readonly code?: unknown;
  readonly message?: string;
  /** Where the mistake in a query is. */
  readonly position?: unknown;
  readonly length?: unknown;
  readonly suggestion?: unknown;
  /** The archive files whose faults caused the error. */
  readonly skippedFiles?: unknown;
}

export interface FetchOptions {
  /** The error message for 404. */
  readonly notFound?: string;
  readonly accept?: string;
  /** Sent with POST, bytes as they are and all else as JSON. Without a body or a method the request is a GET. */
  readonly body?: unknown;
  readonly method?: 'DELETE';
  /** Ends the request. By default it ends after `silenceMs`. */
  readonly signal?: AbortSignal;
  /** How long the node may be silent; absent: `patienceMs`. */
  readonly silenceMs?: number;
}

export interface Answer {
  readonly headers: Headers;
  readonly body: Uint8Array;
}

/** The 200 answer to a request of `url + path`. Throws CommandError. */
export async function fetchAnswer(url: string, path: string, options: FetchOptions = {}): Promise<Answer> {
  const response = await openAnswer(url, path, options);
  return { headers: response.headers, body: await bytesOf(url, response) };
}

/** The same, as soon as it begins: its body is still to be read. Throws CommandError. */
export async function openAnswer(url: string, path: string, options: FetchOptions): Promise<Response> {
  const { method, body, accept = 'application/json', silenceMs = timeoutMs } = options;
  const { signal = AbortSignal.timeout(silenceMs) } = options;
  const isBytes = body instanceof Uint8Array;
  const contentType = isBytes ? 'application/octet-stream' : 'application/json';
  const headers = { ...(await authorization(url)), accept };
  let response: Response;
  try {
    response = await fetch(url + path, {
      ...(method === undefined ? {} : { method }),
      ...(body === undefined ? {} : { method: 'POST', body: isBytes ? new Uint8Array(body) : JSON.stringify(body) }),
      headers: { ...headers, ...(body === undefined ? {} : { 'content-type': contentType }) },
      signal,
    });
  } catch (error) {
    throw noAnswer(url, error, silenceMs);
  }
  if (response.status === 200) return response;
  throw refusalOf(url, path, { response, body: textOf(await bytesOf(url, response)), notFound: options.notFound });
}

async function bytesOf(url: string, response: Response): Promise<Uint8Array> {
  try {
    return new Uint8Array(await response.arrayBuffer());
  } catch (error) {
    throw noAnswer(url, error);
  }
}

/**
 * The body of the answer while the node still sends it. `begun` gets the headers before. A loop that ends early ends the request.
 * Throws CommandError, also when the connection breaks.
 */
export async function* fetchPieces(
  url: string,
  path: string,
  accept: string,
  begun: (headers: Headers) => void,
  { silenceMs = timeoutMs, ...options }: Pick<FetchOptions, 'body' | 'silenceMs'> = {},
): AsyncGenerator<Uint8Array, void, undefined> {
  const request = new AbortController();
  const waitForNode = (): NodeJS.Timeout =>
    setTimeout(() => request.abort(new DOMException('The node is silent.', 'TimeoutError')), silenceMs);
  let timer = waitForNode();
  try {
    const { headers, body } = await openAnswer(url, path, { ...options, accept, signal: request.signal, silenceMs });
    begun(headers);
    for await (const piece of (body ?? []) as AsyncIterable<Uint8Array>) {
      // The time that the reader takes is not the node's.
      clearTimeout(timer);
      yield piece;
      timer = waitForNode();
    }
  } catch (error) {
    if (isForOperator(error)) throw error;
    throw request.signal.aborted ? noAnswer(url, error, silenceMs) : brokenOff(url);
  } finally {
    clearTimeout(timer);
    request.abort();
  }
}

/** The answer ended before its last line. */
export const brokenOff = (url: string): CommandError =>
  new CommandError(
    `The answer of the node at ${url} broke off, so it is not complete. Run the command again, or ask another node with --url URL.`,
  );

/** Why there is no answer, from what `fetch` threw. */
export function noAnswer(url: string, error: unknown, silenceMs = timeoutMs): CommandError {
  const { code = '', message } = toError(error instanceof Error ? error.cause : error) as NodeJS.ErrnoException;
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID')
    return new CommandError(
      `The certificate of the node at ${url} does not have that name (${message}). Use one of its names in --url URL.`,
    );
  if (/CERT|UNABLE_TO|INVALID_PURPOSE/.test(code))
    return new CommandError(
      `The certificate of the node at ${url} is refused: ${describeCertificateError(code)}. Give the right authority by --ca-file FILE.`,
    );
  if (/^ERR_SSL_(WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG)$/.test(code))
    return new CommandError(`The node at ${url} does not use TLS. Use http:// in --url URL.`);
  return new CommandError(
    error instanceof DOMException && error.name === 'TimeoutError'
      ? `The node at ${url} did not answer within ${silenceMs / 1000} s. Ask another node with --url URL.`
      : `No node answers at ${url} (${reasonOf(error)}). Start that node, or ask another one with --url URL.`,
  );
}

interface Refused {
  readonly response: Response;
  readonly body: string;
  readonly notFound: string | undefined;
}

function refusalOf(url: string, path: string, { response, body, notFound }: Refused): ApiRequestError {
  const said = errorIn(body);
  const { code, message = 'no reason given' } = said;
  if (response.status === 404) {
    // Any web server may answer 404. Only a node adds an error code, which says what was not found.
    return new ApiRequestError(
      code === 'not-found' && notFound !== undefined
        ? notFound
        : `The server at ${url} does not know ${path.replace(/\?.*/, '')}. Give --url the HTTP address of a Quorate node, without a path.`,
      said,
    );
  }
  // Retrying does not repair a file.
  if (said.skippedFiles !== undefined)
    return new ApiRequestError(`The request to ${url} failed (${response.status}): ${message}. ${repairAdvice}`, said);
  if (response.status === 503) {
    const after = response.headers.get('retry-after');
    const when = after === null ? 'later' : `in ${after} s`;
    return new ApiRequestError(`The node at ${url} cannot answer now (503: ${message}). Try again ${when}.`, said);
  }
  const advice =
    code === 'unauthenticated' || code === 'forbidden'
      ? ' Commands send the token of --token-file. With --oidc, `quorate login` signs people in.'
      : '';
  return new ApiRequestError(`The node at ${url} refused this (${response.status}): ${message}.${advice}`, said);
}

/** The same, parsed as JSON. */
export async function fetchJson(url: string, path: string, options: FetchOptions = {}): Promise<unknown> {
  const { body } = await fetchAnswer(url, path, options);
  return jsonIn(url, textOf(body), 'JSON');
}

function jsonIn(url: string, text: string, what: string): unknown {
  try {
    return JSON.parse(text) as unknown;
  } catch {
    throw notANode(url, what);
  }
}

const ndjson = 'application/x-ndjson';

/** The value of each line of an answer in NDJSON, as soon as the line is there. Throws CommandError. */
export async function* fetchLines(
  url: string,
  path: string,
  options: Pick<FetchOptions, 'body' | 'silenceMs'> = {},
): AsyncGenerator<unknown, void, undefined> {
  const decoder = new TextDecoder();
  let rest = '';
  const begun = (headers: Headers): void => {
    if (headers.get('content-type')?.startsWith(ndjson) !== true) throw notANode(url, 'JSON lines');
  };
  const pieces = fetchPieces(url, path, ndjson, begun, options);
  for await (const piece of pieces) {
    const lines = (rest + decoder.decode(piece, { stream: true })).split('\n');
    rest = lines.pop() ?? '';
    for (const line of lines) yield jsonIn(url, line, 'JSON lines');
  }
}

/** `what` is what a node would have answered with. */
export function notANode(url: string, what: string): CommandError {
  return new CommandError(
    `The server at ${url} is not a Quorate node: it did not answer with ${what}. Give --url the HTTP address of a Quorate node.`,
  );
}

/** Why `fetch` failed, from the cause of its error, for example `connection refused`. */
function reasonOf(error: unknown): string {
  const cause = error instanceof Error ? error.cause : undefined;
  if (cause instanceof Error) {
    const code = 'code' in cause ? cause.code : undefined;
    return code === 'ECONNREFUSED' ? 'connection refused' : cause.message || String(code);
  }
  return error instanceof Error ? error.message : String(error);
}

/** The error of `{error: {code, message}}`, or what a node waits for that is not ready. Its message has no last full stop. */
function errorIn(body: string): ErrorBody {
  try {
    const { waiting, error = { message: waiting } } = JSON.parse(body) as Record<string, Record<string, unknown>>;
    const { message, ...rest } = error;
    return { ...rest, ...(typeof message === 'string' && { message: sentenceIn(message) }) };
  } catch {
    // The gRPC port answers one line of plain text. The HTML page of another server is not shown.
    return /^[^<>\r\n]{1,300}\s*$/.test(body) ? { message: sentenceIn(body) } : {};
  }
}

const sentenceIn = (text: string): string => clean(text).trim().replace(/\.$/, '');

function textOf(bytes: Uint8Array): string {
  return new TextDecoder().decode(bytes);
}

/** Returns the fields that `error` carries: when a gateway cannot reach every cell, it includes the results of the others. */
export const getPartialResult = <Response>(error: unknown): Partial<Response> =>
  error instanceof ApiRequestError ? (error.said as Partial<Response>) : {};
