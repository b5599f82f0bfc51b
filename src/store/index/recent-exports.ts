/**
 * Notices exports that come again, by the names in the blocks (export-list.ts): a client sends an export again if it got no answer,
 * and both can be stored. Must always hold:
 *
 *   an export repeats another one if that came at most ten minutes of entry time and `recentExportsMax` exports before
 *
 * So it depends on the log alone, and all nodes say the same, whenever they started.
 */
import { limits } from '../../common/limits.ts';
import { asIndex, emptyLog, type LogIndex } from '../../raft/types.ts';
import { growColumn } from '../blocks/columns.ts';
import { decodeExports } from '../blocks/export-list.ts';
import { type Fingerprint, FingerprintTable } from '../blocks/fingerprint.ts';

/** Spans that may have been stored before. */
export interface RepeatedSpans {
  /** The entry that has them again. */
  readonly block: LogIndex;
  /**
   * The entry that had them before: if it has expired, they count once. Equal to `block` if another cell may have them; 0 if the other
   * log of this node has them.
   */
  readonly before: LogIndex;
  readonly spans: number;
}

const none = -1;

/** Exports that came one after the other, by name. Of equal ones, the last one. */
class Exports {
  readonly firstMs: number;
  readonly names = new FingerprintTable();
  block = new Float64Array(64);
  /** The entry with the export that it repeats; 0: it repeats none. */
  before = new Float64Array(64);
  timeMs = new Float64Array(64);
  /** How many exports came before it. */
  number = new Float64Array(64);
  spans = new Uint32Array(64);

  constructor(firstMs: number) {
    this.firstMs = firstMs;
  }

  /** The row for this name. */
  add(name: Fingerprint): number {
    const row = this.names.add(name);
    if (row < this.block.length) return row;
    for (const column of ['block', 'before', 'timeMs', 'number'] as const) this[column] = growColumn(this[column]);
    this.spans = growColumn(this.spans);
    return row;
  }
}

export class RecentExports {
  #count = 0;
  /** The newest ones, and those before them. Together they reach far enough back. */
  #newest = new Exports(0);
  #older = new Exports(0);

  /** Takes the exports of the next block, and says which spans came before. */
  add(block: LogIndex, timeMs: number, exportList: Uint8Array): RepeatedSpans[] {
    const repeated: RepeatedSpans[] = [];
    for (const { fingerprint, spans, isContinuation, isSecondTry } of decodeExports(exportList)) {
      if (
        this.#newest.names.size >= limits.recentExportsMax ||
        timeMs - this.#newest.firstMs > limits.repeatedExportMs
      ) {
        this.#older = this.#newest;
        this.#newest = new Exports(timeMs);
      }
      const known = this.#find(fingerprint, timeMs);
      const before = known === null ? 0 : isContinuation ? known.before : known.block;
      if (before > 0 || isSecondTry) repeated.push({ block, before: before > 0 ? asIndex(before) : block, spans });
      this.#note(fingerprint, { block, before, timeMs, spans: isContinuation ? (known?.spans ?? 0) + spans : spans });
    }
    return repeated;
  }

  #note(
    name: Fingerprint,
    { block, before, timeMs, spans }: { block: number; before: number; timeMs: number; spans: number },
  ): void {
    const exports = this.#newest;
    const row = exports.add(name);
    exports.block[row] = block;
    exports.before[row] = before;
    exports.timeMs[row] = timeMs;
    exports.number[row] = this.#count;
    exports.spans[row] = spans;
    this.#count += 1;
  }

  #find(
    name: Fingerprint,
    timeMs: number,
  ): { readonly block: number; readonly before: number; readonly spans: number } | null {
    for (const { names, block, before, timeMs: times, number, spans } of [this.#newest, this.#older]) {
      const row = names.find(name);
      if (row === none) continue;
      const isRecent =
        timeMs - (times[row] as number) <= limits.repeatedExportMs &&
        this.#count - (number[row] as number) <= limits.recentExportsMax;
      return isRecent
        ? { block: block[row] as number, before: before[row] as number, spans: spans[row] as number }
        : null;
    }
    return null;
  }

  /**
   * The spans above entry `above` that another log has, too: in mode ap, a client that got no answer sends its export to another node.
   */
  alsoIn(other: RecentExports, above: LogIndex): RepeatedSpans[] {
    return [this.#newest, this.#older].flatMap(({ names, block, before, spans }) => {
      const found: RepeatedSpans[] = [];
      for (let row = 0; row < names.size; row += 1) {
        if ((block[row] as number) <= above || !other.#has(names.at(row))) continue;
        if (names !== this.#newest.names && this.#newest.names.find(names.at(row)) !== none) continue;
        // If this log has the export twice, it has said so of the second one.
        const first = asIndex((before[row] as number) > above ? (before[row] as number) : (block[row] as number));
        found.push({ block: first, before: emptyLog.index, spans: spans[row] as number });
      }
      return found;
    });
  }

  #has(name: Fingerprint): boolean {
    return this.#newest.names.find(name) !== none || this.#older.names.find(name) !== none;
  }
}
