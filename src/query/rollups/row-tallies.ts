/**
 * Sums the rollup rows of one window or hour by group and step, so that an aggregator receives one summary for many
 * rows. A *tally* is such a sum. Its histogram is decoded only if the aggregator reads it.
 */
import { KiB, nsPerUsNumber } from '../../common/units.ts';
import { DurationSum, type RowDurations, type RowHistogram } from '../../store/index/row-durations.ts';
import type { WindowRollups } from '../../store/index/window-rollups.ts';
import type { Group, SpanSummary } from '../aggregators/aggregator.ts';
import { sumCounts } from '../counts.ts';
import { roundLongestNs } from './span-labels.ts';

const noRow = -1;
const scratchBytes = 512 * KiB;

/** The memory that a query reuses for each record. A buffer for each would cause full garbage collections. */
export class DurationBuffers {
  readonly sum = new DurationSum();
  #scratch: Uint8Array | null = null;

  get scratch(): Uint8Array {
    return (this.#scratch ??= Buffer.allocUnsafeSlow(scratchBytes));
  }
}

/** Its histogram is valid until that of another tally is read. */
export class Tally implements SpanSummary {
  readonly group: Group;
  readonly step: number;
  count = 0;
  /** The head of the linked list of its rows. */
  lastRow = noRow;
  readonly sumNs = Number.NaN;
  readonly shortestNs = Number.NaN;
  readonly firstMs = Number.NaN;
  readonly lastMs = Number.NaN;
  readonly #owner: RowTallies;
  #histogram: RowHistogram | null;

  constructor(owner: RowTallies, group: Group, step: number, histogram: RowHistogram | null) {
    this.#owner = owner;
    this.group = group;
    this.step = step;
    this.#histogram = histogram;
  }

  #readHistogram(): RowHistogram {
    return (this.#histogram ??= this.#owner.sumRows(this.lastRow));
  }

  get longestNs(): number {
    const { longestUs, buckets } = this.#readHistogram();
    return roundLongestNs(longestUs * nsPerUsNumber, buckets);
  }

  get buckets(): Uint16Array {
    return this.#readHistogram().buckets;
  }

  get counts(): Uint32Array {
    return this.#readHistogram().counts;
  }
}

export class RowTallies {
  readonly tallies: Tally[] = [];
  readonly #rollups: WindowRollups;
  readonly #buffers: DurationBuffers;
  /** Per row: the previous row of its tally. */
  readonly #previousRows: Int32Array;
  /** By group and step. */
  readonly #talliesByGroup = new Map<Group, Map<number, Tally>>();
  #durations: RowDurations | null = null;

  constructor(rollups: WindowRollups, buffers: DurationBuffers) {
    this.#rollups = rollups;
    this.#buffers = buffers;
    this.#previousRows = new Int32Array(rollups.counts.series.length).fill(noRow);
  }

  /** Adds all spans of a row. Rows are summed only if their groups are the same object. */
  addRow(group: Group, step: number, row: number): void {
    const talliesByStep = this.#talliesByGroup.getOrInsertComputed(group, createStepMap);
    let tally = talliesByStep.get(step);
    if (tally === undefined) {
      tally = new Tally(this, group, step, null);
      talliesByStep.set(step, tally);
      this.tallies.push(tally);
    }
    tally.count += this.#rollups.counts.spanCounts[row] as number;
    this.#previousRows[row] = tally.lastRow;
    tally.lastRow = row;
  }

  /** Adds the buckets of a row that match a condition on the duration. The histogram must not be reused. */
  addBuckets(group: Group, step: number, histogram: RowHistogram): void {
    const tally = new Tally(this, group, step, histogram);
    tally.count = sumCounts(histogram.counts);
    this.tallies.push(tally);
  }

  /** Sums a row and the earlier rows of its tally, if it has been added. The result is valid until the next call. */
  sumRows(lastRow: number): RowHistogram {
    const { sum, scratch } = this.#buffers;
    const durations = (this.#durations ??= this.#rollups.readDurations(scratch));
    for (let row = lastRow; row !== noRow; row = this.#previousRows[row] as number) durations.addRow(row, sum);
    return sum.take();
  }
}

const createStepMap = (): Map<number, Tally> => new Map();
