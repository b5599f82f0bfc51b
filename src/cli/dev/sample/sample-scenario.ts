/** The traffic of `quorate dev --sample`: an hour of history that leads into an incident, followed by live traces. */
import type { RankedTrace } from '../../../common/api-types.ts';
import { hourMs, minuteMs, nsPerMs } from '../../../common/units.ts';
import { addCustomer } from './customers.ts';
import { createScenarioCheckout } from './payment-incident.ts';
import { createTraceMix, runSteadyLoad, sendSpans } from './sample-load.ts';
import { createSampleShop, type SampleCall, type SampleShop, type SampleSpans } from './sample-traces.ts';
import { SeededRandom } from './seeded-random.ts';
import { SupportAgent } from './support-agent.ts';

/** History and live traffic share this rate, so charts do not jump where they meet. A higher rate delays startup. */
const tracesPerSecond = 1.5;
const incidentAgeMs = 18 * minuteMs;
/** Each export of the history covers this much time. */
const historyBatchMs = 4 * minuteMs;
/** Matches only the sample shop's spans. */
const sampleQuery = 'service:frontend host.name=frontend-7c9f';

export class SampleScenario {
  readonly #random: SeededRandom;
  readonly #shop: SampleShop;
  readonly #agent: SupportAgent;
  readonly #historyEndMs: number;
  /** The time of the trace that is being generated. */
  #traceTimeMs = 0;

  constructor(nowMs: number) {
    const random = new SeededRandom(nowMs);
    const shop = createSampleShop(random);
    this.#random = random;
    this.#historyEndMs = nowMs;
    this.#agent = new SupportAgent(shop, random);
    const createCheckoutTrace = (): SampleCall =>
      addCustomer(createScenarioCheckout(shop, random, this.#traceTimeMs >= nowMs - incidentAgeMs));
    this.#shop = { ...shop, createCheckoutTrace };
  }

  /** Yields the traces of the last hour that are newer than `afterMs`, oldest first, one export at a time. */
  *generateHistory(afterMs: number): Generator<SampleSpans, void, void> {
    const nextTrace = createTraceMix(this.#shop, this.#random, this.#agent);
    const getIntervalMs = (): number => (2_000 * this.#random.fraction()) / tracesPerSecond;
    this.#traceTimeMs = Math.max(afterMs, this.#historyEndMs - hourMs);
    while (this.#traceTimeMs < this.#historyEndMs) {
      const spansByService: SampleSpans = new Map();
      const batchEndMs = Math.min(this.#traceTimeMs + historyBatchMs, this.#historyEndMs);
      for (; this.#traceTimeMs < batchEndMs; this.#traceTimeMs += getIntervalMs())
        this.#shop.encodeTrace(nextTrace(), this.#traceTimeMs, spansByService);
      yield spansByService;
    }
  }

  /** Stores the part of the history that the cluster lacks, so that a restart does not double it. */
  async sendHistory(url: string): Promise<void> {
    const response = await fetch(`${url}/api/v1/traces?limit=1&q=${encodeURIComponent(sampleQuery)}`);
    if (!response.ok) throw new Error(`${url} returned ${response.status}: ${await response.text()}`);
    const [newest] = ((await response.json()) as { readonly traces: readonly RankedTrace[] }).traces;
    for (const spansByService of this.generateHistory(Number(BigInt(newest?.rankNs ?? 0) / nsPerMs)))
      await sendSpans(url, spansByService);
    // Start change detection now, so that the incident is ready when the web UI opens.
    void fetch(`${url}/api/v1/changes`).then(
      (changesResponse) => changesResponse.body?.cancel(),
      () => undefined,
    );
  }

  /** Sends traces until the program exits. If a node is down, its exports go to the next one. */
  sendLiveTraces(urls: readonly string[]): Promise<never> {
    this.#traceTimeMs = Infinity;
    const options = { urls, tracesPerSecond, agent: this.#agent, onFailure: () => undefined };
    return runSteadyLoad(this.#shop, this.#random, options);
  }
}
