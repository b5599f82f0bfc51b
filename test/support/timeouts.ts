/**
 * How long a test waits for something that must happen. This only detects hangs: it is far longer than any wait on a slow,
 * busy machine, and shorter than the test timeout, so that the failure names what was awaited.
 */
export const hangTimeoutMs = 120_000;
