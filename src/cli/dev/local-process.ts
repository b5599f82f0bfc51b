/**
 * Runs a node or a gateway as a child process: starts it, waits for readiness, signals and stops it, and keeps its
 * recent output.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { delimiter, dirname } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { launcherUrl } from '../../common/program-files.ts';

/** The `quorate` command of this checkout or package. */
export const currentProgramPath = fileURLToPath(launcherUrl);
const maxLastLines = 20;
const readyPollIntervalMs = 50;
const stopTimeoutMs = 10_000;

export interface LocalProcessOptions {
  readonly id: string;
  /** The `HOST:PORT` addresses for OTLP/gRPC and for the HTTP API. */
  readonly grpc: string;
  readonly http: string;
  /** Added to the environment of the process. */
  readonly environment?: Readonly<Record<string, string>>;
  /** A command to run the process under, for example `['strace', '-f', '-o', FILE]`. */
  readonly wrapper?: readonly string[] | undefined;
  /** Called with every line that the process writes to stdout or stderr. */
  readonly onLine?: (id: string, line: string) => void;
  /** How long `start` waits for /readyz. */
  readonly readyTimeoutMs?: number;
}

export abstract class LocalProcess<Options extends LocalProcessOptions = LocalProcessOptions> {
  readonly id: string;
  /** The `HOST:PORT` address for OTLP/gRPC. */
  readonly grpc: string;
  readonly options: Options;
  /** The executable for the next start. */
  program = currentProgramPath;
  /** Additional environment variables for the next start. */
  environment: Readonly<Record<string, string>>;
  #process: ChildProcess | null = null;
  #exited: Promise<string> = Promise.resolve('not started');
  #isStopping = false;
  #lastLines: string[] = [];
  readonly #lineWaiters = new Set<(line: string) => void>();

  constructor(options: Options) {
    this.options = options;
    this.id = options.id;
    this.grpc = options.grpc;
    this.environment = options.environment ?? {};
  }

  /** The subcommand of `quorate`, and its flags. */
  protected abstract get args(): readonly string[];

  protected abstract onUnexpectedExit(exitStatus: string): void;

  /** The base URL of the HTTP API. */
  get http(): string {
    return `${this.environment['QUORATE_TLS'] === undefined ? 'http' : 'https'}://${this.options.http}`;
  }

  /** The running process, or null. With a `wrapper`, this is the wrapper's process. */
  get process(): ChildProcess | null {
    return this.#process;
  }

  /** Resolves with the exit status, such as `exit code 0` or the name of a signal. */
  get exited(): Promise<string> {
    return this.#exited;
  }

  /** The most recent output lines, oldest first. */
  get lastLines(): readonly string[] {
    return this.#lastLines;
  }

  /**
   * Starts the process, and waits until it is ready unless `ready` is false. On failure, the error includes its last
   * output lines.
   */
  async start(options: { readonly ready?: boolean } = {}): Promise<void> {
    this.spawn();
    if (options.ready !== false) await this.waitUntilReady();
  }

  /** Starts the process without waiting for readiness. */
  spawn(): void {
    if (this.#process !== null) throw new Error(`${this.id} is already running`);
    const [command = '', ...commandArgs] = [...(this.options.wrapper ?? []), this.program, ...this.args];
    // Use a separate process group, so that Ctrl-C in a terminal reaches only the parent.
    const child = spawn(command, commandArgs, {
      // The IPC channel closes when the parent exits, even after `kill -9`, and the child then stops
      // (src/cli/quorate.ts).
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      detached: true,
      env: { ...getInheritedEnvironment(), ...this.environment },
    });
    this.#process = child;
    this.#isStopping = false;
    this.#lastLines = [];
    for (const stream of [child.stdout, child.stderr])
      if (stream !== null) createInterface({ input: stream }).on('line', (line) => this.#onLine(line));
    this.#exited = new Promise((resolve) => {
      let failure: string | undefined;
      child.on('error', (error) => (failure ??= error.message));
      // Unlike `exit`, `close` fires after all output has been read. It also fires if the process could not be spawned.
      child.on('close', (code, signal) => {
        this.#process = null;
        const exitStatus = failure ?? (signal === null ? `exit code ${code}` : signal);
        resolve(exitStatus);
        if (!this.#isStopping) this.onUnexpectedExit(exitStatus);
      });
    });
  }

  /** Resolves once GET /readyz returns 200. Rejects on timeout, or if the process exits first. */
  async waitUntilReady(timeoutMs = this.options.readyTimeoutMs ?? 60_000): Promise<void> {
    const deadlineMs = performance.now() + timeoutMs;
    let earlyExitStatus: string | undefined;
    void this.#exited.then((exitStatus) => (earlyExitStatus = exitStatus));
    for (;;) {
      if (await this.isReady(Math.min(2_000, timeoutMs))) return;
      if (earlyExitStatus !== undefined)
        throw new Error(this.#appendLastLines(`${this.id} exited before it was ready (${earlyExitStatus})`));
      if (performance.now() > deadlineMs) {
        throw new Error(this.#appendLastLines(`${this.id} was not ready after ${timeoutMs / 1_000}s`));
      }
      await delay(readyPollIntervalMs);
    }
  }

  /** Whether GET /readyz returns 200 within `timeoutMs`. */
  async isReady(timeoutMs = 2_000): Promise<boolean> {
    try {
      const response = await fetch(`${this.http}/readyz`, { signal: AbortSignal.timeout(timeoutMs) });
      await response.body?.cancel();
      return response.status === 200;
    } catch {
      return false;
    }
  }

  /** Resolves with the first recent or future line that contains `text`. Rejects if the process exits first. */
  async waitForLine(text: string): Promise<string> {
    const existingLine = this.#lastLines.find((line) => line.includes(text));
    if (existingLine !== undefined) return existingLine;
    return new Promise((resolve, reject) => {
      const waiter = (line: string): void => {
        if (!line.includes(text)) return;
        this.#lineWaiters.delete(waiter);
        resolve(line);
      };
      this.#lineWaiters.add(waiter);
      void this.#exited.then((exitStatus) =>
        reject(new Error(this.#appendLastLines(`${this.id} exited (${exitStatus}) without logging "${text}"`))),
      );
    });
  }

  /** Sets whether the child keeps this program's event loop alive, which it does by default. */
  setReferenced(isReferenced: boolean): void {
    const child = this.#process;
    const pipes = [child?.stdout, child?.stderr] as (Socket | null | undefined)[];
    for (const handle of [child, child?.channel, ...pipes]) {
      if (isReferenced) handle?.ref();
      else handle?.unref();
    }
  }

  /** Sends a signal. For SIGKILL, resolves when the process has exited. Does nothing if the process is not running. */
  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    if (this.#process === null) return;
    if (!['SIGSTOP', 'SIGCONT', 'SIGHUP'].includes(signal)) this.#isStopping = true;
    this.#signal(signal);
    if (signal !== 'SIGKILL') return;
    this.setReferenced(true);
    await this.#exited;
  }

  /**
   * Sends SIGTERM, and SIGKILL after 10 s. Resolves with the exit status, which is `exit code 0` after a clean
   * shutdown.
   */
  async stop(): Promise<string> {
    if (this.#process === null) return this.#exited;
    this.#isStopping = true;
    this.setReferenced(true);
    this.#signal('SIGTERM');
    // A paused process would not react to SIGTERM.
    this.#signal('SIGCONT');
    const killTimer = setTimeout(() => this.#signal('SIGKILL'), stopTimeoutMs);
    try {
      return await this.#exited;
    } finally {
      clearTimeout(killTimer);
    }
  }

  /** Sends SIGKILL and returns immediately. Use it in an exit handler, which cannot wait. */
  killWithoutWaiting(): void {
    this.#isStopping = true;
    this.#signal('SIGKILL');
  }

  /** Signals the whole process group, so that the signal also reaches a node under a wrapper. */
  #signal(signal: NodeJS.Signals): void {
    const pid = this.#process?.pid;
    if (pid === undefined) return;
    try {
      process.kill(-pid, signal);
    } catch (error) {
      // ESRCH means that the process exited between the check and the signal.
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
    }
  }

  #onLine(line: string): void {
    this.#lastLines.push(line);
    if (this.#lastLines.length > maxLastLines) this.#lastLines.shift();
    for (const waiter of this.#lineWaiters) waiter(line);
    this.options.onLine?.(this.id, line);
  }

  #appendLastLines(message: string): string {
    if (this.#lastLines.length === 0) return `${message}; it produced no output`;
    return `${message}; last log lines:\n${this.#lastLines.map((line) => `  ${line}`).join('\n')}`;
  }
}

/**
 * Returns this process's environment without `QUORATE_*`, because a local cluster is configured only by its options.
 * The running Node.js goes first on the PATH, for packages that do not bundle their own.
 */
export function getInheritedEnvironment(): NodeJS.ProcessEnv {
  const inherited = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('QUORATE_')));
  return {
    ...inherited,
    STOPS_WITH_PARENT: 'yes',
    PATH: [dirname(process.execPath), process.env['PATH']].join(delimiter),
  };
}
