/**
 * How many spans a stored span stands for, if a sampler of OpenTelemetry dropped the others. The sampler notes its threshold in
 * the trace state: `ot=th:c` are the first digits of a number of 14, and 3 of 4 spans are dropped.
 */
const digits = 14;
const whole = 16 ** digits;

export function adjustedCount(traceState: string): number {
  const [, threshold] = /(?:^|,)\s*ot=(?:[^,]*;)?th:([\da-f]{1,14})(?:[;,\s]|$)/.exec(traceState) ?? [];
  if (threshold === undefined) return 1;
  return whole / (whole - Number.parseInt(threshold.padEnd(digits, '0'), 16));
}
