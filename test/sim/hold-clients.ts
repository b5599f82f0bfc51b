/**
 * Simulated clients that place and release legal holds on traces while archive files expire (invariants V2, V5 in
 * invariants.ts).
 */
import type { ArchiveChange } from '../../src/replication/transport/transport.ts';
import type { Hold } from '../../src/store/log/archive-record.ts';
import { formatHoldKey, toHeldTrace } from '../../src/store/log/hold-list.ts';
import { parseTraceKey } from '../support/trace-keys.ts';
import type { ClientOptions, ClientTarget } from './client.ts';
import type { SimRandom } from './platform/random.ts';

export interface HoldClientsOptions extends ClientOptions {
  readonly random: SimRandom;
  /** Whether this seed uses holds. */
  readonly isEnabled: boolean;
  /** The keys of the traces that can be held (see `toTraceKey`). */
  readonly traces: readonly string[];
  /** Every committed version of the set of holds, oldest first. */
  readonly holdHistory: readonly (readonly Hold[])[];
  readonly awaitResponse: (target: ClientTarget, response: Promise<void>) => Promise<void | null>;
}

export class HoldClients {
  readonly #options: HoldClientsOptions;

  constructor(options: HoldClientsOptions) {
    this.#options = options;
  }

  get isDue(): boolean {
    return this.#options.isEnabled && this.#options.random.below(3) === 0;
  }

  /** Places or releases a random hold. The leader may reject the request. */
  async changeRandomHold(): Promise<void> {
    const { awaitResponse, random, getTargets, traces } = this.#options;
    const targets = getTargets();
    if (targets.length === 0) return;
    const target = random.pick(targets);
    const { archive } = target.store;
    const { holds } = archive;
    if (holds.length > 0 && random.below(3) === 0) {
      await awaitResponse(target, this.#submit(target, { what: 'release', ...random.pick(holds) }));
      return;
    }
    const ticket = `case ${random.below(3)}`;
    const { traceId, tenant } = parseTraceKey(random.pick(traces));
    const trace = toHeldTrace(traceId, tenant);
    // The leader rejects the hold if any file has expired since the archive entry `seen`.
    await awaitResponse(
      target,
      this.#submit(target, { what: 'hold', ...trace, ticket, by: 'a client', seen: archive.latestEntryIndex }),
    );
  }

  async #submit(target: ClientTarget, change: ArchiveChange & Pick<Hold, 'traceId' | 'ticket'>): Promise<void> {
    const { holdHistory, reportViolation } = this.#options;
    const firstVersion = holdHistory.length - 1;
    await target.store.archive.requestChange(change);
    const key = formatHoldKey(change);
    const reflectsChange = (holds: readonly Hold[]): boolean =>
      holds.some((hold) => formatHoldKey(hold) === key) === (change.what === 'hold');
    if (target.process.alive && !holdHistory.slice(firstVersion).some(reflectsChange))
      reportViolation(`V5: ${target.id} acknowledged the ${change.what} of ${key}, but it was not committed`);
  }
}
