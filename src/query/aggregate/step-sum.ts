/** Adds up spans by the step in which they started, and by how long they took. */
import { coarseBucketOf } from '../../common/duration-buckets.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import type { RowLabels, SpanRow } from '../../store/blocks/span-rows.ts';
import { bucketOf } from '../../store/blocks/summariser.ts';
import { addTo, sumOf } from './statistics.ts';
import type { SpanSum } from './count-spans.ts';
import { minuteMs, stepAt, type TimeSteps } from '../scan/time-steps.ts';

export interface CountedOverTime {
  /** Matching spans in each step. */
  readonly counts: readonly number[];
  /** Those with status error. */
  readonly errors: readonly number[];
  /** `counts` by duration: `[step][k]` counts durations in (2^(k-1), 2^k] ns, `[0]` those up to 1 ns. */
  readonly durations: readonly (readonly number[])[];
  /** The same for `errors`. */
  readonly errorDurations: readonly (readonly number[])[];
}

export const errorStatus = 2;
const nsPerMs = 1_000_000n;

/** Spans by step and duration: all, and those with status error. */
export class StepSum implements SpanSum<CountedOverTime> {
  readonly #steps: TimeSteps;
  readonly #all: readonly number[][];
  readonly #errors: readonly number[][];
  spans = 0;

  constructor(steps: TimeSteps) {
    this.#steps = steps;
    this.#all = Array.from({ length: steps.count }, () => []);
    this.#errors = Array.from({ length: steps.count }, () => []);
  }

  addRow({ status }: RowLabels, { minute, buckets, counts }: SpanRow): void {
    const step = stepAt(this.#steps, minute * minuteMs);
    if (step < 0) return;
    // A week has millions of buckets, and `entries` would make an object for each.
    for (let at = 0; at < buckets.length; at += 1)
      this.#add(step, coarseBucketOf(buckets[at] as number), status === errorStatus, counts[at] as number);
  }

  addSpan(_: Scope, __: Buffer, { startNs, durationNs, statusCode }: SpanFields): void {
    const step = stepAt(this.#steps, Number(startNs / nsPerMs));
    if (step >= 0) this.#add(step, bucketOf(durationNs), statusCode === errorStatus, 1);
  }

  #add(step: number, bucket: number, isError: boolean, spans: number): void {
    this.spans += spans;
    addTo(this.#all[step] as number[], bucket, spans);
    if (isError) addTo(this.#errors[step] as number[], bucket, spans);
  }

  scaled(scale: number): CountedOverTime {
    const scaled = (steps: readonly number[][]): number[][] =>
      steps.map((buckets) => buckets.map((spans) => Math.round(spans * scale)));
    const [durations, errorDurations] = [scaled(this.#all), scaled(this.#errors)];
    return { counts: durations.map(sumOf), errors: errorDurations.map(sumOf), durations, errorDurations };
  }
}
