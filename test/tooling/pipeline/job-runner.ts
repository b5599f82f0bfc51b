/** Runs one job through `make`, and collects its counts and duration. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { toFailureCounts, formatSeconds, sumCounts, type TestCounts } from '../test-report.ts';
import { buildMakeArguments, type Job, type Stage } from './jobs.ts';

/**
 * The environment variable with the path of a file to which each run of run-tests.ts appends its `TestCounts` as a JSON
 * line.
 */
export const countsFileVariable = 'TEST_COUNTS_FILE';

/**
 * If a job inherited these variables from the caller's shell or `make`, they would change which tests it runs, or how.
 */
const clearedVariables = [
  'MAKEFLAGS',
  'ONLY',
  'JOBS',
  'DEEP',
  'SIM_SEEDS',
  'ENGINE_SEEDS',
  'PROGRAM',
  'UPDATE',
  'REDUCED',
];
/** The exit code of timeout(1) when the limit is reached. */
const timedOutCode = 124;

export interface JobResult extends Job, TestCounts {
  readonly seconds: number;
  readonly isTimedOut?: boolean;
}

interface JobOptions {
  readonly env?: Readonly<Record<string, string>>;
  /** After this time, the job's process group is terminated and the job fails. */
  readonly timeoutSeconds?: number;
  /** Prints the output in one piece when the job ends, so that concurrent jobs do not interleave. */
  readonly bufferOutput?: boolean;
}

export async function runJob(
  job: Job,
  { env = {}, timeoutSeconds, bufferOutput = false }: JobOptions = {},
): Promise<JobResult> {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-job-'));
  const countsFile = join(directory, 'counts.jsonl');
  writeFileSync(countsFile, '');
  const makeArguments = buildMakeArguments(job);
  const makeCommand = ['make', '--no-print-directory', ...makeArguments];
  const [command = '', ...args] =
    timeoutSeconds === undefined
      ? makeCommand
      : ['timeout', '--kill-after=30', String(Math.ceil(timeoutSeconds)), ...makeCommand];
  const inheritedVariables = Object.entries(process.env).filter(([name]) => !clearedVariables.includes(name));
  const outputFile = join(directory, 'output.log');
  const output = bufferOutput ? openSync(outputFile, 'a') : 'inherit';
  const startMs = performance.now();
  const child = spawn(command, args, {
    stdio: ['ignore', output, output],
    env: { ...Object.fromEntries(inheritedVariables), ...env, [countsFileVariable]: countsFile },
  });
  // timeout(1) moves the job to its own process group, which a signal from the terminal does not reach.
  const interrupt = (signal: NodeJS.Signals): void => {
    child.kill(signal);
    rmSync(directory, { recursive: true, force: true });
    process.kill(process.pid, signal);
  };
  process.once('SIGINT', interrupt).once('SIGTERM', interrupt);
  try {
    const [code, signal] = (await once(child, 'exit')) as [number | null, string | null];
    const lines = readFileSync(countsFile, 'utf8').split('\n').filter(Boolean);
    const runs = lines.map((line) => JSON.parse(line) as TestCounts);
    // A failure outside of the tests, such as a lint error, counts as one failure.
    if (runs.length === 0 || (code !== 0 && sumCounts(runs).failures.length === 0)) {
      const cause = code === timedOutCode ? 'timed out' : `exited with ${signal ?? `code ${code}`}`;
      runs.push(
        toFailureCounts(`make ${makeArguments.join(' ')}: ${cause} before its tests finished; see its output above`),
      );
    }
    const seconds = (performance.now() - startMs) / 1_000;
    return { ...job, ...sumCounts(runs), seconds, isTimedOut: code === timedOutCode };
  } finally {
    if (output !== 'inherit') {
      closeSync(output);
      process.stdout.write(readFileSync(outputFile));
    }
    process.off('SIGINT', interrupt).off('SIGTERM', interrupt);
    rmSync(directory, { recursive: true, force: true });
  }
}

export function printStageDurations(results: readonly JobResult[]): void {
  const printRow = (name: Stage | 'total', jobs: readonly JobResult[]): void => {
    const { passed, failures } = sumCounts(jobs);
    const seconds = jobs.reduce((total, job) => total + job.seconds, 0);
    console.log(
      `${formatSeconds(seconds)}  ${name.padEnd(10)}  jobs: ${jobs.length}, passed: ${passed}, failed: ${failures.length}`,
    );
  };
  console.log('\nDuration of each stage (m:ss):');
  for (const stage of new Set(results.map((result) => result.stage)))
    printRow(
      stage,
      results.filter((result) => result.stage === stage),
    );
  printRow('total', results);
}
