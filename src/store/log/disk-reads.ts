/**
 * Limits concurrent disk reads (rule F4). Each read occupies a thread of the pool for as long as the disk takes, and the writes of the log
 * need threads too.
 */
import type { Clock } from '../../platform/clock.ts';
import { Semaphore } from '../../platform/semaphore.ts';

export class DiskReads extends Semaphore {
  constructor(clock: Clock, permits: number) {
    super({ clock, permits, timeoutMessage: 'the disk of this node did not answer in time: ask another node' });
  }
}
