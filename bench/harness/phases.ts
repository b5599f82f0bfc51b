/** Runs one phase of the bench: a load, and a measurement of what the servers use meanwhile. */
import type { LoadOrder, LoadResult } from '../load/load-messages.ts';
import { say } from './command-line.ts';
import type { Contender, ContenderName } from './contender.ts';
import { cpuUs, memoryMiB, syncDisk, writtenBytes } from './measure.ts';
import { ratios, spread } from './statistics.ts';
import { formatSpread } from './table.ts';

const memorySampleMs = 250;

export interface RunOptions {
  readonly rounds: number;
  /** Duration of each phase. */
  readonly seconds: number;
}

export interface Phase {
  /** Phases with the same name repeat the same load, one in each round. */
  readonly name: string;
  readonly of: ContenderName;
  readonly round: number;
  readonly load: LoadResult;
  /** CPU time of all servers for each acked span; NaN when no span was acked. */
  readonly cpuUsPerSpan: number;
  /** CPU cores that all servers used. */
  readonly cpuCores: number;
  readonly cpuSharePerServer: Readonly<Record<string, number>>;
  /** Event-loop delay of the leader, ms; NaN when it has no event loop. */
  readonly leaderLoopDelayP99Ms: number;
  /** Highest anonymous and shared memory of each server. */
  readonly memoryMiB: Readonly<Record<string, number>>;
  /** Bytes written by all servers. */
  readonly writtenBytes: number;
  /** CPU cores that the other contender used while it ran idle beside this one; NaN when there was none. */
  readonly idleOtherCores: number;
  /** Changes of the leader during the phase. Must be 0. */
  readonly elections: number;
}

/** Runs one phase over the contender's servers. */
export async function runPhase(
  { name, round = 1, other }: { readonly name: string; readonly round?: number; readonly other?: Contender },
  contender: Contender,
  order: LoadOrder,
): Promise<Phase> {
  say(`round ${round}: ${contender.name}, ${name}`);
  await syncDisk();
  const { servers } = contender;
  const first = await contender.whoLeads();
  // This call starts the measurement: servers report the delay since the last call.
  await contender.takeLoopDelayP99Ms(first.leader);
  const memory: Record<string, number> = {};
  const sample = (): void => {
    for (const { id, pid } of servers) memory[id] = Math.max(memory[id] ?? 0, memoryMiB(pid));
  };
  const written = (): number => servers.reduce((sum, { pid }) => sum + writtenBytes(pid), 0);
  const sampling = setInterval(() => {
    try {
      sample();
    } catch {
      // A server has ended. It was told to, or the code that waits for it reports the reason.
    }
  }, memorySampleMs);
  const writtenBefore = written();
  const otherUs = (): number => (other?.servers ?? []).reduce((sum, { pid }) => sum + cpuUs(pid), 0);
  const before = servers.map(({ pid }) => cpuUs(pid));
  const otherBefore = otherUs();
  const startedMs = performance.now();
  const load = await contender.load(order).finally(() => clearInterval(sampling));
  const tookMs = performance.now() - startedMs;
  const spent = servers.map(({ pid }, n) => cpuUs(pid) - (before[n] ?? 0));
  const otherSpent = otherUs() - otherBefore;
  sample();
  const leaderLoopDelayP99Ms = await contender.takeLoopDelayP99Ms(first.leader);
  const last = await contender.whoLeads();
  const all = spent.reduce((sum, us) => sum + us, 0);
  return {
    name,
    of: contender.name,
    round,
    load,
    cpuUsPerSpan: load.spansAcked === 0 ? Number.NaN : all / load.spansAcked,
    cpuCores: all / 1_000 / tookMs,
    cpuSharePerServer: Object.fromEntries(servers.map(({ id }, n) => [id, (spent[n] ?? 0) / all])),
    leaderLoopDelayP99Ms,
    memoryMiB: memory,
    writtenBytes: written() - writtenBefore,
    idleOtherCores: other === undefined ? Number.NaN : otherSpent / 1_000 / tookMs,
    elections: last.term - first.term,
  };
}

/** Returns the table cells for one metric: its spread in the baseline, in the variant, and of their ratio per round. */
export function formatComparison(
  baseline: readonly Phase[],
  variant: readonly Phase[],
  metric: (phase: Phase) => number,
): string[] {
  const [before, after] = [baseline.map(metric), variant.map(metric)];
  return [spread(before), spread(after), ratios(after, before)].map(formatSpread);
}
