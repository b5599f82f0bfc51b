/**
 * Limits the bytes that a node has in flight after a block has come close to the write deadline, as TCP's congestion
 * window does (rule C11 in docs/protocol.md). Without it, the exports that clients retry form blocks that are too large
 * for a slow link to deliver in time, so every one of them fails again.
 */
import { limits } from '../common/limits.ts';

const minWindowBytes = 16 * 1024;
/** From this size, the limits on the number of blocks are the tighter ones. */
const maxWindowBytes = (limits.blocksInFlightMax + limits.overdueBlocksInFlightMax) * limits.blockRawBytesTarget;

export class CongestionWindow {
  #windowBytes = Infinity;
  #inFlightBytes = 0;

  /** Whether another export may join the open block. One export always may if nothing is in flight. */
  hasRoom(openBlockBytes: number): boolean {
    return this.#inFlightBytes + openBlockBytes <= this.#windowBytes;
  }

  /** Whether an export that has been queued for this long would only occupy the link and still miss its deadline. */
  isTooLate(waitedMs: number): boolean {
    return this.#windowBytes !== Infinity && waitedMs > limits.writeDeadlineMs / 2;
  }

  onProposed(bytes: number): void {
    this.#inFlightBytes += bytes;
  }

  /**
   * The window doubles with each round trip while blocks are fast, and is halved by a slow one. In between, it grows
   * gradually, because the delay may come from a slow disk or a distant leader, which a larger block does not worsen.
   */
  onCompleted(bytes: number, elapsedMs: number): void {
    this.#inFlightBytes -= bytes;
    const deadlineShare = elapsedMs / limits.writeDeadlineMs;
    if (deadlineShare > 3 / 4) this.#windowBytes = minWindowBytes;
    else if (deadlineShare > 1 / 3) this.#windowBytes = Math.max(minWindowBytes, this.#windowBytes / 2);
    else this.#windowBytes += deadlineShare > 1 / 6 ? bytes / 4 : bytes;
    if (this.#windowBytes >= maxWindowBytes) this.#windowBytes = Infinity;
  }
}
