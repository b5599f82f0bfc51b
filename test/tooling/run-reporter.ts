/**
 * A vitest reporter that prints progress, and records what the JSON report omits: errors outside of tests, the reasons
 * for skipped tests, and worker processes that exited unexpectedly.
 */
import type { ChildProcess } from 'node:child_process';
import { subscribe } from 'node:diagnostics_channel';
import { readFileSync, writeFileSync } from 'node:fs';
import { relative } from 'node:path';
import type { Reporter, SerializedError, TestModule } from 'vitest/node';
import { formatSeconds, type SkippedTest } from './test-report.ts';

export interface RunDetails {
  readonly errors: readonly string[];
  /** Signals and exit codes of workers that exited unexpectedly. */
  readonly deaths: readonly string[];
  readonly skipped: readonly SkippedTest[];
  /** For each failed file, the command that runs it again. */
  readonly rerunCommands: readonly string[];
}

/**
 * The environment variable with the output path. It has no `QUORATE_` prefix, because the commands under test warn
 * about unknown variables with that prefix.
 */
export const detailsFileVariable = 'TEST_DETAILS_FILE';
const workerDeathMessage = 'Worker exited unexpectedly';
const progressIntervalMs = 20_000;

export default class RunReporter implements Reporter {
  readonly #workerExits: string[] = [];
  readonly #startMs = performance.now();
  #lastPrintedMs = this.#startMs;
  #totalFileCount = 0;
  #finishedFileCount = 0;

  constructor() {
    subscribe('child_process', (message) => {
      const child = (message as { readonly process: ChildProcess }).process;
      child.once('exit', (code, signal) => {
        if (!child.killed && code !== 0) this.#workerExits.push(signal ?? `exit code ${code}`);
      });
    });
  }

  onTestRunStart(specifications: readonly unknown[]): void {
    this.#totalFileCount = specifications.length;
    if (this.#totalFileCount > 1) console.log(`running ${this.#totalFileCount} test files`);
  }

  onTestModuleEnd(): void {
    this.#finishedFileCount += 1;
    const nowMs = performance.now();
    if (nowMs - this.#lastPrintedMs < progressIntervalMs || this.#finishedFileCount === this.#totalFileCount) return;
    this.#lastPrintedMs = nowMs;
    console.log(
      `${formatSeconds((nowMs - this.#startMs) / 1_000)}  ${this.#finishedFileCount}/${this.#totalFileCount} files`,
    );
  }

  onTestRunEnd(modules: readonly TestModule[], unhandledErrors: readonly SerializedError[]): void {
    const file = process.env[detailsFileVariable];
    if (file === undefined) return;
    const details: RunDetails = {
      errors: unhandledErrors
        .filter(({ cause }) => cause?.message !== workerDeathMessage)
        .map(({ message }) => message),
      deaths: this.#workerExits,
      skipped: modules.flatMap(listSkippedTests),
      rerunCommands: modules
        .filter((module) => module.state() === 'failed')
        .map(({ project, moduleId }) => `npx vitest run --project ${project.name} ${relative('.', moduleId)}`),
    };
    writeFileSync(file, JSON.stringify(details));
  }
}

function listSkippedTests(module: TestModule): SkippedTest[] {
  return Array.from(module.children.allTests('skipped'), (test) => {
    const result = test.result();
    const note = result.state === 'skipped' ? result.note : undefined;
    return { file: relative('.', module.moduleId), name: test.fullName, reason: note ?? inferSkipReason(module) };
  });
}

/** Only `context.skip(note)` records a reason. For other skips, this quotes the conditions in the file. */
function inferSkipReason(module: TestModule): string {
  const source = readFileSync(module.moduleId, 'utf8');
  const conditions = new Set(
    source.match(/\b\w+\.(?:(?:skipIf|runIf)\((?:[^()]|\([^()]*\))*\)|(?:skip|todo|only)\b)/g),
  );
  const reasons = module.state() === 'failed' ? [...conditions, 'a failed setup hook'] : [...conditions];
  return reasons.join(' or ') || 'no reason given';
}
