/**
 * A shape stores its start times, durations and event times in the coarsest unit that is exact for all of its rows:
 * nanoseconds (0), microseconds (1) or milliseconds (2). Each kind of time has its own two-bit unit. `toUnit` branches
 * to keep each divisor constant, so that the compiler can replace the division with a multiplication.
 */
export const startShift: u32 = 0;
export const durationShift: u32 = 2;
export const eventShift: u32 = 4;
export const coarsestUnits: u32 = 0b10_10_10;

@inline
export function getUnit(units: u32, shift: u32): u32 {
  return (units >> shift) & 3;
}

@inline
export function toUnit(ns: i64, unit: u32): i64 {
  return unit === 0 ? ns : unit === 1 ? ns / 1_000 : ns / 1_000_000;
}

@inline
export function fromUnit(value: i64, unit: u32): i64 {
  return unit === 0 ? value : unit === 1 ? value * 1_000 : value * 1_000_000;
}

/** Returns `units` with the unit at `shift` refined until `ns` is exact in it. */
@inline
export function refineUnit(units: u32, shift: u32, ns: i64): u32 {
  let refined = units;
  while (fromUnit(toUnit(ns, getUnit(refined, shift)), getUnit(refined, shift)) !== ns) refined -= 1 << shift;
  return refined;
}
