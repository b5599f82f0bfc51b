/**
 * Extends the transport's timeouts, because on a busy machine it would time out a healthy loopback connection. The
 * timeouts themselves are tested in simulated time.
 */
import { onTestFinished } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { idleTimeoutsMs } from '../../../src/replication/transport/connection.ts';
import { hangTimeoutMs } from '../../support/timeouts.ts';

const defaults = { connectTimeoutMs: limits.connectTimeoutMs, idleTimeoutMs: { ...idleTimeoutsMs } };

/** Extends the handshake and idle timeouts until the current test ends. */
export function extendTransportTimeouts(): void {
  Object.assign(limits, { connectTimeoutMs: hangTimeoutMs });
  Object.assign(idleTimeoutsMs, { control: hangTimeoutMs, bulk: hangTimeoutMs });
  onTestFinished(() => {
    Object.assign(limits, { connectTimeoutMs: defaults.connectTimeoutMs });
    Object.assign(idleTimeoutsMs, defaults.idleTimeoutMs);
  });
}
