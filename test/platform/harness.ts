/**
 * Runs a test body to completion. A driver for the real platform only awaits the body; a driver for the simulated
 * platform must also run the scheduler.
 */
import { expect } from 'vitest';

export interface TestDriver {
  <Result>(body: () => Promise<Result>): Promise<Result>;
}

export const realDriver: TestDriver = (body) => body();

/** Converts a string or a list of numbers to bytes. */
export function toBytes(content: string | readonly number[]): Uint8Array {
  return typeof content === 'string' ? new Uint8Array(Buffer.from(content)) : Uint8Array.from(content);
}

/** Decodes bytes as Latin-1, so that failed expectations are readable. */
export function toLatin1(value: Uint8Array): string {
  return Buffer.from(value).toString('latin1');
}

export async function expectRejection(
  promise: Promise<unknown>,
  expected: { code?: string; message?: RegExp },
): Promise<void> {
  const error = await promise.then(
    () => null,
    (reason: unknown) => reason,
  );
  expect(error).toBeInstanceOf(Error);
  if (expected.code !== undefined) expect(error).toMatchObject({ code: expected.code });
  if (expected.message !== undefined) expect((error as Error).message).toMatch(expected.message);
}
