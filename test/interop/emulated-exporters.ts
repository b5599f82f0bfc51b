/**
 * Emulates the official exporters that cannot be installed in the test environment. Each retry policy (retryable
 * statuses, attempts and backoff) follows the HTTP defaults in the source code of opentelemetry-dotnet, -php, -ruby or
 * -cpp.
 */
import { setTimeout as sleep } from 'node:timers/promises';

interface EmulatedExporter {
  readonly language: string;
  readonly maxRetries: number;
  readonly retryableStatuses: readonly number[];
  readonly retriesNetworkErrors: boolean;
  /**
   * Returns the delay before a retry. `retry` counts from 1. `retryAfterSeconds` is 0 if the response has no
   * Retry-After header.
   */
  readonly backoffMs: (retry: number, retryAfterSeconds: number) => number;
  /** Total time allowed for all attempts. */
  readonly deadlineMs?: number;
}

const overloadStatuses = [429, 502, 503, 504];

export const emulatedExporters: readonly EmulatedExporter[] = [
  { language: '.NET', maxRetries: 0, retryableStatuses: [], retriesNetworkErrors: false, backoffMs: () => 0 },
  {
    language: 'PHP',
    maxRetries: 3,
    retryableStatuses: overloadStatuses,
    retriesNetworkErrors: true,
    backoffMs: (retry, retryAfterSeconds) =>
      Math.max(100 * 2 ** (retry - 1) * (0.5 + Math.random() / 2), 1_000 * retryAfterSeconds),
  },
  {
    language: 'Ruby',
    maxRetries: 5,
    retryableStatuses: [408, ...overloadStatuses],
    retriesNetworkErrors: true,
    backoffMs: (retry, retryAfterSeconds) => 1_000 * (retryAfterSeconds || Math.floor(Math.random() * 2 ** retry)),
    deadlineMs: 10_000,
  },
  {
    language: 'C++',
    maxRetries: 4,
    retryableStatuses: overloadStatuses,
    retriesNetworkErrors: false,
    backoffMs: (retry, retryAfterSeconds) =>
      1_000 * (retryAfterSeconds || Math.min(5, 1.5 ** (retry - 1)) * (0.8 + 0.4 * Math.random())),
  },
];

interface ExportTarget {
  readonly url: string;
  readonly token: string;
  readonly service: string;
}

/** Sends one batch, retrying according to the exporter's policy. */
async function sendBatch(
  exporter: EmulatedExporter,
  { url, token, service }: ExportTarget,
  names: readonly string[],
): Promise<void> {
  const randomId = (bytes: number): string =>
    Buffer.from(crypto.getRandomValues(new Uint8Array(bytes))).toString('hex');
  const now = `${Date.now()}000000`;
  const spans = names.map((name) => ({
    traceId: randomId(16),
    spanId: randomId(8),
    name,
    startTimeUnixNano: now,
    endTimeUnixNano: now,
    attributes: name === 'burst' ? [{ key: 'blob', value: { stringValue: 'x'.repeat(1e5) } }] : [],
  }));
  const resource = { attributes: [{ key: 'service.name', value: { stringValue: service } }] };
  const body = JSON.stringify({ resourceSpans: [{ resource, scopeSpans: [{ spans }] }] });
  const headers = { 'content-type': 'application/json', authorization: `Bearer ${token}` };
  const startMs = performance.now();
  for (let retry = 1; ; retry += 1) {
    const signal = AbortSignal.timeout(10_000);
    const response = await fetch(url, { method: 'POST', headers, body, signal }).catch(() => null);
    await response?.arrayBuffer().catch(() => null);
    if (response?.ok === true || retry > exporter.maxRetries) return;
    if (response === null ? !exporter.retriesNetworkErrors : !exporter.retryableStatuses.includes(response.status))
      return;
    await sleep(exporter.backoffMs(retry, Number(response?.headers.get('retry-after') ?? 0)));
    if (performance.now() - startMs > (exporter.deadlineMs ?? Infinity)) return;
  }
}

/**
 * Behaves like the applications in exporter-apps.ts. As in a batch span processor, spans queue up while a batch is in
 * flight. `spans` is the number of spans, one per second, and `burst` is the second in which the large spans are added.
 */
export async function runEmulatedExporter(
  exporter: EmulatedExporter,
  target: ExportTarget,
  { startMs, spans, burst }: { readonly startMs: number; readonly spans: number; readonly burst: number },
): Promise<void> {
  const queue: string[] = [];
  let isDone = false;
  const exportLoop = (async () => {
    while (!isDone || queue.length > 0) {
      await sleep(500);
      if (queue.length > 0) await sendBatch(exporter, target, queue.splice(0, 512));
    }
  })();
  for (let second = 0; second < spans; second += 1) {
    await sleep(startMs + second * 1_000 - Date.now());
    queue.push(`s${second}`);
    if (second === burst) queue.push(...Array.from({ length: 40 }, () => 'burst'));
  }
  isDone = true;
  await exportLoop;
}
