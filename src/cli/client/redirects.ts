/**
 * Follows only the redirects that preserve a request. `fetch` turns a POST into a GET after a 301, 302 or 303, and a
 * DELETE into a GET after a 303. That GET can succeed, so a command would report a change that it never made.
 */
import { CommandError } from '../command.ts';
import { sanitizeForTerminal } from '../output/terminal-text.ts';

interface HttpRequest extends Pick<RequestInit, 'body' | 'signal'> {
  readonly method: string;
  readonly headers: Readonly<Record<string, string>>;
}

/** The limit that the Fetch standard sets. */
const maxRedirects = 20;

function preservesMethod(status: number, method: string): boolean {
  return status === 307 || status === 308 || (method !== 'POST' && (status === 301 || status === 302));
}

/** Like `fetch`, but throws CommandError at a redirect that would change the method. */
export async function fetchPreservingMethod(url: string, request: HttpRequest): Promise<Response> {
  if (request.method === 'GET') return fetch(url, request);
  const headers = new Headers(request.headers);
  let target = new URL(url);
  for (let redirects = 0; redirects <= maxRedirects; redirects += 1) {
    const response = await fetch(target, { ...request, headers, redirect: 'manual' });
    const location = response.headers.get('location');
    if (location === null || response.status < 300 || response.status >= 400) return response;
    await response.body?.cancel();
    const next = URL.parse(location, target.href);
    if (next === null || !/^https?:$/.test(next.protocol) || !preservesMethod(response.status, request.method))
      throw new CommandError(
        `${target.origin} redirects to ${sanitizeForTerminal(location)} (${response.status}), so the request had no effect: set --url to the new address`,
      );
    // As in `fetch`, credentials are not sent to another origin.
    if (next.origin !== target.origin) headers.delete('authorization');
    target = next;
  }
  throw new CommandError(
    `${target.origin} redirects more than ${maxRedirects} times, so the request had no effect: check --url`,
  );
}
