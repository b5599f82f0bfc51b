/** Divides the memory of the current process into parts, which show where a leak is. It runs inside a node. */
import { readFileSync } from 'node:fs';
import { getHeapStatistics } from 'node:v8';
import type { Worker } from 'node:worker_threads';
import { KiB } from '../../src/common/units.ts';

export const memoryRequest = 'measure-memory';
export const memoryParts = ['live heap', 'buffers', 'worker threads', 'native memory'] as const;
/** In bytes. The unused part of the main thread's heap belongs to no part. */
export type MemoryBreakdown = Record<(typeof memoryParts)[number], number>;

/**
 * Returns the resident and swapped anonymous memory from /proc/PID/status, or null if the process has exited. Mapped
 * files are left out, because the kernel loads and evicts their pages at will.
 */
export function parseAnonymousBytes(status: string): number | null {
  const [, residentKiB, swappedKiB] = /^RssAnon:\s*(\d+).*^VmSwap:\s*(\d+)/ms.exec(status) ?? [];
  return residentKiB === undefined ? null : (Number(residentKiB) + Number(swappedKiB)) * KiB;
}

/** Collects the main thread's garbage first. Native memory is the remainder, so it includes malloc's free lists. */
export async function measureMemory(workers: Iterable<Worker>): Promise<MemoryBreakdown> {
  if (globalThis.gc === undefined) throw new Error('measuring the live heap requires --expose-gc');
  let workerBytes = 0;
  for (const worker of workers) {
    // A purge can end the worker at any time.
    const heap = await worker.getHeapStatistics().catch(() => null);
    if (heap !== null) workerBytes += heap.total_physical_size + heap.external_memory;
  }
  globalThis.gc();
  const heap = getHeapStatistics();
  const anonymousBytes = parseAnonymousBytes(readFileSync('/proc/self/status', 'utf8')) ?? Number.NaN;
  return {
    'live heap': heap.used_heap_size,
    buffers: heap.external_memory,
    'worker threads': workerBytes,
    'native memory': anonymousBytes - heap.total_physical_size - heap.external_memory - workerBytes,
  };
}
