/** On a busy machine, the transport would time out a healthy loopback connection. Its timeouts are tested in simulated time. */
import { onTestFinished } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { silenceMsOf } from '../../../src/replication/transport/connection.ts';
import { hangTimeoutMs } from '../../support/timeouts.ts';

const defaults = { connectTimeoutMs: limits.connectTimeoutMs, silenceMs: { ...silenceMsOf } };

/** Extends the handshake and idle timeouts until the current test ends. */
export function extendTransportTimeouts(): void {
  Object.assign(limits, { connectTimeoutMs: hangTimeoutMs });
  Object.assign(silenceMsOf, { control: hangTimeoutMs, bulk: hangTimeoutMs });
  onTestFinished(() => {
    Object.assign(limits, { connectTimeoutMs: defaults.connectTimeoutMs });
    Object.assign(silenceMsOf, defaults.silenceMs);
  });
}
