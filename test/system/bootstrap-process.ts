/** Runs `cluster/bootstrap` or `quorate dev` as a child process of a test. */
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isPortTaken } from '../../src/cli/dev/local-ports.ts';

const root = join(import.meta.dirname, '../..');

export class BootstrapProcess {
  readonly process: ChildProcess;
  readonly exited: Promise<number | null>;
  output = '';
  #onOutput: () => void = () => undefined;

  constructor(
    args: readonly string[],
    environment: Readonly<Record<string, string>> = {},
    program = join(root, 'cluster/bootstrap'),
    inheritedEnvironment: NodeJS.ProcessEnv = process.env,
  ) {
    this.process = spawn(program, args, {
      stdio: ['ignore', 'pipe', 'pipe'],
      env: { ...inheritedEnvironment, ...environment },
    });
    for (const stream of [this.process.stdout, this.process.stderr]) {
      stream?.setEncoding('utf8').on('data', (output: string) => {
        this.output += output;
        this.#onOutput();
      });
    }
    this.exited = new Promise((resolve) => this.process.once('close', (code) => resolve(code)));
  }

  /** Resolves when the output matches `pattern`. Rejects if the process exits first. */
  async waitForOutput(pattern: RegExp): Promise<void> {
    const matched = new Promise<void>((resolve) => {
      this.#onOutput = () => {
        if (pattern.test(this.output)) resolve();
      };
      this.#onOutput();
    });
    const exitedWithoutMatch = this.exited.then(() => {
      if (!pattern.test(this.output))
        throw new Error(`the process exited without printing ${String(pattern)}:\n${this.output}`);
    });
    await Promise.race([matched, exitedWithoutMatch]);
  }

  get nodePids(): number[] {
    const pid = this.process.pid;
    return readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim().split(' ').map(Number);
  }

  /** Sends one SIGINT, like Ctrl-C, and resolves with the exit code. */
  stop(): Promise<number | null> {
    if (this.process.exitCode === null) this.process.kill('SIGINT');
    return this.exited;
  }
}

/** Returns a base port above which the ports of five nodes are free. */
export async function findFreeBasePort(): Promise<number> {
  for (let basePort = 20_000 + (process.pid % 1_000) * 10; ; basePort += 50) {
    const ports = [0, 1, 2, 3, 4].flatMap((index) => [basePort + 10 * index + 1, basePort + 10 * index + 2]);
    const takenFlags = await Promise.all(ports.map(isPortTaken));
    if (!takenFlags.includes(true)) return basePort;
  }
}
