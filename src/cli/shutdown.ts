/**
 * Signal handling for long-running commands: the first signal starts a graceful shutdown, and a second one exits
 * immediately.
 */
import { isatty } from 'node:tty';
import { limits } from '../common/limits.ts';
import type { Logger } from './log.ts';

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

/**
 * Like `waitForSignal`, for a node or a gateway. SIGHUP stops a process that has a terminal or nothing to `reload`, and
 * otherwise calls `reload`. If IGNORE_SIGHUP is set, SIGHUP never stops the process.
 */
export function waitForStopSignal(name: string, log: Logger, reload: (() => void) | null): Promise<NodeJS.Signals> {
  const shouldIgnoreHangup = process.env['IGNORE_SIGHUP'] !== undefined;
  const isHangupFromTerminal = !shouldIgnoreHangup && [0, 1, 2].some((fd) => isatty(fd));
  const onHangup = reload !== null && !isHangupFromTerminal ? reload : shouldIgnoreHangup ? () => undefined : undefined;
  return waitForSignal(
    () => log.warn(`${name} stopped immediately after a second signal, aborting in-flight requests`),
    onHangup,
  );
}

/** Stops the node or gateway, and exits the process. `name` is used in log messages, for example `node`. */
export async function stopAndExit(
  name: string,
  server: { stop(): Promise<void> },
  signal: NodeJS.Signals,
  log: Logger,
): Promise<void> {
  log.info({ signal }, `${name} stopping: draining in-flight requests`);
  setTimeout(() => {
    log.fatal(
      { timeoutMs: limits.shutdownMsMax },
      `${name} did not stop in time, and kills itself: no acknowledged spans were lost. Check the disk`,
    );
    // `process.exit` would wait for the threads that are blocked.
    process.kill(process.pid, 'SIGKILL');
  }, limits.shutdownMsMax);
  try {
    await server.stop();
    log.info(`${name} stopped`);
    process.exit(0);
  } catch (error) {
    log.fatal(error, `${name} failed to shut down cleanly: no acknowledged spans were lost, and it is safe to restart`);
    process.exit(1);
  }
}
