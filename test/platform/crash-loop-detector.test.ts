/** The detector counts recent exits that were not clean shutdowns. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { CrashLoopDetector } from '../../src/platform/real/crash-loop-detector.ts';

let directory = '';
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-starts-'));
});
afterEach(() => rmSync(directory, { recursive: true }));

it('three consecutive crashes are a crash loop, and a clean exit resets the count', async () => {
  const isLoop: boolean[] = [];
  for (let start = 0; start < 4; start += 1)
    isLoop.push((await CrashLoopDetector.recordStart(directory, 1_000 * start)).isCrashLoop);
  expect(isLoop).toEqual([false, false, false, true]);
  await (await CrashLoopDetector.recordStart(directory, 5_000)).recordCleanExit();
  expect((await CrashLoopDetector.recordStart(directory, 6_000)).recentCrashCount).toBe(0);
});

it('ignores old crashes, and crashes in the future after the clock moved back', async () => {
  for (let start = 0; start < 3; start += 1) await CrashLoopDetector.recordStart(directory, 1_000 * start);
  expect((await CrashLoopDetector.recordStart(directory, 3_600_000)).recentCrashCount).toBe(0);
  expect((await CrashLoopDetector.recordStart(directory, 1_000)).recentCrashCount).toBe(0);
});

it('treats a corrupt record as empty', async () => {
  writeFileSync(join(directory, 'starts'), '{"a"');
  expect((await CrashLoopDetector.recordStart(directory, 0)).recentCrashCount).toBe(0);
});
