/**
 * How long a test waits for an event that must happen. This timeout only detects hangs. It is far longer than any wait
 * on a slow, busy machine, but shorter than Vitest's test timeout, so that the error can name what the test was waiting
 * for.
 */
export const hangTimeoutMs = 120_000;
