/** Fetches the logs of a span from a third-party server. Every outcome becomes either log lines or an error message. */
import { type LogLine, parseLogLines } from './log-lines.ts';

export type LogResult =
  | { readonly lines: readonly LogLine[] }
  /** Explains why no logs can be shown. */
  | { readonly reason: string };

const timeoutMs = 10_000;

export async function fetchLogs(url: string, pageOrigin: string): Promise<LogResult> {
  const { host, protocol } = new URL(url);
  let body: string;
  try {
    const response = await fetch(url, {
      headers: { accept: 'application/json' },
      signal: AbortSignal.timeout(timeoutMs),
    });
    if (!response.ok) return { reason: `${host} answered with the status ${response.status}.` };
    body = await response.text();
  } catch {
    // Browsers do not distinguish network, CORS and mixed-content errors.
    if (protocol === 'http:' && pageOrigin.startsWith('https:'))
      return { reason: `This page came over https, so browsers read no logs over http from ${host}.` };
    return { reason: `${host} does not answer, or does not let pages of ${pageOrigin} read its answers (CORS).` };
  }
  const lines = parseLogLines(body);
  return lines === null ? { reason: `${host} did not answer with logs in JSON.` } : { lines };
}
