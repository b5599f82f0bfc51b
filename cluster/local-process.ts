/** A node or a gateway as a child process: start, wait until it serves, signal, stop, and its last lines. */
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import type { Socket } from 'node:net';
import { delimiter, dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';

/** The `quorate` command of this checkout or package. */
export const thisVersion = join(import.meta.dirname, '../bin/quorate');
const lastLinesMax = 20;
const readyPollMs = 50;
const stopPatienceMs = 10_000;

export interface LocalProcessOptions {
  readonly id: string;
  /** `HOST:PORT` of its OTLP/gRPC, and of its HTTP API. */
  readonly grpc: string;
  readonly http: string;
  /** Added to the environment of the process. */
  readonly environment?: Readonly<Record<string, string>>;
  /** A command to run it under, for example `['strace', '-f', '-o', FILE]`. */
  readonly wrapper?: readonly string[] | undefined;
  /** Called with every line that the process writes to stdout or stderr. */
  readonly onLine?: (id: string, line: string) => void;
  /** How long `start` waits for /readyz. */
  readonly readyTimeoutMs?: number;
}

export abstract class LocalProcess<Options extends LocalProcessOptions = LocalProcessOptions> {
  readonly id: string;
  /** `HOST:PORT` of its OTLP/gRPC. */
  readonly grpc: string;
  readonly options: Options;
  /** The command for the next start. */
  program = thisVersion;
  /** Settings for the next start, beside its addresses. */
  environment: Readonly<Record<string, string>>;
  #process: ChildProcess | null = null;
  #ended: Promise<string> = Promise.resolve('not started');
  #stopping = false;
  #lastLines: string[] = [];
  readonly #lineWaiters = new Set<(line: string) => void>();

  constructor(options: Options) {
    this.options = options;
    this.id = options.id;
    this.grpc = options.grpc;
    this.environment = options.environment ?? {};
  }

  /** The command of `quorate`, with its flags. */
  protected abstract get words(): readonly string[];

  /** Called when the process ends without having been told to. */
  protected abstract died(end: string): void;

  /** Base URL of its HTTP API. */
  get http(): string {
    return `${this.environment['QUORATE_TLS'] === undefined ? 'http' : 'https'}://${this.options.http}`;
  }

  /** The running process, or null. With a `wrapper` it is the process of the wrapper. */
  get process(): ChildProcess | null {
    return this.#process;
  }

  /** Resolves with how the process ended: `exit code 0`, or the name of a signal. */
  get ended(): Promise<string> {
    return this.#ended;
  }

  /** The last lines that it wrote, oldest first. */
  get lastLines(): readonly string[] {
    return this.#lastLines;
  }

  /** Starts the process and waits until it serves, unless `ready` is false. Rejects with its last lines. */
  async start(options: { readonly ready?: boolean } = {}): Promise<void> {
    this.spawn();
    if (options.ready !== false) await this.waitUntilReady();
  }

  /** Starts the process and does not wait. */
  spawn(): void {
    if (this.#process !== null) throw new Error(`${this.id} is running already.`);
    const [command = '', ...rest] = [...(this.options.wrapper ?? []), this.program, ...this.words];
    // The process gets its own process group, so that Ctrl-C in a terminal reaches only the program that started it.
    const child = spawn(command, rest, {
      // The channel closes when this program ends, also by `kill -9`, and the process then stops (src/cli/quorate.ts).
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      detached: true,
      env: { ...inheritedEnvironment(), ...this.environment },
    });
    this.#process = child;
    this.#stopping = false;
    this.#lastLines = [];
    for (const stream of [child.stdout, child.stderr])
      if (stream !== null) createInterface({ input: stream }).on('line', (line) => this.#onLine(line));
    this.#ended = new Promise((resolve) => {
      let failure: string | undefined;
      child.on('error', (error) => (failure ??= error.message));
      // `close` comes after the last lines have been read, unlike `exit`. It also comes when the process could not
      // start.
      child.on('close', (code, signal) => {
        this.#process = null;
        const end = failure ?? (signal === null ? `exit code ${code}` : signal);
        resolve(end);
        if (!this.#stopping) this.died(end);
      });
    });
  }

  /** Resolves once GET /readyz answers 200. Rejects when the process ends first, or at the deadline. */
  async waitUntilReady(timeoutMs = this.options.readyTimeoutMs ?? 60_000): Promise<void> {
    const deadline = performance.now() + timeoutMs;
    let ended: string | undefined;
    void this.#ended.then((end) => (ended = end));
    for (;;) {
      if (await this.isReady(Math.min(2_000, timeoutMs))) return;
      if (ended !== undefined) throw new Error(this.#describe(`${this.id} stopped before it was ready (${ended})`));
      if (performance.now() > deadline) {
        throw new Error(this.#describe(`${this.id} was not ready after ${timeoutMs / 1_000} s`));
      }
      await delay(readyPollMs);
    }
  }

  /** Whether GET /readyz answers 200 within `timeoutMs`. */
  async isReady(timeoutMs = 2_000): Promise<boolean> {
    try {
      const response = await fetch(`${this.http}/readyz`, { signal: AbortSignal.timeout(timeoutMs) });
      await response.body?.cancel();
      return response.status === 200;
    } catch {
      return false;
    }
  }

  /** Resolves with the first line that contains `text`, old or new. Rejects when the process ends first. */
  async waitForLine(text: string): Promise<string> {
    const written = this.#lastLines.find((line) => line.includes(text));
    if (written !== undefined) return written;
    return new Promise((resolve, reject) => {
      const waiter = (line: string): void => {
        if (!line.includes(text)) return;
        this.#lineWaiters.delete(waiter);
        resolve(line);
      };
      this.#lineWaiters.add(waiter);
      void this.#ended.then((end) => reject(new Error(this.#describe(`${this.id} ended (${end}) without "${text}"`))));
    });
  }

  /** Whether this program waits for the process before it ends by itself. It does, unless this says otherwise. */
  hold(isHeld: boolean): void {
    const child = this.#process;
    const pipes = [child?.stdout, child?.stderr] as (Socket | null | undefined)[];
    for (const handle of [child, child?.channel, ...pipes]) {
      if (isHeld) handle?.ref();
      else handle?.unref();
    }
  }

  /** Sends a signal. With SIGKILL, resolves when the process has ended. Does nothing when the node is not running. */
  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    if (this.#process === null) return;
    if (!['SIGSTOP', 'SIGCONT', 'SIGHUP'].includes(signal)) this.#stopping = true;
    this.#signal(signal);
    if (signal !== 'SIGKILL') return;
    this.hold(true);
    await this.#ended;
  }

  /** Sends SIGTERM, and SIGKILL after 10 s. Resolves with how the process ended: `exit code 0` when all is well. */
  async stop(): Promise<string> {
    if (this.#process === null) return this.#ended;
    this.#stopping = true;
    this.hold(true);
    this.#signal('SIGTERM');
    // A paused process would not react to SIGTERM.
    this.#signal('SIGCONT');
    const patience = setTimeout(() => this.#signal('SIGKILL'), stopPatienceMs);
    try {
      return await this.#ended;
    } finally {
      clearTimeout(patience);
    }
  }

  /** Kills the process without waiting, for use in an exit handler. */
  abandon(): void {
    this.#stopping = true;
    this.#signal('SIGKILL');
  }

  /** Signals the whole process group, so that the signal also reaches a node under a wrapper. */
  #signal(signal: NodeJS.Signals): void {
    const pid = this.#process?.pid;
    if (pid === undefined) return;
    try {
      process.kill(-pid, signal);
    } catch (error) {
      // The process ended between the check and the signal.
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
    }
  }

  #onLine(line: string): void {
    this.#lastLines.push(line);
    if (this.#lastLines.length > lastLinesMax) this.#lastLines.shift();
    for (const waiter of this.#lineWaiters) waiter(line);
    this.options.onLine?.(this.id, line);
  }

  #describe(message: string): string {
    if (this.#lastLines.length === 0) return `${message}; it wrote nothing.`;
    return `${message}; its last lines:\n${this.#lastLines.map((line) => `  ${line}`).join('\n')}`;
  }
}

/**
 * The environment of this process without `QUORATE_*`: a local cluster gets its settings from its options alone. A package may
 * have no Node.js of its own, and then takes the one that runs this program, whichever the PATH had first.
 */
function inheritedEnvironment(): NodeJS.ProcessEnv {
  const own = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('QUORATE_')));
  return { ...own, STOPS_WITH_PARENT: 'yes', PATH: [dirname(process.execPath), process.env['PATH']].join(delimiter) };
}
