/** The values that are accepted as the answer to a question. */

/** Both are inclusive. */
export interface Bounds {
  readonly min: number;
  readonly max: number;
}

export const exactly = (value: number): Bounds => ({ min: value, max: value });
export const atLeast = (min: number): Bounds => ({ min, max: Infinity });

/** Returns null if the answer is right. */
export function describeMismatch(answer: number, { min, max }: Bounds): string | null {
  if (answer >= min && answer <= max) return null;
  if (min === max) return `the answer is ${answer} instead of ${min}`;
  return `the answer is ${answer} instead of ${max === Infinity ? `at least ${min}` : `${min} to ${max}`}`;
}
