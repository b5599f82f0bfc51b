/** Implements `EventLoopMeter` with the time that libuv has spent waiting for events. */
import type { EventLoopMeter } from '../event-loop-meter.ts';

let excludedMs = 0;

/** Nodes that share a process share its event loop, and therefore this meter. */
export const realEventLoopMeter: EventLoopMeter = {
  getBusyMs: () => performance.now() - performance.nodeTiming.idleTime - excludedMs,
  exclude(runTimeMs) {
    excludedMs += runTimeMs;
  },
};
