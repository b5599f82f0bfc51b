/**
 * Runs many seeds, in this process or in several workers, and aggregates the results.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import {
  type CoverageMark,
  coverageMarks,
  simulate,
  SimulationFailure,
  type SimulationOptions,
  type SimulationReport,
} from './simulation.ts';

export interface CampaignOptions {
  readonly from: number;
  /** Seeds at most. */
  readonly seeds: number;
  /** No seed is begun after this, ms from the start. */
  readonly forMs: number;
  /** Processes; 1 runs the seeds in this one. */
  readonly jobs: number;
  /** What is not drawn from the seed. */
  readonly fixed: Pick<SimulationOptions, 'nodes' | 'modes' | 'faultMs'>;
  /** No seed is started after a failure that this accepts. By default, every failure ends the campaign. */
  readonly stopsAt?: (failure: SeedFailure) => boolean;
  /** Aborted: no further seed is begun. */
  readonly stop?: AbortSignal;
  /** Told now and then how far it is. */
  readonly progress: (totals: CampaignTotals) => void;
}

export interface SeedFailure {
  readonly seed: number;
  /** The violated invariant, such as `L6`, or the start of the error message if no invariant is named. */
  readonly invariant: string;
  readonly message: string;
}

/** What a worker tells of one seed. */
export type SeedOutcome =
  | {
      readonly ok: true;
      readonly seed: number;
      readonly simulatedMs: number;
      readonly acked: number;
      readonly reads: number;
      readonly marks: readonly CoverageMark[];
      readonly faults: readonly (readonly [name: string, count: number])[];
    }
  | ({ readonly ok: false } & SeedFailure);

export interface CampaignTotals {
  seeds: number;
  simulatedMs: number;
  acked: number;
  reads: number;
  wallMs: number;
  /** Seeds that reached each mark. */
  readonly marks: Map<CoverageMark, number>;
  readonly faults: Map<string, number>;
  readonly failures: SeedFailure[];
}

/** Share of seeds that must reach each mark, or the faults went blunt. */
export const markShareMin = 0.05;

export async function runSeed(seed: number, fixed: CampaignOptions['fixed']): Promise<SeedOutcome> {
  try {
    return outcomeOf(await simulate({ seed, ...fixed }));
  } catch (error) {
    if (!(error instanceof SimulationFailure)) throw error;
    return { ok: false, seed, invariant: error.invariant, message: error.message };
  }
}

function outcomeOf({ seed, simulatedMs, acked, reads, marks, faults }: SimulationReport): SeedOutcome {
  return { ok: true, seed, simulatedMs, acked, reads, marks: [...marks], faults: [...faults] };
}

export async function runCampaign(options: CampaignOptions): Promise<CampaignTotals> {
  const startMs = performance.now();
  const totals: CampaignTotals = {
    seeds: 0,
    simulatedMs: 0,
    acked: 0,
    reads: 0,
    wallMs: 0,
    marks: new Map(coverageMarks.map((mark) => [mark, 0])),
    faults: new Map(),
    failures: [],
  };
  let next = options.from;
  const take = (): number | null => {
    totals.wallMs = performance.now() - startMs;
    const enough = next >= options.from + options.seeds || totals.wallMs >= options.forMs;
    const over = enough || totals.failures.some(options.stopsAt ?? (() => true)) || options.stop?.aborted === true;
    return over ? null : next++;
  };
  const took = (outcome: SeedOutcome): void => {
    add(totals, outcome);
    totals.wallMs = performance.now() - startMs;
    options.progress(totals);
  };
  if (options.jobs === 1) {
    for (let seed = take(); seed !== null; seed = take()) took(await runSeed(seed, options.fixed));
  } else {
    await Promise.all(Array.from({ length: options.jobs }, () => runWorker(options, take, took)));
  }
  return totals;
}

function add(totals: CampaignTotals, outcome: SeedOutcome): void {
  totals.seeds += 1;
  if (!outcome.ok) {
    totals.failures.push(outcome);
    return;
  }
  totals.simulatedMs += outcome.simulatedMs;
  totals.acked += outcome.acked;
  totals.reads += outcome.reads;
  for (const mark of outcome.marks) totals.marks.set(mark, (totals.marks.get(mark) ?? 0) + 1);
  for (const [fault, count] of outcome.faults) totals.faults.set(fault, (totals.faults.get(fault) ?? 0) + count);
}

/** One process, which gets a seed at a time until there are none. */
async function runWorker(
  options: CampaignOptions,
  take: () => number | null,
  took: (outcome: SeedOutcome) => void,
): Promise<void> {
  const worker: ChildProcess = fork(join(import.meta.dirname, 'worker.ts'), [], {
    env: { ...process.env, SIM_FIXED: JSON.stringify(options.fixed) },
  });
  const ended = once(worker, 'exit').then(([code]: unknown[]) => {
    if (code !== 0) throw new Error(`a worker of the simulator ended with code ${String(code)}`);
  });
  const give = (): void => {
    const seed = take();
    if (seed === null) worker.disconnect();
    else worker.send(seed);
  };
  worker.on('message', (outcome: SeedOutcome) => {
    took(outcome);
    give();
  });
  give();
  await ended;
}

/** Marks that too few seeds reached; only a few dozen seeds say something about that. */
export function bluntMarks({ seeds, marks }: CampaignTotals): CoverageMark[] {
  return seeds < 100 ? [] : coverageMarks.filter((mark) => (marks.get(mark) ?? 0) < seeds * markShareMin);
}

/** One paragraph per violated invariant, the most frequent first: its seeds, and the verdict of the lowest one. */
export function formatFailures(failures: readonly SeedFailure[]): string {
  const groups = Map.groupBy(
    failures.toSorted((left, right) => left.seed - right.seed),
    ({ invariant }) => invariant,
  );
  return [...groups]
    .toSorted(([, left], [, right]) => right.length - left.length)
    .map(([invariant, group]) => {
      const example = group[0]?.message.split('\n', 1)[0];
      return `${invariant}: ${group.length} failed: ${group.map(({ seed }) => seed).join(', ')}\n  ${example}`;
    })
    .join('\n');
}

export function describeTotals(totals: CampaignTotals, from: number): string {
  const { seeds, simulatedMs, wallMs, acked, reads, marks, faults, failures } = totals;
  const verdict = failures.length === 0 ? 'no violation' : `${failures.length} failed`;
  const hours = simulatedMs / 3_600_000;
  const share = (mark: CoverageMark): string => `${mark} ${((100 * (marks.get(mark) ?? 0)) / seeds).toFixed(0)} %`;
  const brought = [...faults].toSorted(([, left], [, right]) => right - left);
  const total = brought.reduce((sum, [, count]) => sum + count, 0);
  return [
    `${seeds} seeds from ${from}, ${hours.toFixed(2)} simulated hours in ${(wallMs / 1_000).toFixed(0)} s ` +
      `(${((1_000 * seeds) / wallMs).toFixed(2)} seeds/s), ${acked} writes acknowledged, ${reads} reads, ` +
      verdict,
    `reached by: ${coverageMarks.map(share).join(', ')}`,
    `${total} faults: ${brought.map(([name, count]) => `${name} ${count}`).join(', ')}`,
  ].join('\n');
}
