/** Serializes the plain data of a query for a cache key. JSON alone would conflate sets, infinities and other values. */

/** Returns null if the value contains a function or an object of any other class, because those cannot be compared. */
export function toCacheKey(root: unknown): string | null {
  const state = { isComparable: true };
  const key = JSON.stringify(root, function (this: Record<string, unknown>, name: string): unknown {
    // The replacer's second argument has already been through `toJSON`.
    const value = this[name];
    if (typeof value === 'string') return `s${value}`;
    if (typeof value === 'number') return Object.is(value, -0) ? 'n-0' : `n${value}`;
    if (typeof value === 'bigint') return `i${value}`;
    if (value instanceof Uint8Array) return `b${value.toHex()}`;
    if (value instanceof Set) return { '': [...(value as Set<unknown>)] };
    if (value === undefined) return 'u';
    if (value !== null && typeof value !== 'boolean' && !Array.isArray(value))
      state.isComparable &&= typeof value === 'object' && Object.getPrototypeOf(value) === Object.prototype;
    return value;
  });
  return state.isComparable ? key : null;
}
