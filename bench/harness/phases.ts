/** Runs one benchmark phase: applies a load and measures the servers' resource usage during it. */
import type { LoadSpec, LoadResult } from '../load/load-messages.ts';
import { logProgress } from './command-line.ts';
import type { SystemUnderTest, SystemName } from './system-under-test.ts';
import { readMemoryMiB, syncDisk, startCpuMeter } from './measure.ts';
import { summarizeRatios, type RoundStats } from './statistics.ts';
import { formatRoundStats, formatRounds } from './table.ts';

const memorySampleIntervalMs = 250;

export interface RunOptions {
  readonly rounds: number;
  /** Duration of each phase. */
  readonly seconds: number;
}

export interface Phase {
  /** Phases with the same name repeat the same load, once per round. */
  readonly name: string;
  /** The system that was measured. */
  readonly of: SystemName;
  readonly round: number;
  readonly load: LoadResult;
  /** Total CPU time of all servers per acknowledged span. NaN if no span was acknowledged. */
  readonly cpuUsPerSpan: number;
  /** Average number of cores used by all servers together. */
  readonly cpuCores: number;
  /** NaN if the leader has no event loop. */
  readonly leaderLoopDelayP99Ms: number;
  /** Peak anonymous and shared memory of each server. */
  readonly memoryMiB: Readonly<Record<string, number>>;
  /** Cores used by the other system, which was idle during this phase. NaN if there was no other system. */
  readonly idleOtherCores: number;
  /** Number of terms that elapsed during the phase. Must be 0. */
  readonly elections: number;
}

/** One phase per round without the activity under test (`without`), and one with it (`beside`). */
export interface Comparison {
  readonly without: Phase[];
  readonly beside: Phase[];
}

export type PhaseMetric = (phase: Phase) => number;

export const phaseMetrics = {
  megabytesPerSecond: ({ load }) => load.bytesPerSecond / 1e6,
  cpuUsPerSpan: ({ cpuUsPerSpan }) => cpuUsPerSpan,
  ackP50Ms: ({ load }) => load.ack.p50,
  ackP99Ms: ({ load }) => load.ack.p99,
  lookupP50Ms: ({ load }) => load.lookup.p50,
  lookupP99Ms: ({ load }) => load.lookup.p99,
  loopDelayP99Ms: ({ leaderLoopDelayP99Ms }) => leaderLoopDelayP99Ms,
} satisfies Record<string, PhaseMetric>;

export async function runPhase(
  { name, round = 1, idleSystem }: { name: string; round?: number; idleSystem?: SystemUnderTest },
  system: SystemUnderTest,
  spec: LoadSpec,
): Promise<Phase> {
  logProgress(`round ${round}: ${system.name}, ${name}`);
  await syncDisk();
  const { servers } = system;
  const initialLeader = await system.getLeader();
  // Reset the measurement: servers report the delay since the previous call.
  await system.takeLoopDelayP99Ms(initialLeader.leader);
  const peakMemory: Record<string, number> = {};
  const sampleMemory = (): void => {
    for (const { id, pid } of servers) peakMemory[id] = Math.max(peakMemory[id] ?? 0, readMemoryMiB(pid));
  };
  const sampleTimer = setInterval(() => {
    try {
      sampleMemory();
    } catch {
      // A server has exited. Either it was stopped deliberately, or the code that awaits it reports the reason.
    }
  }, memorySampleIntervalMs);
  const readUsedUs = startCpuMeter(servers.map(({ pid }) => pid));
  const readIdleUsedUs = startCpuMeter(idleSystem?.servers.map(({ pid }) => pid) ?? []);
  const startedMs = performance.now();
  const load = await system.runLoad(spec).finally(() => clearInterval(sampleTimer));
  const elapsedMs = performance.now() - startedMs;
  const totalUs = readUsedUs();
  const idleUsedUs = readIdleUsedUs();
  sampleMemory();
  const leaderLoopDelayP99Ms = await system.takeLoopDelayP99Ms(initialLeader.leader);
  const finalLeader = await system.getLeader();
  return {
    name,
    of: system.name,
    round,
    load,
    cpuUsPerSpan: load.spansAcked === 0 ? Number.NaN : totalUs / load.spansAcked,
    cpuCores: totalUs / 1_000 / elapsedMs,
    leaderLoopDelayP99Ms,
    memoryMiB: peakMemory,
    idleOtherCores: idleSystem === undefined ? Number.NaN : idleUsedUs / 1_000 / elapsedMs,
    elections: finalLeader.term - initialLeader.term,
  };
}

/** Returns the ratios of the variant to the baseline, round by round. */
export const comparePhases = (baseline: readonly Phase[], variant: readonly Phase[], metric: PhaseMetric): RoundStats =>
  summarizeRatios(variant.map(metric), baseline.map(metric));

/** Formats one metric as three table cells: the baseline, the variant, and their per-round ratio. */
export const formatComparison = (
  baseline: readonly Phase[],
  variant: readonly Phase[],
  metric: PhaseMetric,
): string[] => [
  formatRounds(baseline.map(metric)),
  formatRounds(variant.map(metric)),
  formatRoundStats(comparePhases(baseline, variant, metric)),
];
