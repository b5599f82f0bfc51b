/**
 * How many requests may go to a second member. Without this bound, a gateway would double the load of a cluster just when
 * the cluster cannot bear what it has.
 */
import { limits } from '../common/limits.ts';

export class SecondTries {
  #left: number = limits.secondTriesSaved;

  /** How many there were. */
  taken = 0;

  /** Counts a request. */
  asked(): void {
    this.#left = Math.min(limits.secondTriesSaved, this.#left + limits.secondTriesPercentMax / 100);
  }

  /** Whether one more request may go to a second member. */
  take(): boolean {
    if (this.#left < 1) return false;
    this.#left -= 1;
    this.taken += 1;
    return true;
  }
}
