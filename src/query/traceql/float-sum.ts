/**
 * Sums doubles with Neumaier's compensation, so that large values that cancel do not erase small ones. Very large
 * values are summed separately at a reduced scale, so a result overflows only if its true value does.
 */

/** Leaves room for any weight and any number of values below the largest double, about 2^1024. */
const largeValueThreshold = 2 ** 900;
const largeValueScale = 2 ** 128;

export class FloatSum {
  #sum = 0;
  #compensation = 0;
  /** Includes NaN and the infinities, which would turn the compensation into NaN. */
  #scaledSum = 0;

  add(value: number, weight = 1): void {
    if (Math.abs(value) < largeValueThreshold) this.#addCompensated(value * weight);
    else this.#scaledSum += (value / largeValueScale) * weight;
  }

  #addCompensated(term: number): void {
    const sum = this.#sum + term;
    this.#compensation += Math.abs(this.#sum) >= Math.abs(term) ? this.#sum - sum + term : term - sum + this.#sum;
    this.#sum = sum;
  }

  /** The complete state, in the form that `merge` accepts. Cells send it to gateways. */
  get parts(): number[] {
    return [this.#sum, this.#compensation, this.#scaledSum];
  }

  merge([sum = 0, compensation = 0, scaledSum = 0]: readonly number[]): void {
    this.#addCompensated(sum);
    this.#compensation += compensation;
    this.#scaledSum += scaledSum;
  }

  get total(): number {
    return this.getMean(1);
  }

  getMean(count: number): number {
    return (this.#scaledSum / count) * largeValueScale + (this.#sum + this.#compensation) / count;
  }
}
