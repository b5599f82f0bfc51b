/** The inputs to mutate: the corpus, plus each input that produced a new coverage signature (`Verdict.signature`). */
import type { SeededRandom } from '../support/seeded-random.ts';

/** A larger pool would only make each input less likely to be picked. */
const maxPoolSize = 4_096;

export class MutationPool {
  readonly #inputs: Uint8Array[];
  readonly #signatures = new Set<string>();

  constructor(corpus: readonly Uint8Array[]) {
    this.#inputs = [...corpus];
  }

  get size(): number {
    return this.#inputs.length;
  }

  /** Adds `input` if its signature is new and the pool is not full. */
  offer(input: Uint8Array, signature: string): void {
    if (this.#inputs.length >= maxPoolSize || this.#signatures.has(signature)) return;
    this.#signatures.add(signature);
    this.#inputs.push(input);
  }

  /** Returns the smaller of two random inputs. Small inputs are faster to check and find the same bugs. */
  pick(random: SeededRandom): Uint8Array {
    const first = random.pick(this.#inputs);
    const second = random.pick(this.#inputs);
    return first.length <= second.length ? first : second;
  }
}
