/** Units of size and time. Nanosecond timestamps exceed 2^53, so their factors are bigints. */

export const KiB = 1024;
export const MiB = 1024 * KiB;

export const minuteMs = 60_000;
export const hourMs = 60 * minuteMs;
export const dayMs = 24 * hourMs;

export const nsPerUs = 1_000n;
export const nsPerMs = 1_000_000n;
export const nsPerSecond = 1_000_000_000n;
export const nsPerMinute = 60_000_000_000n;
export const nsPerHour = 3_600_000_000_000n;

/** The same factors as numbers, for durations, which are not bigints. */
export const nsPerUsNumber = 1_000;
export const nsPerMsNumber = 1_000_000;
