/** Requests to the node that served this page. They use only the public API (docs/http.md). */

import { type SentEvent, sentEvents } from '../src/common/sent-events.ts';
import { proxyPath } from './proxy-path.ts';

/** An answer that is an error, in the node's words; or no answer at all. */
export class ApiError extends Error {
  override readonly name = 'ApiError';
  readonly code: string;
  /** Where the mistake is in a query, and what was probably meant. */
  readonly position: number | null;
  readonly length: number;
  readonly suggestion: string | null;

  constructor(
    code: string,
    message: string,
    details: { position?: number; length?: number; suggestion?: string | null } = {},
  ) {
    super(message);
    this.code = code;
    this.position = details.position ?? null;
    this.length = details.length ?? 0;
    this.suggestion = details.suggestion ?? null;
  }
}

export type Parameters = Readonly<Record<string, string | number | null | undefined>>;

let common = (): Parameters => ({});

/** Every request of `getJson` and `getLines` also gets what `parameters` returns then. */
export function addToRequests(parameters: () => Parameters): void {
  common = parameters;
}

let token: string | null = null;
let heard: (error: ApiError) => void = () => undefined;

/** Every request sends `given` from now on; null: none. */
export function sendToken(given: string | null): void {
  token = given;
}
/** For the workers of this page: they have no part in what it remembers. */
export const tokenSent = (): string | null => token;

/** `listener` gets every error that a node answers with, unless another token is sent by then. */
export function onError(listener: (error: ApiError) => void): void {
  heard = listener;
}
/** Tells the listener of an error in the answer to a request that was sent with the token `sent`. */
export function tellError(error: ApiError, sent: string | null): void {
  if (sent === token) heard(error);
}

/** `path` with the parameters that are neither null nor undefined. */
export function pathWith(path: string, parameters: Parameters = {}): string {
  const given = Object.entries({ ...common(), ...parameters }).flatMap(([key, value]) =>
    value == null ? [] : [[key, String(value)]],
  );
  return given.length === 0 ? path : `${path}?${new URLSearchParams(given).toString()}`;
}

interface Options extends RequestInit {
  readonly headers?: Readonly<Record<string, string>>;
}

/** Sends a request. Throws `ApiError` if there is no answer, or if the answer is an error. */
export async function request(path: string, options: Options = {}): Promise<Response> {
  const sent = token;
  let response: Response;
  try {
    const authorization = sent === null ? {} : { authorization: `Bearer ${sent}` };
    response = await fetch(proxyPath + path, { ...options, headers: { ...authorization, ...options.headers } });
  } catch (error) {
    if (options.signal?.aborted === true) throw error;
    throw new ApiError('no-answer', 'This node does not answer: check that it runs.');
  }
  if (response.ok) return response;
  const { code = 'unknown', message = `the node answered ${response.status}`, ...details } = await errorIn(response);
  const error = new ApiError(code, message, details);
  tellError(error, sent);
  throw error;
}

/** Tempo's part of the API says what is wrong as plain text. Pages of proxies say nothing here. */
async function errorIn(response: Response): Promise<{ readonly code?: string; readonly message?: string }> {
  if (response.headers.get('content-type')?.startsWith('text/plain') === true)
    return { message: await response.text() };
  const body = (await response.json().catch(() => ({}))) as { error?: { code: string; message: string } };
  return body.error ?? {};
}

/** GET, with an answer in JSON. The caller says its shape, as docs/http.md gives it. */
export async function getJson<Shape>(path: string, parameters: Parameters = {}, signal?: AbortSignal): Promise<Shape> {
  const response = await request(pathWith(path, parameters), signal === undefined ? {} : { signal });
  return (await response.json()) as Shape;
}

/** GET, with one JSON value on each line, as they come. */
export async function* getLines(
  path: string,
  parameters: Parameters,
  signal: AbortSignal,
): AsyncGenerator<unknown, void> {
  const { body } = await request(pathWith(path, parameters), { signal, headers: { accept: 'application/x-ndjson' } });
  if (body === null) return;
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  for (;;) {
    const { done, value = '' } = await reader.read().catch((error: unknown) => {
      throw signal.aborted ? error : new ApiError('cut-off', 'The answer of this node broke off: try again.');
    });
    const lines = (rest + value).split('\n');
    rest = lines.pop() ?? '';
    for (const line of lines) if (line !== '') yield JSON.parse(line) as unknown;
    if (!done) continue;
    // A node that knows no lines for this path answers with plain JSON.
    if (rest !== '') yield JSON.parse(rest) as unknown;
    return;
  }
}

/** GET, with server-sent events, as they come. Ends when the node ends it. */
export async function* getEvents(
  path: string,
  parameters: Parameters,
  signal: AbortSignal,
): AsyncGenerator<SentEvent, void> {
  const { body } = await request(pathWith(path, parameters), { signal, headers: { accept: 'text/event-stream' } });
  if (body !== null) yield* sentEvents(body);
}
