/**
 * Gives the nodes a safety policy, takes a setting away from some or all of them for a while, and checks invariants
 * Y7 to Y9. The setting is `tenants`, because a reload of the `--auth` file changes it without a restart.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Entry, PolicyState } from '../../src/raft/types.ts';
import type { PolicyOptions } from '../../src/service/policy-flags.ts';
import type { TraceStore } from '../../src/service/trace-store.ts';
import { toPolicyState } from '../../src/store/log/policy-record.ts';
import { assertInvariant } from './invariant-checker.ts';
import type { SimRandom } from './platform/random.ts';

/** All nodes lack the setting at the end of each cycle. */
const [cycleMs, outageMs] = [8_000, 1_000];
const misconfiguredBootShare = 0.2;
const misconfiguredBootMs = 3_000;

export class SimPolicy {
  /** Settings are missing only while this is set. */
  hasFaults = false;
  readonly #nowMs: () => number;
  /** The versions of the setting that the operator has confirmed. Odd versions have it switched on. */
  readonly #confirmedVersions: readonly number[];
  readonly #committed: PolicyState[] = [];
  /** For each node whose process has lacked a binding setting since it started, when the setting returns. */
  readonly #barredUntilMs = new Map<string, number>();

  constructor(random: SimRandom, nowMs: () => number) {
    this.#nowMs = nowMs;
    this.#confirmedVersions = [1, 3].slice(0, random.below(3));
  }

  get wasWeakened(): boolean {
    return (this.#committed.at(-1)?.versions.tenants ?? 0) > 1;
  }

  /** Whether the policy has the setting, and no confirmation applies to it. */
  get #isBinding(): boolean {
    const state = this.#committed.at(-1);
    return state?.policy.tenants === true && !this.#confirmedVersions.includes(state.versions.tenants);
  }

  /** Returns the flags for a boot that starts now. */
  createOptions(node: string, random: SimRandom): PolicyOptions {
    const correctedAtMs =
      this.hasFaults && random.chance(misconfiguredBootShare) ? this.#nowMs() + misconfiguredBootMs : 0;
    this.#barredUntilMs.set(node, this.#isBinding ? correctedAtMs : 0);
    return {
      hasAuth: true,
      hasTenants: () =>
        !this.hasFaults || (this.#nowMs() >= correctedAtMs && this.#nowMs() % cycleMs < cycleMs - outageMs),
      policyConfirmations: this.#confirmedVersions.map((version) => `tenants:${version}`),
    };
  }

  onCommitted(entry: Entry): void {
    if (entry.kind !== 'policy') return;
    const state = toPolicyState(entry);
    const { history = [] } = this.#committed.at(-1) ?? {};
    assertInvariant(
      state.policy.tenants || !this.#isBinding,
      () => `Y7: entry ${entry.index} weakens the policy without confirmation`,
    );
    assertInvariant(
      isDeepStrictEqual(state.history.slice(0, history.length), history),
      () => `Y7: entry ${entry.index} rewrites the history of the policy`,
    );
    this.#committed.push(state);
  }

  checkNode({ id, cluster }: TraceStore): void {
    const applied = cluster.replicaStatus?.applied ?? 0;
    const state = this.#committed.findLast(({ newest }) => newest.index <= applied);
    assertInvariant(
      (cluster.policy?.record.history.length ?? 0) >= (state?.history.length ?? 0),
      () => `Y8: ${id} has applied entry ${applied}, but lacks the policy of entry ${state?.newest.index}`,
    );
  }

  /** Called when a node sends a block to the leader, in a cluster that is always in CP mode. */
  onForwarded(node: string): void {
    assertInvariant(
      !this.hasFaults || this.#nowMs() >= (this.#barredUntilMs.get(node) ?? 0),
      () => `Y9: ${node} proposed a block, although its flags have weakened the policy since it started`,
    );
  }
}
