/** Fetches the logs of a span from a third-party server. Every outcome becomes either log lines or an error message. */
import { type ParsedLogs, parseLogLines } from './log-lines.ts';

export type LogResult =
  | ParsedLogs
  /** Explains why no logs can be shown. */
  | { readonly reason: string };

const timeoutMs = 10_000;

export async function fetchLogs(url: string, pageOrigin: string): Promise<LogResult> {
  const { host, protocol } = new URL(url);
  let body: string;
  try {
    const response = await fetch(url, {
      headers: { accept: 'application/json' },
      cache: 'no-store',
      signal: AbortSignal.timeout(timeoutMs),
    });
    if (!response.ok) return { reason: `${host} returned HTTP ${response.status}.` };
    body = await response.text();
  } catch {
    // Browsers do not distinguish network, CORS and mixed-content errors.
    if (protocol === 'http:' && pageOrigin.startsWith('https:'))
      return { reason: `The browser blocks HTTP requests to ${host} from an HTTPS page.` };
    return { reason: `${host} is unreachable, or its CORS policy does not allow ${pageOrigin}.` };
  }
  return parseLogLines(body) ?? { reason: `${host} did not return logs as JSON.` };
}
