/**
 * Makes `toEqual` compare byte arrays natively. By default, Vitest iterates over their elements, which is slow for
 * large arrays.
 */
import { expect } from 'vitest';

expect.addEqualityTesters([
  (left: unknown, right: unknown) =>
    left instanceof Uint8Array && right instanceof Uint8Array && left.constructor === right.constructor
      ? Buffer.compare(left, right) === 0
      : undefined,
]);
