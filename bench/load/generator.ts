/** Controls the load generator, which runs in a child process. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import type { GeneratorResponse, LoadSpec, LoadResult, LoadSetup, GeneratorRequest } from './load-messages.ts';

/** Runs `body` with an additional generator, and then stops the generator. */
export async function withGenerator<T>(setup: LoadSetup, body: (generator: LoadGenerator) => Promise<T>): Promise<T> {
  const generator = new LoadGenerator();
  try {
    await generator.setUp(setup);
    return await body(generator);
  } finally {
    generator.stop();
  }
}

export class LoadGenerator {
  readonly #process: ChildProcess;
  /** Averages for the current setup. */
  bytesPerSpan = Number.NaN;
  bytesPerRequest = Number.NaN;

  constructor() {
    this.#process = fork(new URL('generator-process.ts', import.meta.url), {
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
      // Detached, so that Ctrl-C signals only the benchmark, which then stops the child.
      detached: true,
    });
  }

  async setUp(setup: LoadSetup): Promise<void> {
    const response = await this.#request({ kind: 'setup', setup });
    if (response.kind === 'ready')
      ({ bytesPerSpan: this.bytesPerSpan, bytesPerRequest: this.bytesPerRequest } = response);
  }

  async run(spec: LoadSpec): Promise<LoadResult> {
    const response = await this.#request({ kind: 'run', spec });
    if (response.kind !== 'result') throw new Error(`unexpected response from the load generator: ${response.kind}`);
    return response.result;
  }

  stop(): void {
    this.#process.kill();
  }

  async #request(message: GeneratorRequest): Promise<GeneratorResponse> {
    const controller = new AbortController();
    const exited = once(this.#process, 'exit', { signal: controller.signal }).then(() => {
      throw new Error('the load generator exited unexpectedly');
    });
    const response = once(this.#process, 'message', { signal: controller.signal });
    this.#process.send(message);
    try {
      const [received] = (await Promise.race([response, exited])) as [GeneratorResponse];
      return received;
    } finally {
      exited.catch(() => undefined);
      response.catch(() => undefined);
      controller.abort();
    }
  }
}
