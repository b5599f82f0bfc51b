/** A signal stops a process even if its graceful shutdown hangs. */
import { expect, onTestFinished, test, vi } from 'vitest';
import type { Logger } from '../../src/cli/log.ts';
import { stopAndExit } from '../../src/cli/shutdown.ts';
import { limits } from '../../src/common/limits.ts';

test('kills the process and logs why if the shutdown does not finish', () => {
  vi.useFakeTimers();
  const kill = vi.spyOn(process, 'kill').mockReturnValue(true);
  onTestFinished(() => {
    kill.mockRestore();
    vi.useRealTimers();
  });
  const log = { info: vi.fn<() => void>(), fatal: vi.fn<() => void>() };
  void stopAndExit('node', { stop: () => new Promise(() => {}) }, 'SIGTERM', log as unknown as Logger);
  vi.advanceTimersByTime(limits.shutdownMsMax - 1);
  expect(kill).not.toHaveBeenCalled();
  vi.advanceTimersByTime(1);
  expect(kill).toHaveBeenCalledExactlyOnceWith(process.pid, 'SIGKILL');
  expect(log.fatal).toHaveBeenCalledOnce();
});
