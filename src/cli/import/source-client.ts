/** The HTTP client for the source of an import. It retries while the source is down or overloaded. */
import { setTimeout as delay } from 'node:timers/promises';
import type { ZodType } from 'zod';
import { tenantHeader } from '../../common/tenants.ts';
import { diagnoseHeaderLines } from '../../config/header-lines.ts';
import { ConfigError } from '../../config/settings.ts';
import { CommandError, printWarning } from '../command.ts';
import { readTextFile } from '../files.ts';

const timeoutMs = 60_000;
const retryDelayMs = 2_000;

interface SourceResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly body: Buffer;
  readonly redirected: boolean;
}

/** The source rejected one request, typically for exceeding a limit. A smaller request may succeed. */
export class RequestRejectedError extends CommandError {}

/** Jaeger and Tempo return this gRPC error with status 500, although a retry cannot help. */
const messageTooLargeText = 'larger than max';
const resumeHint = 'check --from and --from-headers, then run the same command again to resume';

export class SourceClient {
  /** The base URL, without credentials. */
  readonly url: string;
  readonly #headers: Readonly<Record<string, string>>;
  readonly #maxOutageMs: number;
  /** Failures are retried only after a first response has confirmed the address. */
  #hasResponded = false;

  constructor(url: string, headers: Readonly<Record<string, string>>, maxOutageMs: number) {
    const { username, password } = new URL(url);
    const credentials = Buffer.from(decodeURIComponent(`${username}:${password}`)).toString('base64');
    this.url = url.replace(/\/\/[^/]*@/, '//');
    this.#headers = { ...(username === '' ? {} : { authorization: `Basic ${credentials}` }), ...headers };
    this.#maxOutageMs = maxOutageMs;
  }

  /** The value of X-Scope-OrgID in `--from-headers`, or null if there is none. */
  get requestedTenant(): string | null {
    return new Headers(this.#headers).get(tenantHeader) || null;
  }

  /** Retries transient failures, and returns any other response regardless of its status. Throws CommandError. */
  async request(
    path: string,
    accept = 'application/json',
    extraHeaders: Readonly<Record<string, string>> = {},
  ): Promise<SourceResponse> {
    const startMs = performance.now();
    for (;;) {
      let reason: string;
      try {
        const response = await fetch(this.url + path, {
          headers: { ...this.#headers, ...extraHeaders, accept },
          signal: AbortSignal.timeout(timeoutMs),
        });
        const { status, headers, redirected } = response;
        const body = Buffer.from(await response.arrayBuffer());
        if (![429, 500, 502, 503, 504].includes(status) || body.includes(messageTooLargeText)) {
          this.#hasResponded = true;
          return { status, headers, body, redirected };
        }
        reason = `HTTP ${status}`;
      } catch (error) {
        const { cause, message } = error as Error;
        reason = cause instanceof Error && cause.message !== '' ? cause.message : message;
      }
      if (!this.#hasResponded || performance.now() - startMs > this.#maxOutageMs)
        throw new CommandError(
          `failed to read from ${this.url} (${reason}): check --from, then run the same command again to resume`,
        );
      await delay(retryDelayMs);
    }
  }

  /** Returns a successful response, or null for 404. Throws CommandError for anything else, including a login page. */
  async getOrNull(
    path: string,
    accept?: string,
    extraHeaders?: Readonly<Record<string, string>>,
  ): Promise<SourceResponse | null> {
    const response = await this.request(path, accept, extraHeaders);
    const { status, headers, body, redirected } = response;
    if (status === 404) return null;
    if (status === 200 || status === 206) {
      if (headers.get('content-type')?.startsWith('text/html') !== true) return response;
      const cause = redirected
        ? 'redirected to a web page, so the session has probably expired'
        : 'returned a web page';
      throw new CommandError(`${this.#formatUrl(path)} ${cause}: ${resumeHint}`);
    }
    const [detail = ''] = /^[^<>\r\n]{1,200}/.exec(body.toString()) ?? [];
    const message = `${this.#formatUrl(path)} returned ${status}${detail === '' ? '' : ` (${detail})`}`;
    if ([400, 413, 422].includes(status) || status >= 500) throw new RequestRejectedError(message);
    throw new CommandError(`${message}: ${resumeHint}`);
  }

  /**
   * Returns a search result. Throws CommandError if it is absent or malformed, which must never be mistaken for "no
   * traces".
   */
  async fetchList<Body>(path: string, schema: ZodType<Body>): Promise<SourceResponse & { readonly value: Body }> {
    const response = await this.getOrNull(path);
    const parsed = schema.safeParse(response && tryParseJson(response.body));
    if (response !== null && parsed.success) return { ...response, value: parsed.data };
    const actualDescription =
      response === null ? '404' : `an unexpected response (${response.body.toString('utf8', 0, 100)})`;
    throw new CommandError(`${this.#formatUrl(path)} returned ${actualDescription} instead of a list: ${resumeHint}`);
  }

  #formatUrl(path: string): string {
    return this.url + path.replace(/\?.*/, '');
  }
}

/** Returns null if the body is not valid JSON. */
export function tryParseJson(body: Buffer): unknown {
  try {
    return JSON.parse(body.toString()) as unknown;
  } catch {
    return null;
  }
}

/**
 * Reads a file with one header per line, such as `X-Scope-OrgID: shop`. Throws ConfigError, which never quotes the
 * file.
 */
export function readHeadersFile(filePath: string | null): Readonly<Record<string, string>> {
  if (filePath === null) return {};
  let text: string;
  try {
    text = readTextFile(filePath);
  } catch (error) {
    throw new ConfigError(`--from-headers: failed to read ${filePath}: ${(error as Error).message}`);
  }
  const lines = text.split(/\r\n|\r|\n/);
  for (const warning of diagnoseHeaderLines(lines)) printWarning(`--from-headers: ${filePath}: ${warning}`);
  return Object.fromEntries(
    lines.flatMap((line, index) => {
      if (line.trim() === '') return [];
      const [, name, value = ''] = /^([\w-]+)\s*:\s*([\x20-\x7E]*?)\s*$/.exec(line) ?? [];
      if (name !== undefined) return [[name, value]];
      throw new ConfigError(
        `--from-headers: line ${index + 1} of ${filePath} must be a header, such as "X-Scope-OrgID: shop"`,
      );
    }),
  );
}
