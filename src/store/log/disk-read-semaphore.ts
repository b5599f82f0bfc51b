/**
 * Limits concurrent disk reads (rule F4 in docs/protocol.md). Each read occupies a thread of the pool until the disk
 * responds, and log writes need threads from the same pool.
 */
import type { Clock } from '../../platform/clock.ts';
import { Semaphore } from '../../platform/semaphore.ts';

export class DiskReadSemaphore extends Semaphore {
  constructor(clock: Clock, permits: number) {
    super({ clock, permits, timeoutMessage: "timed out reading from this node's disk: try another node" });
  }
}
