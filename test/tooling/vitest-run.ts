/** Runs vitest with short output: progress, and the errors and console output of failed tests only. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { detailsFileVariable, type RunDetails } from './run-reporter.ts';
import { toFailureCounts, parseReport, sumCounts, type FileDuration, type TestCounts } from './test-report.ts';

/** Tests have their own timeouts. This timeout only stops a worker that is stuck in a synchronous loop. */
const hangTimeoutMs = 12 * 3_600_000;

export interface VitestResult extends TestCounts {
  readonly durations: readonly FileDuration[];
  readonly rerunCommands: readonly string[];
}

interface Attempt extends VitestResult {
  readonly lost: readonly string[];
  readonly deaths: readonly string[];
}

/** A worker of vitest can crash without an error. The affected files are retried once. */
export function runVitest(projects: readonly string[], filters: readonly string[]): VitestResult {
  const firstAttempt = runOnce(projects, filters);
  if (firstAttempt.lost.length === 0) return firstAttempt;
  console.log(
    `\nThe worker for ${firstAttempt.lost.join(', ')} exited (${firstAttempt.deaths.join(', ') || 'cause unknown'}). Retrying.`,
  );
  const secondAttempt = runOnce(projects, firstAttempt.lost);
  const crashes = secondAttempt.lost.map((file) => toFailureCounts(`${file}: the worker exited unexpectedly twice`));
  return {
    ...sumCounts([firstAttempt, secondAttempt, ...crashes]),
    durations: [...firstAttempt.durations, ...secondAttempt.durations],
    rerunCommands: [...firstAttempt.rerunCommands, ...secondAttempt.rerunCommands],
  };
}

function runOnce(projects: readonly string[], filters: readonly string[]): Attempt {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-tests-'));
  const reportFile = join(directory, 'report.json');
  const detailsFile = join(directory, 'details.json');
  const selection = [...projects.flatMap((name) => ['--project', name]), ...filters];
  const reporters = ['minimal', 'json', './test/tooling/run-reporter.ts'].map((name) => `--reporter=${name}`);
  const colorFlags = process.stdout.isTTY ? [] : ['--no-color'];
  try {
    const { status, signal } = spawnSync(
      process.execPath,
      [
        'node_modules/vitest/vitest.mjs',
        'run',
        ...selection,
        ...reporters,
        `--outputFile.json=${reportFile}`,
        ...colorFlags,
      ],
      {
        stdio: ['ignore', 'inherit', 'inherit'],
        timeout: hangTimeoutMs,
        env: { ...process.env, [detailsFileVariable]: detailsFile },
      },
    );
    const report = parseReport(existsSync(reportFile) ? readFileSync(reportFile, 'utf8') : '{"testResults":[]}');
    const details: RunDetails = existsSync(detailsFile)
      ? (JSON.parse(readFileSync(detailsFile, 'utf8')) as RunDetails)
      : { errors: [], deaths: [], skipped: [], rerunCommands: [] };
    const skipped = details.skipped.filter(({ file }) => !report.lost.includes(file));
    const errors = [...details.errors];
    if (errors.length + report.failures.length + report.lost.length === 0) {
      if (status !== 0) errors.push(`vitest exited with ${signal ?? `code ${status}`} without a failed test`);
      else if (report.passed + skipped.length === 0) errors.push('no tests ran');
    }
    const failures = [
      ...report.failures,
      ...errors.map((error) => `${(filters.length === 1 ? filters : projects).join(', ')}: ${error}`),
    ];
    return { ...report, ...details, failures, skipped };
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
