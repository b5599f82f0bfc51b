/**
 * Handles signals when running as PID 1 of a container. PID 1 receives only signals for which it has a handler, so this
 * file provides handlers until the command installs its own. Otherwise `docker stop` would time out on a node that is
 * still loading, and Ctrl-C would not stop a search.
 */
import { readFileSync } from 'node:fs';
import { constants } from 'node:os';

/**
 * Whether the signal arrived before this file ran. Node.js installs one-shot handlers for these signals at startup, and
 * the kernel removes such a handler when its signal arrives.
 */
function wasAlreadyReceived(signal: NodeJS.Signals): boolean {
  const [, caughtMask = ''] = /^SigCgt:\s*(\w+)$/m.exec(readFileSync('/proc/self/status', 'utf8')) ?? [];
  return ((BigInt(`0x${caughtMask}`) >> BigInt(constants.signals[signal] - 1)) & 1n) === 0n;
}

export function handleEarlySignals(): void {
  for (const signal of ['SIGTERM', 'SIGINT'] as const) {
    const exit = (): void => process.exit(128 + constants.signals[signal]);
    if (wasAlreadyReceived(signal)) exit();
    process.on(signal, () => {
      if (process.listenerCount(signal) === 1) exit();
    });
  }
}
