/**
 * Loaded with `--import` into the nodes of a soak run. It makes them run their tasks on worker threads from the start,
 * and reports each task that a thread completes to the parent process. It also reports the node's memory on request.
 *
 * A node normally starts its first worker under load. The soak test's load is so light that this would happen at a
 * random time or never, and a thread that first appeared late in the run would look like a leak.
 */
import { registerHooks } from 'node:module';
import { join } from 'node:path';
import { writeHeapSnapshot } from 'node:v8';
import { isMainThread, type Worker } from 'node:worker_threads';
import type { RunnerRequest, RunnerResponse } from '../../src/platform/task-runner.ts';
import { measureMemory, memoryRequest } from './memory-breakdown.ts';

const inlineCondition = 'options.inlineBudgetMs > 0';

function disableInlineTasks(): void {
  const hooks = registerHooks({
    load(url, context, nextLoad) {
      const loaded = nextLoad(url, context);
      const { source } = loaded;
      const text = typeof source === 'string' ? source : new TextDecoder().decode(source ?? new Uint8Array(0));
      if (!text.includes(inlineCondition)) return loaded;
      setImmediate(() => hooks.deregister());
      return { ...loaded, source: text.replace(inlineCondition, 'false') };
    },
  });
}

function reportTasks(worker: Worker): void {
  const names = new Map<number, string>();
  const post = worker.postMessage.bind(worker);
  worker.postMessage = (request: RunnerRequest, transferList) => {
    if (request.kind === 'run') names.set(request.id, request.name);
    if (request.kind === 'cancel') names.delete(request.id);
    post(request, transferList);
  };
  worker.on('message', (response: RunnerResponse) => {
    if (response.kind !== 'done' && response.kind !== 'failed') return;
    const name = names.get(response.id);
    names.delete(response.id);
    if (response.kind === 'done' && name !== undefined && process.connected) process.send?.(name);
  });
}

function serveMemoryRequests(): void {
  const workers = new Set<Worker>();
  process.on('worker', (worker) => {
    workers.add(worker);
    worker.once('exit', () => workers.delete(worker));
  });
  process.on('message', (message) => {
    if (message === memoryRequest)
      void measureMemory(workers).then((memory) => process.connected && process.send?.(memory));
  });
  // The listener must not keep a stopped node alive.
  process.channel?.unref();
}

if (isMainThread) {
  disableInlineTasks();
  serveMemoryRequests();
  process.on('worker', reportTasks);
  // The inspector is no alternative, because its messages on stderr fail the run.
  process.on('SIGUSR2', () => writeHeapSnapshot(join(import.meta.dirname, `${Date.now()}.heapsnapshot`)));
  // The archive's processes need their IPC channels for themselves.
  delete process.env['NODE_OPTIONS'];
}
