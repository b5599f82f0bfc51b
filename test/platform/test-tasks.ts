/** Tasks for the tests of the worker pool. This file is also the entry point of their real threads. */
import { workerData } from 'node:worker_threads';
import type { AnyTask, Task } from '../../src/platform/compute.ts';
import { discardReceived } from '../../src/platform/handed-over-buffers.ts';
import { serveTasks } from '../../src/platform/real/worker-threads.ts';
import { waitFor } from '../../src/platform/waiting-job.ts';
import { CorruptionError } from '../../src/store/storage-errors.ts';

class RunCounter {
  count = 0;
}

/** Takes this many steps, and returns how often the worker has finished this task. */
export const countTask: Task<number, number> = {
  name: 'count',
  *run(stepCount, { caches }) {
    for (let step = 0; step < stepCount; step += 1) yield;
    return (caches.get(RunCounter).count += 1);
  },
};

export const readTask: Task<null, string, { readonly read: () => Promise<string> }> = {
  name: 'read',
  run: (_, { host }) => waitFor(host.read()),
};

/** Discards the arrays that it reads, and returns the sum of each beforehand and its length afterward. */
export const discardTask: Task<null, number[][], { readonly read: () => Promise<Uint8Array[]> }> = {
  name: 'discard',
  *run(_, { host }) {
    return (yield* waitFor(host.read())).map((bytes) => {
      const sum = bytes.reduce((total, byte) => total + byte, 0);
      discardReceived(bytes);
      return [sum, bytes.length];
    });
  },
};

export const failTask: Task<'throw' | 'exit', never> = {
  name: 'fail',
  run(mode) {
    if (mode === 'exit') process.exit(1);
    throw new CorruptionError('pack 7', 'checksum mismatch');
  },
};

const tasks: readonly AnyTask[] = [countTask, readTask, discardTask, failTask];
if (workerData instanceof Int32Array) serveTasks((name) => tasks.find((task) => task.name === name));
