/** Counts the results in vitest's JSON report, and prints the summary of a run. */
import { relative } from 'node:path';

const maxErrorLines = 5;

export interface SkippedTest {
  /** Relative to the repository root. */
  readonly file: string;
  readonly name: string;
  readonly reason: string;
}

export interface TestCounts {
  readonly passed: number;
  /** One entry for each failure, with its reason and location. A file that cannot be loaded counts as one failure. */
  readonly failures: readonly string[];
  readonly skipped: readonly SkippedTest[];
}

export interface FileDuration {
  readonly file: string;
  readonly seconds: number;
}

export interface ParsedReport extends Omit<TestCounts, 'skipped'> {
  readonly durations: readonly FileDuration[];
  /** Files whose worker exited before every test had a result. None of their tests are counted. */
  readonly lost: readonly string[];
}

interface FileReport {
  readonly name: string;
  readonly status: string;
  readonly message?: string;
  readonly startTime: number;
  readonly endTime: number;
  readonly assertionResults: readonly {
    readonly status: string;
    readonly fullName: string;
    readonly failureMessages?: readonly string[] | undefined;
  }[];
}

export function parseReport(json: string): ParsedReport {
  const { testResults } = JSON.parse(json) as { readonly testResults: readonly FileReport[] };
  const isLost = ({ status, assertionResults: tests }: FileReport): boolean =>
    tests.some((test) => test.status === 'pending') || (tests.length === 0 && status !== 'failed');
  const finishedFiles = testResults.filter((file) => !isLost(file));
  return {
    passed: finishedFiles.flatMap((file) => file.assertionResults).filter((test) => test.status === 'passed').length,
    failures: finishedFiles.flatMap(listFailures),
    durations: finishedFiles.map((file) => ({
      file: relative('.', file.name),
      seconds: (file.endTime - file.startTime) / 1_000,
    })),
    lost: testResults.filter(isLost).map(({ name }) => relative('.', name)),
  };
}

function listFailures({ name, status, message, assertionResults }: FileReport): string[] {
  const failures = assertionResults
    .filter((test) => test.status === 'failed')
    .map((test) => `${test.fullName}: ${summarizeError(test.failureMessages?.[0])}`);
  if (status !== 'failed' || failures.length > 0) return failures;
  return [`${relative('.', name)}: ${summarizeError(message || 'failed outside of a test')}`];
}

/** Returns the first line and the location. For a timeout, vitest reports only a placeholder error with the location. */
function summarizeError(message = 'no reason given'): string {
  const [first = '', ...rest] = message.split('\n    at ', 1)[0]?.split('\n') ?? [];
  // A trailing colon introduces details, such as the last output of a process.
  const reason = first.endsWith(':') ? [first, ...rest.slice(-maxErrorLines)].join('\n  ') : first;
  const [location] = /[\w.-]+\.test\.ts:\d+/.exec(message) ?? [];
  return `${reason.includes('STACK_TRACE_ERROR') ? 'timed out' : reason}${location === undefined ? '' : ` (${location})`}`;
}

export function sumCounts(runs: readonly TestCounts[]): TestCounts {
  return {
    passed: runs.reduce((total, run) => total + run.passed, 0),
    failures: runs.flatMap((run) => run.failures),
    skipped: runs.flatMap((run) => run.skipped),
  };
}

export const toFailureCounts = (failure: string): TestCounts => ({ passed: 0, failures: [failure], skipped: [] });

const formatSkip = ({ file, name, reason }: SkippedTest): string => `${file} > ${name}: ${reason}`;

/** Turns each skipped test into a failure. */
export function failSkippedTests<Counts extends TestCounts>(counts: Counts): Counts {
  const skips = counts.skipped.map((test) => `skipped ${formatSkip(test)}`);
  return { ...counts, failures: [...counts.failures, ...skips], skipped: [] };
}

/** Formats a duration as right-aligned `m:ss`. */
export function formatSeconds(seconds: number): string {
  const rounded = Math.round(seconds);
  return `${Math.floor(rounded / 60)}:${String(rounded % 60).padStart(2, '0')}`.padStart(6);
}

/** Lists skips and failures, ends with `N passed, N failed`, and sets the exit code. */
export function printSummary({ passed, failures, skipped }: TestCounts): void {
  for (const test of skipped) console.log(`skipped: ${formatSkip(test)}`);
  for (const failure of failures) console.log(`failed: ${failure}`);
  console.log(`\n${passed} passed, ${failures.length} failed`);
  process.exitCode = failures.length === 0 ? 0 : 1;
}
