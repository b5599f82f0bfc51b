/** Minimizes a failing fuzz input by random reduction, within a bounded number of attempts. */
import { SeededRandom } from '../support/seeded-random.ts';
import type { Target } from './target.ts';

const maxAttempts = 4_000;
const maxAttemptsWithoutProgress = 800;

/** Returns the smallest input found that satisfies `reproduces`. The original `input` must satisfy it. */
export function shrink(target: Target, input: Uint8Array, reproduces: (input: Uint8Array) => boolean): Uint8Array {
  const random = new SeededRandom(1);
  let smallest = input;
  let attemptsWithoutProgress = 0;
  for (
    let attempts = 0;
    attempts < maxAttempts && attemptsWithoutProgress < maxAttemptsWithoutProgress && smallest.length > 0;
    attempts += 1
  ) {
    const candidate = target.reduce(smallest, random);
    attemptsWithoutProgress += 1;
    if (candidate.length > smallest.length || !reproduces(candidate)) continue;
    if (candidate.length < smallest.length) attemptsWithoutProgress = 0;
    smallest = candidate;
  }
  return smallest;
}
