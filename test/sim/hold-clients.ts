/** Holds and releases traces of a simulated cluster, while its archive expires (invariant V2). */
import type { ClientOptions, ClientTarget } from './client.ts';
import type { SimRandom } from './platform/random.ts';

export interface HoldClientsOptions extends ClientOptions {
  readonly random: SimRandom;
  /** Whether this cluster has holds. */
  readonly isOn: boolean;
  readonly traces: readonly string[];
  readonly ask: (target: ClientTarget, answer: Promise<void>) => Promise<void | null>;
}

export class HoldClients {
  readonly #options: HoldClientsOptions;

  constructor(options: HoldClientsOptions) {
    this.#options = options;
  }

  get isDue(): boolean {
    return this.#options.isOn && this.#options.random.below(3) === 0;
  }

  /** Holds a trace, or releases one. Whether that is possible now is for the leader to say. */
  async changeSome(): Promise<void> {
    const { ask, random, getTargets, traces } = this.#options;
    const targets = getTargets();
    if (targets.length === 0) return;
    const target = random.pick(targets);
    const { archive } = target.store;
    const { holds } = archive;
    if (holds.length > 0 && random.below(3) === 0) {
      await ask(target, archive.change({ what: 'release', ...random.pick(holds) }));
      return;
    }
    const ticket = `case ${random.below(3)}`;
    const traceId = random.pick(traces);
    await ask(
      target,
      archive.change({ what: 'hold', traceId, ticket, by: 'a client', seen: archive.latestEntryIndex }),
    );
  }
}
