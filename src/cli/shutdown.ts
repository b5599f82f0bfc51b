/**
 * Signal handling for long-running commands: the first signal starts a graceful shutdown, and a second one exits
 * immediately.
 */
import { isatty } from 'node:tty';
import type { Logger } from './log.ts';

interface Stoppable {
  stop(): Promise<void>;
}

/**
 * Resolves with the first SIGTERM, SIGINT or SIGHUP. On a second signal, calls `onForcedExit` and exits. SIGHUP never
 * counts as the second signal, because a closing terminal sends several. Until this function is called, any of the
 * three signals terminates the process (bin/quorate).
 * @param onHangup handles SIGHUP instead, so that it does not stop the command
 */
export function waitForSignal(onForcedExit: () => void, onHangup?: () => void): Promise<NodeJS.Signals> {
  return new Promise((resolve) => {
    let isStopping = false;
    const onSignal = (signal: NodeJS.Signals): void => {
      if (isStopping && signal !== 'SIGHUP') {
        onForcedExit();
        process.exit(1);
      }
      isStopping = true;
      resolve(signal);
    };
    process.on('SIGTERM', onSignal);
    process.on('SIGINT', onSignal);
    process.on('SIGHUP', onHangup ?? onSignal);
  });
}

/** Like `waitForSignal`, for a node or a gateway. Without a terminal, SIGHUP calls `reload` unless that is null. */
export function waitForStopSignal(name: string, log: Logger, reload: (() => void) | null): Promise<NodeJS.Signals> {
  const shouldIgnoreHangup = process.env['IGNORE_SIGHUP'] !== undefined;
  const hasTerminal = !shouldIgnoreHangup && [0, 1, 2].some((fd) => isatty(fd));
  const onHangup = reload !== null && !hasTerminal ? reload : shouldIgnoreHangup ? () => undefined : undefined;
  return waitForSignal(
    () => log.warn(`${name} stopped immediately after a second signal, aborting in-flight requests`),
    onHangup,
  );
}

/** Stops the node or gateway, and exits the process. `name` is used in log messages, for example `node`. */
export async function stopAndExit(
  name: string,
  {
    running: server,
    signal,
    log,
  }: { readonly running: Stoppable; readonly signal: NodeJS.Signals; readonly log: Logger },
): Promise<void> {
  log.info({ signal }, `${name} stopping: draining in-flight requests`);
  try {
    await server.stop();
    log.info(`${name} stopped`);
    process.exit(0);
  } catch (error) {
    log.fatal(error, `${name} failed to shut down cleanly: no acknowledged spans were lost, and it is safe to restart`);
    process.exit(1);
  }
}
