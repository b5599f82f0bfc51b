/**
 * Runs many simulator seeds, in this process or in several workers, and aggregates the results. A *coverage mark* is a
 * situation, such as a leader change, that enough seeds must reach.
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
  /** The first seed. */
  readonly from: number;
  /** Maximum number of seeds. */
  readonly seeds: number;
  /** No seed is started after this much wall-clock time. */
  readonly maxDurationMs: number;
  /** Number of worker processes. With 1, seeds run in this process. */
  readonly jobs: number;
  /** Options that are fixed rather than drawn from the seed. */
  readonly fixedOptions: Pick<SimulationOptions, 'nodes' | 'modes' | 'features' | 'faultMs'>;
  /** Returns whether a failure ends the campaign. By default, every failure does. */
  readonly shouldStop?: (failure: SeedFailure) => boolean;
  /** Once aborted, no further seed is started. */
  readonly signal?: AbortSignal;
  /** Called after each seed. */
  readonly onProgress: (totals: CampaignTotals) => void;
}

export interface SeedFailure {
  readonly seed: number;
  /** The violated invariant, such as `L6`, or the start of the error message if no invariant is named. */
  readonly invariant: string;
  readonly message: string;
}

/** The result of one seed, as sent by a worker. */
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
  /** Number of seeds that reached each mark. */
  readonly marks: Map<CoverageMark, number>;
  readonly faults: Map<string, number>;
  readonly failures: SeedFailure[];
}

/** Minimum fraction of seeds that must reach each coverage mark. */
export const minCoverageShare = 0.05;

export async function runSeed(seed: number, fixedOptions: CampaignOptions['fixedOptions']): Promise<SeedOutcome> {
  try {
    return toOutcome(await simulate({ seed, ...fixedOptions }));
  } catch (error) {
    if (!(error instanceof SimulationFailure)) throw error;
    return { ok: false, seed, invariant: error.invariant, message: error.message };
  }
}

function toOutcome({ seed, simulatedMs, acked, reads, marks, faults }: SimulationReport): SeedOutcome {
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
  let nextSeed = options.from;
  const takeSeed = (): number | null => {
    totals.wallMs = performance.now() - startMs;
    const isLimitReached = nextSeed >= options.from + options.seeds || totals.wallMs >= options.maxDurationMs;
    const isDone =
      isLimitReached || totals.failures.some(options.shouldStop ?? (() => true)) || options.signal?.aborted === true;
    return isDone ? null : nextSeed++;
  };
  const recordOutcome = (outcome: SeedOutcome): void => {
    addOutcome(totals, outcome);
    totals.wallMs = performance.now() - startMs;
    options.onProgress(totals);
  };
  if (options.jobs === 1) {
    for (let seed = takeSeed(); seed !== null; seed = takeSeed())
      recordOutcome(await runSeed(seed, options.fixedOptions));
  } else {
    await Promise.all(Array.from({ length: options.jobs }, () => runWorker(options, takeSeed, recordOutcome)));
  }
  return totals;
}

function addOutcome(totals: CampaignTotals, outcome: SeedOutcome): void {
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

/** Forks a worker, and feeds it one seed at a time until none is left. */
async function runWorker(
  options: CampaignOptions,
  takeSeed: () => number | null,
  recordOutcome: (outcome: SeedOutcome) => void,
): Promise<void> {
  const worker: ChildProcess = fork(join(import.meta.dirname, 'worker.ts'), [], {
    env: { ...process.env, SIM_FIXED: JSON.stringify(options.fixedOptions) },
  });
  const exited = once(worker, 'exit').then(([code]: unknown[]) => {
    if (code !== 0) throw new Error(`a simulator worker exited with code ${String(code)}`);
  });
  const sendNextSeed = (): void => {
    const seed = takeSeed();
    if (seed === null) worker.disconnect();
    else worker.send(seed);
  };
  worker.on('message', (outcome: SeedOutcome) => {
    recordOutcome(outcome);
    sendNextSeed();
  });
  sendNextSeed();
  await exited;
}

/**
 * Returns the marks that too few seeds reached. With fewer than 100 seeds, the sample is too small to judge. A seed
 * that switches modes performs no rolling upgrade, so `modes` rules out that mark.
 */
export function findRareMarks(
  { seeds, marks }: Pick<CampaignTotals, 'seeds' | 'marks'>,
  { modes }: CampaignOptions['fixedOptions'] = {},
): CoverageMark[] {
  const reachableMarks = coverageMarks.filter((mark) => modes !== true || mark !== 'format upgrade');
  return seeds < 100 ? [] : reachableMarks.filter((mark) => (marks.get(mark) ?? 0) < seeds * minCoverageShare);
}

/**
 * Lists each violated invariant, the most frequent first, with its failing seeds and the message of the lowest seed.
 */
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
  const verdict = failures.length === 0 ? 'no violations' : `${failures.length} failed`;
  const hours = simulatedMs / 3_600_000;
  const formatShare = (mark: CoverageMark): string => `${mark} ${((100 * (marks.get(mark) ?? 0)) / seeds).toFixed(0)}%`;
  const injected = [...faults].toSorted(([, left], [, right]) => right - left);
  const total = injected.reduce((sum, [, count]) => sum + count, 0);
  return [
    `${seeds} seeds from ${from}, ${hours.toFixed(2)} simulated hours in ${(wallMs / 1_000).toFixed(0)} s ` +
      `(${((1_000 * seeds) / wallMs).toFixed(2)} seeds/s), ${acked} writes acknowledged, ${reads} reads, ` +
      verdict,
    `coverage: ${coverageMarks.map(formatShare).join(', ')}`,
    `${total} faults: ${injected.map(([name, count]) => `${name} ${count}`).join(', ')}`,
  ].join('\n');
}
