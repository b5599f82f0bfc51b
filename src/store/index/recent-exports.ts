/**
 * Detects resent exports by their fingerprints (see export-list.ts). A client resends an export if it gets no response,
 * and both copies can end up stored.
 *
 * An export counts as a resend if an export with the same fingerprint precedes it by at most ten minutes of entry time
 * and at most `limits.recentExportsMax` exports. This rule depends only on the log, so all nodes agree regardless of
 * when they started.
 */
import { limits } from '../../common/limits.ts';
import { asIndex, emptyLog, type LogIndex } from '../../raft/types.ts';
import { growArray } from '../blocks/grow-array.ts';
import { decodeExports } from '../blocks/export-list.ts';
import { type Fingerprint, FingerprintTable } from '../blocks/fingerprint.ts';

/** Spans that may be duplicates of earlier ones. */
export interface ResentSpans {
  /** The entry that contains the duplicates. */
  readonly block: LogIndex;
  /**
   * The entry that contains the earlier copy. Once that entry has expired, the spans are no longer duplicates. Equal to
   * `block` if the other copy may be in another cell. 0 if the two copies are split between this node's Raft log and
   * its local log.
   */
  readonly original: LogIndex;
  readonly spans: number;
}

const notFound = -1;

/** One generation of consecutive exports, keyed by fingerprint. A later export overwrites an equal earlier one. */
class ExportGeneration {
  readonly firstMs: number;
  readonly fingerprints = new FingerprintTable();
  block = new Float64Array(64);
  /** The entry with the earlier copy of the export, or 0 if it is not a resend. */
  original = new Float64Array(64);
  timeMs = new Float64Array(64);
  /** The export's sequence number. */
  sequence = new Float64Array(64);
  spans = new Uint32Array(64);

  constructor(firstMs: number) {
    this.firstMs = firstMs;
  }

  has(fingerprint: Fingerprint): boolean {
    return this.fingerprints.find(fingerprint) !== notFound;
  }

  /** Returns the row for this fingerprint, adding it if necessary. */
  add(fingerprint: Fingerprint): number {
    const row = this.fingerprints.add(fingerprint);
    if (row < this.block.length) return row;
    for (const column of ['block', 'original', 'timeMs', 'sequence'] as const) this[column] = growArray(this[column]);
    this.spans = growArray(this.spans);
    return row;
  }
}

export class RecentExportTracker {
  #nextSequence = 0;
  /** Two generations, which together cover the whole detection period. */
  #currentGeneration = new ExportGeneration(0);
  #previousGeneration = new ExportGeneration(0);

  /** Records the exports of the next block, and returns those of its spans that were resent. */
  add(block: LogIndex, timeMs: number, exportList: Uint8Array): ResentSpans[] {
    const resentSpans: ResentSpans[] = [];
    for (const { fingerprint, spanCount, isContinuation, isSecondTry } of decodeExports(exportList)) {
      if (
        this.#currentGeneration.fingerprints.size >= limits.recentExportsMax ||
        timeMs - this.#currentGeneration.firstMs > limits.resendWindowMs
      ) {
        this.#previousGeneration = this.#currentGeneration;
        this.#currentGeneration = new ExportGeneration(timeMs);
      }
      const match = this.#find(fingerprint, timeMs);
      const original = match === null ? 0 : isContinuation ? match.original : match.block;
      if (original > 0 || isSecondTry)
        resentSpans.push({ block, original: original > 0 ? asIndex(original) : block, spans: spanCount });
      const generation = this.#currentGeneration;
      const row = generation.add(fingerprint);
      generation.block[row] = block;
      generation.original[row] = original;
      generation.timeMs[row] = timeMs;
      generation.sequence[row] = this.#nextSequence;
      generation.spans[row] = isContinuation ? (match?.spans ?? 0) + spanCount : spanCount;
      this.#nextSequence += 1;
    }
    return resentSpans;
  }

  #find(
    fingerprint: Fingerprint,
    timeMs: number,
  ): { readonly block: number; readonly original: number; readonly spans: number } | null {
    for (const generation of [this.#currentGeneration, this.#previousGeneration]) {
      const { fingerprints, block, original, timeMs: timesMs, sequence, spans } = generation;
      const row = fingerprints.find(fingerprint);
      if (row === notFound) continue;
      const isRecent =
        timeMs - (timesMs[row] as number) <= limits.resendWindowMs &&
        this.#nextSequence - (sequence[row] as number) <= limits.recentExportsMax;
      return isRecent
        ? { block: block[row] as number, original: original[row] as number, spans: spans[row] as number }
        : null;
    }
    return null;
  }

  /**
   * Returns the spans after the entry `afterIndex` that are also in another log. In AP mode, a client that gets no
   * response resends its export to another node.
   */
  findDuplicatesIn(otherLog: RecentExportTracker, afterIndex: LogIndex): ResentSpans[] {
    return [this.#currentGeneration, this.#previousGeneration].flatMap((generation) => {
      const { fingerprints, block, original, spans } = generation;
      const duplicates: ResentSpans[] = [];
      for (let row = 0; row < fingerprints.size; row += 1) {
        if ((block[row] as number) <= afterIndex || !otherLog.#has(fingerprints.at(row))) continue;
        if (generation === this.#previousGeneration && this.#currentGeneration.has(fingerprints.at(row))) continue;
        // If this log has the export twice, the second copy is already reported, so report the first.
        const firstCopy = asIndex(
          (original[row] as number) > afterIndex ? (original[row] as number) : (block[row] as number),
        );
        duplicates.push({ block: firstCopy, original: emptyLog.index, spans: spans[row] as number });
      }
      return duplicates;
    });
  }

  #has(fingerprint: Fingerprint): boolean {
    return this.#currentGeneration.has(fingerprint) || this.#previousGeneration.has(fingerprint);
  }
}
