/** The history format of the Go checker in `checker/`, and the functions that build and run it. */
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { createTestDirectory } from '../../support/fixtures.ts';
import { install, type Skip } from '../install.ts';

const execFileAsync = promisify(execFile);
const sourceDirectory = join(import.meta.dirname, 'checker');

export type OperationKind = 'export' | 'lookup' | 'search' | 'delete';

/**
 * - `rejected`: an export was rejected because its trace is deleted.
 * - `unknown`: a write may take effect at any time after its call, or never.
 */
export type Outcome = 'ok' | 'rejected' | 'unknown';

export interface Operation {
  readonly trace: string;
  readonly node: string;
  readonly kind: OperationKind;
  readonly outcome: Outcome;
  /** The span IDs that an export sent or a read returned. */
  readonly spans: readonly string[];
  /** The logical times at which the operation was called and returned. Only their order matters. */
  readonly call: number;
  readonly return: number;
}

/** `Unknown` means that Porcupine timed out. */
export type Verdict = 'Ok' | 'Illegal' | 'Unknown';

export type Checker = (history: readonly Operation[]) => Promise<Record<string, Verdict>>;

/** Skips the test if Go or Porcupine is unavailable. A compile error in the checker fails the test instead. */
export async function buildChecker(skip: Skip): Promise<Checker> {
  const files = Object.fromEntries(
    ['go.mod', 'go.sum'].map((file) => [file, readFileSync(join(sourceDirectory, file), 'utf8')]),
  );
  await install({ name: 'porcupine-1.3.1', command: 'go', args: ['mod', 'download'], files }, skip);
  const directory = createTestDirectory('porcupine');
  const program = join(directory, 'checker');
  await execFileAsync('go', ['build', '-buildvcs=false', '-o', program, '.'], { cwd: sourceDirectory });
  return async (history) => {
    const path = join(directory, 'history.json');
    writeFileSync(path, JSON.stringify(history));
    const { stdout } = await execFileAsync(program, [path], { maxBuffer: 2 ** 26 });
    return JSON.parse(stdout) as Record<string, Verdict>;
  };
}

/**
 * Throws unless the verdict for every trace is `Ok`, so a checker timeout is a failure. The error names a file with the
 * failing traces.
 */
export async function assertAccepted(check: Checker, history: readonly Operation[]): Promise<void> {
  const verdicts = await check(history);
  const failingOperations = history.filter(({ trace }) => verdicts[trace] !== 'Ok').toSorted((a, b) => a.call - b.call);
  if (failingOperations.length === 0) return;
  const path = join(mkdtempSync(join(tmpdir(), 'quorate-history-')), 'history.json');
  writeFileSync(path, `[\n${failingOperations.map((operation) => JSON.stringify(operation)).join(',\n')}\n]\n`);
  const traces = [...new Set(failingOperations.map(({ trace }) => `${trace} (${verdicts[trace]})`))];
  throw new Error(`Porcupine did not accept ${traces.length} traces, including ${traces[0]}: see ${path}`);
}
