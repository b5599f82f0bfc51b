/**
 * Posts JSON to the URLs that a file lists. URLs and headers may be secrets, so neither failures nor parse errors
 * quote them.
 */
import { toError } from '../common/errors.ts';
import { diagnoseHeaderLines } from '../config/header-lines.ts';
import type { Warn } from '../config/settings.ts';
import { createOutboundFetch } from '../platform/real/outbound-fetch.ts';

export interface WebhookTarget {
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
}

const timeoutMs = 10_000;

export class WebhookClient {
  readonly #fetch = createOutboundFetch();
  readonly #shutdownController = new AbortController();

  get isClosed(): boolean {
    return this.#shutdownController.signal.aborted;
  }

  /** Aborts the requests in flight. */
  close(): void {
    this.#shutdownController.abort();
  }

  /** Makes one attempt. Returns null on success, and otherwise the reason for the failure. */
  async post({ url, headers }: WebhookTarget, body: string): Promise<string | null> {
    try {
      const response = await this.#fetch(url, {
        method: 'POST',
        headers: { 'content-type': 'application/json', ...headers },
        body,
        // Following a redirect could leak the secrets to another host.
        redirect: 'manual',
        signal: AbortSignal.any([this.#shutdownController.signal, AbortSignal.timeout(timeoutMs)]),
      });
      await response.body?.cancel();
      if (response.ok) return null;
      const { status } = response;
      const isRedirect = status >= 300 && status < 400;
      return `the server returned ${status}${isRedirect ? ' (redirects are not followed: put the final URL in the file)' : ''}`;
    } catch (thrown) {
      const { cause, name } = toError(thrown);
      if (name === 'TimeoutError') return `the server did not respond within ${timeoutMs / 1_000}s`;
      // Report only the code, because the error message may contain the URL.
      const { code = name } = (cause ?? thrown) as { readonly code?: string };
      return `the server is unreachable (${code})`;
    }
  }
}

export const splitLines = (content: string): string[] => content.split(/\r\n|\r|\n/).map((line) => line.trim());

/** The first line is the URL, and each further line is a header. */
export function parseWebhookTarget(allLines: readonly string[], warn: Warn): WebhookTarget {
  const [url = '', ...lines] = allLines.filter((line) => line !== '');
  const parsedUrl = /^https?:\/\//i.test(url) ? URL.parse(url) : null;
  if (parsedUrl === null) throw new Error('the first line must be a URL, such as https://chat.example/hooks/T0K3N');
  if (parsedUrl.username !== '' || parsedUrl.password !== '')
    throw new Error('the URL must not contain credentials: use an `Authorization: Basic ...` header instead');
  const headers = new Headers();
  for (const [index, line] of lines.entries()) {
    const [, name = '', value = ''] = /^([^\s:]+):\s*(\S.*)$/.exec(line) ?? [];
    try {
      headers.set(name, value);
    } catch {
      throw new Error(`header ${index + 1} is malformed: use the form \`Authorization: Bearer ...\``);
    }
  }
  const urlIndex = allLines.indexOf(url);
  if (/\s|[,;]https?:|\$\{/i.test(url)) warn(`line ${urlIndex + 1} is used literally as one URL`);
  for (const warning of diagnoseHeaderLines(allLines.with(urlIndex, ''))) warn(warning);
  return { url, headers: Object.fromEntries(headers) };
}
