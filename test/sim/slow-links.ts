/**
 * Checks flow control on a link with limited bandwidth (invariants L7 and L8, rule C11 in docs/protocol.md). A steady
 * load uses 70% of the link. It then meets a *backlog*: a burst of exports, or the entries that a follower missed.
 */
import { limits } from '../../src/common/limits.ts';
import { type Mode, modes } from '../../src/raft/types.ts';
import { TcpCluster } from '../service/tcp-cluster.ts';
import type { ViolationMessage } from './invariants.ts';
import { Wire } from './platform/pipe.ts';
import type { SimRandom } from './platform/random.ts';

export const bottlenecks = ['follower uplink', 'follower downlink', 'leader uplink'] as const;

export interface SlowLinkScenario {
  readonly seed: number;
  readonly mode: Mode;
  /** All exports are sent to the same follower. The leader's uplink carries them twice. */
  readonly bottleneck: (typeof bottlenecks)[number];
  readonly bytesPerMs: number;
  /** In an `outage`, the follower is cut off while the leader accepts the backlog. */
  readonly cause: 'burst' | 'outage';
  /** How long the backlog would occupy the otherwise idle link. */
  readonly backlogMs: number;
  readonly backlogExportCount: number;
}

export interface SlowLinkResult {
  /** The exports that failed, or were not replicated in time, after the link should have recovered. */
  readonly lateFailures: number;
  readonly elections: number;
  /** The bytes on the link, without those that it carries when idle, relative to the spans that had to cross it. */
  readonly amplification: number;
}

const loadShare = 0.7;
const maxAmplification = 1.3;
const exportIntervalMs = 200;
const idleMs = 2_000;
const steadyMs = 2_000;
/** Allows for a reconnect, and for the exports that were waiting when the backlog was gone. */
const recoveryMarginMs = 2 * limits.writeDeadlineMs;

export function drawSlowLinkScenario(random: SimRandom): SlowLinkScenario {
  const bottleneck = random.pick(bottlenecks);
  return {
    seed: random.below(2 ** 31),
    mode: random.pick(modes),
    bottleneck,
    bytesPerMs: random.pick([125, 250]),
    cause: bottleneck === 'follower downlink' ? random.pick(['burst', 'outage']) : 'burst',
    backlogMs: Math.round(random.between(1_000, 8_000)),
    backlogExportCount: random.pick([1, 3, 12]),
  };
}

export async function runSlowLinkScenario(scenario: SlowLinkScenario): Promise<SlowLinkResult> {
  const { seed, mode, bottleneck, bytesPerMs, cause, backlogMs, backlogExportCount } = scenario;
  const { cluster, leader, followers } = await TcpCluster.start({ seed, mode, tuning: { indexFlushEntries: 1_000 } });
  const [follower] = followers;
  const getTerm = (): number => Math.max(...cluster.nodes.map(({ store }) => store?.cluster.replicaStatus?.term ?? 0));
  const initialTerm = getTerm();
  const wire = new Wire(bytesPerMs);
  const copies = bottleneck === 'leader uplink' ? 2 : 1;
  cluster.throttle(copies === 2 ? leader : follower, bottleneck === 'follower downlink' ? 'downlink' : 'uplink', wire);
  const startMs = cluster.scheduler.nowMs;
  await cluster.runFor(idleMs);
  const idleBytesPerMs = wire.sentBytes / idleMs;

  let offeredBytes = 0;
  const send = (node: typeof leader, linkBytes: number): Promise<boolean> => {
    offeredBytes += linkBytes;
    return cluster.export(node, linkBytes / copies);
  };
  const runLoad = async (durationMs: number, results: Promise<boolean>[] = []): Promise<void> => {
    for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += exportIntervalMs) {
      results.push(send(follower, (loadShare * bytesPerMs - idleBytesPerMs) * exportIntervalMs));
      await cluster.runFor(exportIntervalMs);
    }
  };

  await runLoad(steadyMs);
  if (cause === 'outage') {
    cluster.isolate(follower);
    await cluster.runFor(limits.controlSilenceMs + 2 * limits.pingMs);
  }
  for (let count = 0; count < backlogExportCount; count += 1) {
    void send(cause === 'outage' ? leader : follower, (backlogMs * bytesPerMs) / backlogExportCount);
    await cluster.runFor(limits.tickMs);
  }
  cluster.pipes.heal();
  await runLoad(backlogMs / (1 - loadShare) + recoveryMarginMs);
  const results: Promise<boolean>[] = [];
  await runLoad(steadyMs, results);
  const unreplicatedAgeMs = follower.runningStore.cluster.unreplicated.ageMs;
  const outcomes = await cluster.scheduler.complete(Promise.all(results));
  const loadBytes = wire.sentBytes - idleBytesPerMs * (cluster.scheduler.nowMs - startMs);
  return {
    lateFailures: outcomes.filter((isAcknowledged) => !isAcknowledged).length + (unreplicatedAgeMs > steadyMs ? 1 : 0),
    elections: getTerm() - initialTerm,
    amplification: loadBytes / offeredBytes,
  };
}

export function findSlowLinkViolation({
  lateFailures,
  elections,
  amplification,
}: SlowLinkResult): ViolationMessage | null {
  if (amplification > maxAmplification) return `L8: the link carried ${amplification.toFixed(2)} times the spans`;
  if (lateFailures > 0) return `L7: ${lateFailures} exports failed or lagged after the link should have recovered`;
  return elections > 0 ? `L7: the backlog caused ${elections} elections` : null;
}
