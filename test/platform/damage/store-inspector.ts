/** Opens damaged stores in a child process, because some damage makes LevelDB abort. */
import { fork, type ChildProcess } from 'node:child_process';
import type { LevelOptions } from '../../../src/platform/real/key-value.ts';
import type { ByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { hangTimeoutMs } from '../../support/timeouts.ts';
import type { LogOutcome } from './log-outcome.ts';
import type { StoreOutcome } from './outcome.ts';

export interface InspectionRequest {
  readonly path: string;
  readonly options: LevelOptions;
  readonly target:
    | { readonly kind: 'store'; readonly keys: readonly ByteKey[] }
    | { readonly kind: 'log'; readonly verifyBytes: number };
}

const script = new URL('inspector-worker.ts', import.meta.url);

export class StoreInspector {
  #child: ChildProcess | null = null;

  inspectStore(path: string, options: LevelOptions, keys: readonly ByteKey[]): Promise<StoreOutcome> {
    return this.#send<StoreOutcome>({ path, options, target: { kind: 'store', keys } });
  }

  inspectLog(path: string, options: LevelOptions, verifyBytes: number): Promise<LogOutcome> {
    return this.#send<LogOutcome>({ path, options, target: { kind: 'log', verifyBytes } });
  }

  close(): void {
    this.#child?.kill('SIGKILL');
  }

  #send<Reply>(request: InspectionRequest): Promise<Reply | { kind: 'died' }> {
    this.#child ??= fork(script, {
      stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
      execArgv: [],
      serialization: 'advanced',
    });
    const child = this.#child;
    return new Promise((resolve, reject) => {
      // A hang counts as a crash.
      const timer = setTimeout(() => child.kill('SIGKILL'), hangTimeoutMs);
      const finish = (settle: () => void): void => {
        clearTimeout(timer);
        child.removeAllListeners();
        settle();
      };
      child.once('message', (reply) =>
        finish(() => (reply instanceof Error ? reject(reply) : resolve(reply as Reply))),
      );
      child.once('error', (error) => finish(() => reject(error)));
      child.once('exit', () => {
        this.#child = null;
        finish(() => resolve({ kind: 'died' }));
      });
      child.send(request);
    });
  }
}
