/**
 * Preloaded with `--import`, this module replaces src/node.ts with a fake that serves /readyz. The environment variable
 * FAKE selects a failure mode: `fail-start`, `fail-later`, `fail-stop`, `never-stop` or `slow-import`.
 */
import { readdir, readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { registerHooks } from 'node:module';
import type { NodeConfig } from '../../src/config/node-config.ts';
import type { RunningNode } from '../../src/node.ts';

registerHooks({
  resolve: (specifier, context, next) =>
    specifier.endsWith('../node.ts') ? { url: import.meta.url, shortCircuit: true } : next(specifier, context),
});

// Simulate slow module loading, during which Node.js cannot handle signals.
if (process.env['FAKE'] === 'slow-import') {
  process.stdout.write('loading\n');
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_000);
}

export async function startNode(config: NodeConfig): Promise<RunningNode> {
  const behavior = process.env['FAKE'];
  if (behavior === 'fail-start')
    throw new Error('Data directory /x is used by another process:\n stop that one first.');
  process.stdout.write(`id ${config.id} retention ${config.retention.ageMs}\n`);
  // Print this before listening, so that a test that waits for readiness has already received the line.
  process.stdout.write(`threads ${await countPoolThreads()}\n`);
  const server = createServer((_request, response) => response.end());
  await new Promise<void>((resolve) => server.listen(config.http.port, config.http.host, resolve));
  return {
    http: config.http,
    grpc: config.grpc,
    peer: config.peer,
    failed: new Promise((resolve) => {
      if (behavior === 'fail-later') setTimeout(() => resolve(new Error('disk write failed: replace the disk')), 100);
    }),
    reloadFiles: async () => undefined,
    stop: async () => {
      if (behavior === 'never-stop') await new Promise(() => undefined);
      if (behavior === 'fail-stop') throw new Error('The log could not be closed.');
      server.close();
    },
  };
}

/** Counts the threads of libuv's pool by their kernel names. The first read starts the pool. */
async function countPoolThreads(): Promise<number> {
  await readFile('/proc/self/stat');
  const tasks = await readdir('/proc/self/task');
  const names = await Promise.all(tasks.map((task) => readFile(`/proc/self/task/${task}/comm`, 'utf8')));
  return names.filter((name) => name.startsWith('libuv-worker')).length;
}
