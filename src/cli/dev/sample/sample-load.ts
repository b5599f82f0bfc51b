/** Generates a steady load of traces from the sample shop, so that the UI has something to show. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { EncodedProtobuf } from './protobuf-writer.ts';
import { type SampleCall, encodeSampleExport, type SampleShop, type SampleSpans } from './sample-traces.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { SupportAgent } from './support-agent.ts';

const exportsPerSecond = 5;
const tracesPerAgentTrace = 50;

/** Rejects with the response's status and body if the node does not accept the spans. */
export async function sendSpans(
  url: string,
  spansByService: ReadonlyMap<string, readonly EncodedProtobuf[]>,
): Promise<void> {
  const headers = { 'content-type': 'application/x-protobuf' };
  const response = await fetch(`${url}/v1/traces`, {
    method: 'POST',
    headers,
    body: encodeSampleExport(spansByService),
  });
  if (!response.ok) throw new Error(`${url} returned ${response.status}: ${await response.text()}`);
  await response.body?.cancel();
}

/**
 * Stores one trace with `spanCount` spans, and resolves with its ID. Each export has at most 4,000 spans, like those of
 * real applications.
 */
export async function sendLargeTrace(url: string, shop: SampleShop, spanCount: number): Promise<string> {
  const spansByService: SampleSpans = new Map();
  const traceId = shop.encodeTrace(shop.createLargeTrace(spanCount), Date.now(), spansByService);
  for (const [service, serviceSpans] of spansByService)
    for (let offset = 0; offset < serviceSpans.length; offset += 4_000)
      await sendSpans(url, new Map([[service, serviceSpans.slice(offset, offset + 4_000)]]));
  return traceId;
}

/** Returns a function that generates the next trace: mostly product views, some orders, and a few agent turns. */
export function createTraceMix(shop: SampleShop, random: SeededRandom, agent?: SupportAgent): () => SampleCall {
  let traceCount = 0;
  return () => {
    traceCount += 1;
    if (agent !== undefined && traceCount % tracesPerAgentTrace === 1) return agent.nextTurn();
    return random.below(3) === 0 ? shop.createCheckoutTrace() : shop.createProductTrace();
  };
}

/**
 * Sends traces indefinitely, to the nodes in round-robin order. A failed export is reported to `onFailure`, and retried
 * on the next node.
 */
export async function runSteadyLoad(
  shop: SampleShop,
  random: SeededRandom,
  { urls, tracesPerSecond, agent, onFailure }: SteadyLoadOptions,
): Promise<never> {
  const nextTrace = createTraceMix(shop, random, agent);
  for (let requestCount = 0, dueTraceCount = 0; ; dueTraceCount += tracesPerSecond / exportsPerSecond) {
    const spansByService: SampleSpans = new Map();
    for (; dueTraceCount >= 1; dueTraceCount -= 1)
      shop.encodeTrace(nextTrace(), Date.now() - random.below(200), spansByService);
    for (let attempt = 0; spansByService.size > 0 && attempt < urls.length; attempt += 1) {
      requestCount += 1;
      const failure = await sendSpans(urls[requestCount % urls.length] ?? '', spansByService).then(
        () => undefined,
        String,
      );
      if (failure === undefined) break;
      onFailure(failure);
    }
    await sleep(1_000 / exportsPerSecond);
  }
}

export interface SteadyLoadOptions {
  readonly urls: readonly string[];
  readonly tracesPerSecond: number;
  /** Adds the traces of a support agent to the load. */
  readonly agent?: SupportAgent;
  readonly onFailure: (reason: string) => void;
}
