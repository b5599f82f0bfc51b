/**
 * A fuzz target generates, mutates and checks inputs. Every method is deterministic, given its input and the random
 * generator.
 */
import type { SeededRandom } from '../support/seeded-random.ts';

export const targetNames = ['wire', 'json', 'merge', 'frames', 'logs'] as const;
export type TargetName = (typeof targetNames)[number];

/**
 * A disagreement between two decoders, or a violated property. Findings of the same kind most likely have the same
 * cause.
 */
export interface Finding {
  /** A short name that identifies the cause and does not depend on the input. */
  readonly kind: string;
  readonly detail: string;
}

export interface Verdict {
  /** `accepted`, `rejected`, `finding` or the name of a known difference. The report counts inputs by outcome. */
  readonly outcome: string;
  /** A cheap approximation of code coverage: inputs that take the same path have the same signature. */
  readonly signature: string;
  readonly finding: Finding | null;
}

export interface Target {
  readonly name: TargetName;
  /** Generates a new input according to the format. */
  generate(random: SeededRandom): Uint8Array;
  /** Returns a mutated copy of `input`, which may include fragments of `donor`. */
  mutate(input: Uint8Array, donor: Uint8Array, random: SeededRandom): Uint8Array;
  /** Returns a smaller copy of `input` if possible. Used to shrink findings. */
  reduce(input: Uint8Array, random: SeededRandom): Uint8Array;
  /** An exception also counts as a finding, because external input must never cause one. */
  check(input: Uint8Array): Verdict;
}
